//! Empty databases with an ordinary owner, the scripts of each table format, and a description of the tables in a database.

use std::collections::BTreeSet;

use outbox::operator::{TABLE_FORMAT, TableChange};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Row as _, SqliteConnection};

use crate::{Db, each};

/// The SQL that brings tables to one format.
#[derive(Debug)]
pub struct Script {
    /// The format after the script.
    pub version: u32,
    /// To be run in one transaction.
    pub sql: String,
}

/// The numbered migrations of the default table, without the checks and the protection that the library adds.
pub fn bare_scripts(db: &Db) -> Vec<Script> {
    let all = match db {
        Db::Postgres(_) => outbox_migrations::POSTGRES,
        Db::Mysql(_) => outbox_migrations::MYSQL,
        Db::Sqlite(_) => outbox_migrations::SQLITE,
    };
    let history = db.pick(
        r#""public"."outbox_history""#,
        "`outbox_history`",
        r#""outbox_history""#,
    );
    let scripts = all.migrations.iter().map(|migration| {
        let (version, min_reader) = (migration.version.unsigned_abs(), migration.min_reader);
        let (before, after) = match version {
            1 => (all.history, ""),
            8 => ("", all.transition_start),
            _ => ("", ""),
        };
        let sql = format!("{before}{}\n{after}\nINSERT INTO {history} (version, min_reader) VALUES ({version}, {min_reader});\n", migration.sql);
        Script { version, sql }
    });
    scripts.collect()
}

/// The script that creates `table` in format 1, followed by the library's script for each upgrade.
pub fn scripts(db: &Db, table: &str) -> Vec<Script> {
    let mut first = bare_scripts(db).swap_remove(0);
    let (schema, name) = table
        .split_once('.')
        .map_or((None, table), |(schema, name)| (Some(schema), name));
    first.sql = match (db, schema) {
        (Db::Mysql(_), Some(schema)) => format!(
            "CREATE DATABASE `{schema}`;\n{}",
            first.sql.replace("`outbox", &format!("`{schema}`.`outbox"))
        ),
        (_, Some(schema)) => format!(
            "CREATE SCHEMA \"{schema}\";\n{}",
            first.sql.replace("\"public\"", &format!("\"{schema}\""))
        ),
        (_, None) => first.sql,
    };
    for quote in ['"', '`'] {
        first.sql = first
            .sql
            .replace(&format!("{quote}outbox"), &format!("{quote}{name}"));
    }
    let outbox = db.outbox_builder().table(table).build().expect("a name");
    let upgrades = (2..=TABLE_FORMAT).map(|version| {
        let sql = each!(db, pool => outbox.script(pool, TableChange::Upgrade { to: version }));
        Script {
            version,
            sql: sql.expect("a script"),
        }
    });
    [first].into_iter().chain(upgrades).collect()
}

/// An empty database, and a role that may only create and use tables in it.
#[derive(Debug)]
pub struct Owned {
    /// The database as the superuser.
    pub admin: Db,
    /// The database as the role. SQLite has no roles.
    pub db: Db,
    /// The role's name.
    pub role: String,
}

impl Owned {
    /// Creates such a database, of the same kind as `db`.
    pub async fn like(db: &Db) -> Self {
        const PRIVILEGES: &str =
            "SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, REFERENCES, CREATE VIEW, TRIGGER";
        let admin = db.empty().await;
        let role = format!("owner_{}", &uuid::Uuid::new_v4().simple().to_string()[..12]);
        let postgres = format!("CREATE ROLE {role} LOGIN; GRANT CREATE ON SCHEMA public TO {role}");
        let mysql = format!(
            "CREATE USER {role}@'127.0.0.1'; GRANT {PRIVILEGES} ON * TO {role}@'127.0.0.1'"
        );
        admin.execute(db.pick(&postgres, &mysql, "SELECT 1")).await;
        let url = admin
            .url()
            .replace(db.pick("postgres@", "root@", "root@"), &format!("{role}@"));
        let db = Db::open(&url).await;
        Self { admin, db, role }
    }

    /// Like [`like`](Self::like), with empty tables of an older format.
    pub async fn of_format(db: &Db, format: usize) -> Self {
        let owned = Self::like(db).await;
        let scripts = scripts(db, "outbox");
        for script in &scripts[..format] {
            owned
                .db
                .execute(&format!("BEGIN; {} COMMIT", script.sql))
                .await;
        }
        owned
    }

    /// Grants the role a further privilege on MySQL and MariaDB.
    pub async fn grant_on_mysql(&mut self, privilege: &str) {
        if let Db::Mysql(_) = self.admin {
            self.admin
                .execute(&format!(
                    "GRANT {privilege} ON * TO {}@'127.0.0.1'",
                    self.role
                ))
                .await;
            self.db = self.db.reopened().await;
        }
    }

    /// Drops the database.
    pub async fn remove(self) {
        each!(self.db, pool => pool.close().await);
        self.admin.remove().await;
    }
}

/// Asserts that the outboxes of two databases have the same definitions and history. The order of columns does not count.
pub async fn assert_same_tables(db: &Db, expected: &Db) {
    let (found, expected) = (describe(db).await, describe(expected).await);
    assert!(expected.len() > 150, "{expected:#?}");
    assert!(
        found == expected,
        "unexpected: {:#?}\nmissing: {:#?}",
        Vec::from_iter(found.difference(&expected)),
        Vec::from_iter(expected.difference(&found))
    );
}

/// Postgres 18 names each NOT NULL constraint after its column's first name, so those are compared as attributes.
const POSTGRES: &str = "
WITH own AS (SELECT * FROM pg_class WHERE relname LIKE 'outbox%')
SELECT concat_ws(' ', relname, relkind, reloptions, relrowsecurity, pg_get_indexdef(oid), pg_get_viewdef(oid)) FROM own
UNION ALL SELECT concat_ws(' ', relname, attname, format_type(atttypid, atttypmod), attcollation::regcollation, attnotnull, attidentity,
        attstorage, pg_get_expr(adbin, adrelid))
    FROM own JOIN pg_attribute ON attrelid = own.oid LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
    WHERE attnum > 0 AND NOT attisdropped AND relkind <> 'i'
UNION ALL SELECT concat_ws(' ', conname, pg_get_constraintdef(c.oid)) FROM own JOIN pg_constraint AS c ON conrelid = own.oid
    WHERE contype <> 'n'
UNION ALL SELECT pg_get_triggerdef(t.oid) FROM own JOIN pg_trigger AS t ON tgrelid = own.oid
UNION ALL SELECT concat(pg_get_functiondef(oid), proacl IS NULL) FROM pg_proc WHERE proname LIKE 'outbox%'
UNION ALL SELECT concat_ws(' ', version, min_reader) FROM outbox_history";

const MYSQL: &str = "
SELECT CAST(CONCAT_WS(' ', version, min_reader) AS CHAR) FROM outbox_history
UNION ALL SELECT CAST(trigger_name AS CHAR) FROM information_schema.triggers WHERE trigger_schema = DATABASE()";

const SQLITE: &str = r#"
WITH own AS (SELECT * FROM sqlite_schema WHERE tbl_name LIKE 'outbox%')
SELECT ifnull(sql, name) FROM own WHERE type <> 'table'
UNION ALL SELECT printf('%s %s %s %d %s %d', own.name, c.name, c.type, c."notnull", c.dflt_value, c.pk)
    FROM own, pragma_table_xinfo(own.name) AS c
UNION ALL SELECT printf('%s %d %d', name, wr, strict) FROM pragma_table_list WHERE name LIKE 'outbox%'
UNION ALL SELECT version || ' ' || min_reader FROM outbox_history"#;

async fn describe(db: &Db) -> BTreeSet<String> {
    let mut facts = texts(db, db.pick(POSTGRES, MYSQL, SQLITE), 0).await;
    match db {
        Db::Postgres(_) => {}
        Db::Mysql(_) => {
            let tables = "SELECT CAST(table_name AS CHAR) FROM information_schema.tables \
                          WHERE table_schema = DATABASE() AND table_name LIKE 'outbox%'";
            for table in texts(db, tables, 0).await {
                let definition = texts(db, &format!("SHOW CREATE TABLE {table}"), 1)
                    .await
                    .concat();
                facts.extend(
                    definition
                        .lines()
                        .map(|line| format!("{table} {}", mysql_line(line))),
                );
            }
        }
        Db::Sqlite(_) => {
            let tables = "SELECT name || ' ' || sql FROM sqlite_schema WHERE type = 'table' AND name LIKE 'outbox%'";
            for definition in texts(db, tables, 0).await {
                let (table, sql) = definition.split_once(' ').expect("a name");
                if table == "outbox" {
                    facts.extend(refused_by_sqlite(sql).await);
                    continue;
                }
                let checks = sql.split("CHECK ").skip(1);
                facts.extend(checks.map(|rest| format!("{table} {}", parenthesized(rest))));
            }
        }
    }
    let words = |fact: &String| Vec::from_iter(fact.split_whitespace()).join(" ");
    facts.iter().map(words).collect()
}

/// Lists the values that SQLite's message table refuses. A new table spells its constraints differently from an upgraded one.
async fn refused_by_sqlite(definition: &str) -> Vec<String> {
    const VALUES: &str = "NULL; -1; 0; 1; 2; 16; 17; 1.5; 1e30; 2000000000; 2000000001; 2147483647; 2147483648; 253402300799999; \
        253402300800000; ''; 'text'; '7'; '[]'; '[1]'; '{}'; '{'; 'pending'; 'processing'; 'delivered'; 'dead'; 'delete'; 'deliver'; \
        x''; CAST('[]' AS BLOB); CAST('{}' AS BLOB); CAST('dead' AS BLOB); '0190f4a2-0000-7000-8000-00000000000a'; \
        '0190F4A2-0000-7000-8000-00000000000A'; '0190f4a20-000-7000-8000-00000000000a'; '0190f4a2000070008000000000000000'; \
        '0190f4a2-0000-7000-8000-00000000000a0'; CAST('0190f4a2-0000-7000-8000-00000000000a' AS BLOB)";
    let mut scratch = SqliteConnection::connect("sqlite::memory:")
        .await
        .expect("opens");
    let create = format!("{definition}; INSERT INTO outbox (topic, payload) VALUES ('a', '1')");
    let created = scratch.execute(AssertSqlSafe(create)).await;
    created.expect("creates the table");
    let columns = sqlx::query_scalar("SELECT name FROM pragma_table_info('outbox')");
    let columns: Vec<String> = columns.fetch_all(&mut scratch).await.expect("lists");
    let mut refused = Vec::new();
    for column in columns {
        for value in VALUES.split("; ") {
            let update = format!(
                r#"SAVEPOINT tried; UPDATE outbox SET "{column}" = {value}; ROLLBACK TO tried"#
            );
            if scratch.execute(AssertSqlSafe(update)).await.is_err() {
                refused.push(format!("outbox refuses {column} = {value}"));
            }
        }
    }
    refused
}

/// Leaves out what depends on the session that ran the statement: the view's definer, and the character set of literals.
fn mysql_line(line: &str) -> String {
    let words = line.trim_end_matches(',').split(' ');
    let line = Vec::from_iter(words.filter(|word| !word.starts_with("DEFINER="))).join(" ");
    let introducers = ["_utf8mb4", "_utf8mb3", "_utf8", "_ascii", "_latin1"];
    introducers
        .iter()
        .fold(line, |line, name| line.replace(name, ""))
}

/// The text up to the parenthesis that closes its first one.
fn parenthesized(text: &str) -> &str {
    let mut depth = 0;
    let end = text.find(|c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        depth == 0
    });
    &text[..=end.expect("a closing parenthesis")]
}

/// The texts in one column of a query's rows.
pub async fn texts(db: &Db, sql: &str, column: usize) -> Vec<String> {
    each!(db, pool => {
        let rows = sqlx::raw_sql(AssertSqlSafe(sql.to_owned())).fetch_all(pool).await;
        rows.expect(sql).iter().map(|row| row.get_unchecked::<String, _>(column)).collect()
    })
}

//! Explains tables that look absent or complete, but are not: they have another name, or a restore has lost their history or an index.

use outbox_migrations::{MYSQL_INSTALL, POSTGRES_INSTALL, SQLITE_INSTALL};

use super::{
    Access, Admin, one,
    register::ALIVE,
    statement::{File, sql_file},
};
use crate::{
    Error,
    store::{Dialect, Table, interface::migrate::LATEST, notify::wake::Signals, row::Columns as _},
};

const SQL: &File = sql_file!("installation");

/// Indexes without which duplicates are delivered, or claims fail.
#[derive(Debug)]
pub(crate) struct MissingIndexes {
    pub(crate) problem: String,
    pub(crate) repair: Vec<String>,
}

/// The outboxes that a database has.
struct Outboxes {
    dialect: Dialect,
    has_own: bool,
    /// The names of the others, as `--table` takes them.
    others: Vec<String>,
}

impl Admin {
    /// The error for an outbox without any applied migration.
    pub(crate) async fn not_installed(&self) -> Error {
        let table = &self.outbox.settings().table;
        // Without the catalog, the advice is only less precise.
        let others = match self.outboxes().await {
            Ok(found) if found.has_own => return empty_history(table, found.dialect),
            found => found.map(|found| found.others).unwrap_or_default(),
        };
        let missing =
            format!("the outbox's tables are missing: there is no outbox named `{table}`");
        Error::not_installed(if others.is_empty() {
            format!("{missing}; to create it, run `outbox::migrate(&pool)`")
        } else {
            format!(
                "{missing}, but there is {}; to use that, give its name to `OutboxBuilder::table`, and call `set_default` on the \
                 outbox at the start of `main`; only for a further outbox, run `outbox::migrate(&pool)`",
                some_of(&others)
            )
        })
    }

    /// Returns the error for an empty history, if that is why a migration has found the tables' names taken.
    pub(crate) async fn empty_history_error(&self) -> Option<Error> {
        let found = self.outboxes().await.ok().filter(|found| found.has_own)?;
        Some(empty_history(&self.outbox.settings().table, found.dialect))
    }

    /// The names of the database's other outboxes.
    pub(crate) async fn other_outboxes(&self) -> Result<Vec<String>, sqlx::Error> {
        Ok(self.outboxes().await?.others)
    }

    pub(crate) async fn count_running_relays(&self) -> Result<u64, sqlx::Error> {
        let count = SQL.statement("running_relays").bind(ALIVE);
        one(self.read(count).await?)?.rows(0)
    }

    async fn outboxes(&self) -> Result<Outboxes, sqlx::Error> {
        let table = &self.outbox.settings().table;
        let db = self.executor(Access::Read).await?;
        let mut found = Outboxes {
            dialect: db.dialect,
            has_own: false,
            others: Vec::new(),
        };
        for row in db
            .only(SQL.statement("outboxes").bind(table.schema()))
            .await?
        {
            let schema = row.text(0)?;
            let history = row.text(1)?;
            let is_default = row.flag(2)?;
            match history.strip_suffix("_history") {
                Some(name)
                    if name == table.name()
                        && table.schema().map_or(is_default, |own| own == schema) =>
                {
                    found.has_own = true;
                }
                Some(name) if is_default => found.others.push(name.to_owned()),
                Some(name) => found.others.push(format!("{schema}.{name}")),
                None => {}
            }
        }
        Ok(found)
    }

    pub(crate) async fn missing_indexes(&self) -> Result<Option<MissingIndexes>, sqlx::Error> {
        let table = &self.outbox.settings().table;
        let db = self.executor(Access::Read).await?;
        let dialect = db.dialect;
        let parts = SQL
            .statement("parts")
            .bind(table.schema())
            .bind(table.name());
        let rows = db.only(parts).await?;
        let parts = Result::<Vec<_>, _>::from_iter(rows.iter().map(|row| row.text(0)))?;
        let needed = match dialect {
            Dialect::Mysql => ["dedup".to_owned(), "route".to_owned()],
            _ => ["dedup_keys", "waiting"].map(|suffix| format!("{}_{suffix}", table.name())),
        };
        let missing: Vec<_> = needed
            .into_iter()
            .filter(|index| !parts.contains(index))
            .collect();
        // A role that cannot see the primary key cannot see any index.
        if missing.is_empty() || parts.is_empty() {
            return Ok(None);
        }
        Ok(Some(MissingIndexes {
            problem: format!(
                "the table `{table}` lacks indexes, as after an incomplete restore, so duplicates may be delivered or claims may fail: {}",
                missing.join(", ")
            ),
            repair: repair(table, dialect, &parts),
        }))
    }
}

fn some_of(names: &[String]) -> String {
    match names {
        [only] => format!("one named `{only}`"),
        _ => format!("`{}` and {} more", names[0], names.len() - 1),
    }
}

fn empty_history(table: &Table, dialect: Dialect) -> Error {
    let problem = format!(
        "the tables of the outbox `{table}` exist, but `{table}_history` is empty, as after a schema-only dump"
    );
    let install = match dialect {
        Dialect::Mysql => return Error::schema(format!("{problem}; run `outbox::migrate(&pool)`")),
        Dialect::Postgres => postgres_install(table),
        Dialect::Sqlite => table.render(SQLITE_INSTALL, "main"),
    };
    let insert = statements(&install).pop().unwrap_or_default();
    Error::schema(format!(
        "{problem}; copy that table's rows from the dump's source, or if the dump has table format {LATEST}, run: {}",
        on_one_line(&insert)
    ))
}

/// The statements of the installation that create what is missing. `parts` names what exists.
fn repair(table: &Table, dialect: Dialect, parts: &[String]) -> Vec<String> {
    let lacks = |name: &str| parts.iter().all(|part| part != name);
    let install = match dialect {
        Dialect::Mysql => {
            let keys = MYSQL_INSTALL
                .lines()
                .map(|line| line.trim().trim_end_matches(','));
            let is_lacking = |key: &&str| {
                ["dedup", "route"]
                    .into_iter()
                    .any(|name| lacks(name) && key.contains(&format!("KEY `{name}` ")))
            };
            let alter = table.render_in_backticks("ALTER TABLE `outbox`");
            return keys
                .filter(is_lacking)
                .map(|key| format!("{alter} ADD {key}, LOCK = NONE;"))
                .collect();
        }
        Dialect::Postgres => postgres_install(table),
        Dialect::Sqlite => table.render(SQLITE_INSTALL, "main"),
    };
    let is_postgres = dialect == Dialect::Postgres;
    // `pg_dump --table` omits all functions, and its restore then fails to create the triggers.
    let lacks_functions = is_postgres && lacks(&format!("{}_queue_hash", table.name()));
    let on_messages = if is_postgres {
        table.render(r#" ON "public"."outbox" "#, "public")
    } else {
        table.render(r#" ON "outbox" "#, "main")
    };
    let mut repair = Vec::new();
    for statement in statements(&install)
        .iter()
        .map(|statement| on_one_line(statement))
    {
        let head = statement.split_once(&on_messages).map(|(head, _)| head);
        match head
            .filter(|head| head.contains(" INDEX "))
            .and_then(|head| head.rsplit('"').nth(1))
        {
            Some(index) if lacks(index) && is_postgres => {
                // An interrupted attempt leaves an invalid index.
                let schema = table.schema().unwrap_or("public");
                repair.push(format!(
                    r#"DROP INDEX CONCURRENTLY IF EXISTS "{schema}"."{index}";"#
                ));
                repair.push(statement.replacen(" INDEX ", " INDEX CONCURRENTLY ", 1));
            }
            Some(index) if lacks(index) => {
                repair.push(statement.replacen(" INDEX ", " INDEX IF NOT EXISTS ", 1))
            }
            None if lacks_functions
                && (statement.contains(" FUNCTION ")
                    || statement.starts_with("CREATE SEQUENCE")) =>
            {
                repair.push(statement.replacen("CREATE TRIGGER", "CREATE OR REPLACE TRIGGER", 1));
            }
            _ => {}
        }
    }
    repair
}

/// Splits an installation script, and removes its comments. Each statement begins a line with a capital, unless it is inside `$$`.
fn statements(script: &str) -> Vec<String> {
    let mut statements = vec![String::new()];
    for line in script
        .lines()
        .filter(|line| !line.trim_start().starts_with("--"))
    {
        let last = statements.len() - 1;
        let is_complete = statements[last].trim_end().ends_with(';')
            && statements[last].matches("$$").count().is_multiple_of(2);
        if is_complete && line.starts_with(char::is_uppercase) {
            statements.push(format!("{line}\n"))
        } else {
            statements[last] += &format!("{line}\n")
        }
    }
    statements
}

fn on_one_line(statement: &str) -> String {
    statement
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .collect::<Vec<_>>()
        .join(" ")
}

/// The installation for this table, whose functions use its own lock and channel for notifications.
fn postgres_install(table: &Table) -> String {
    let [default, own] = [&Table::default(), table].map(|table| Signals::of(table).notify());
    table
        .render(POSTGRES_INSTALL, "public")
        .replace(&default, &own)
}

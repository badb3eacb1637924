//! Renders the library's statements for one table. Each takes one text parameter, and returns one text value for each row.

use super::{Language, Settings, syntax::indent};

/// A database for which statements are generated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dialect {
    /// Postgres.
    Postgres,
    /// MySQL and MariaDB.
    Mysql,
    /// SQLite.
    Sqlite,
}

/// Returns a map literal from names such as `postgres.insert` to statements.
pub(super) fn statements(language: Language, settings: &Settings) -> Result<String, String> {
    let (schema, table) = settings
        .table
        .split_once('.')
        .map_or((None, &*settings.table), |(schema, table)| {
            (Some(schema), table)
        });
    let mut entries = Vec::new();
    for dialect in &settings.dialects {
        let (prefix, file) = match dialect {
            Dialect::Postgres => {
                let name = format!("\"{}\".\"{table}", schema.unwrap_or("public"));
                (
                    "postgres",
                    include_str!("../../sql/postgres.sql").replace("\"public\".\"outbox", &name),
                )
            }
            Dialect::Mysql => {
                let name = format!("`{}", settings.table.replace('.', "`.`"));
                (
                    "mysql",
                    include_str!("../../sql/mysql.sql").replace("`outbox", &name),
                )
            }
            Dialect::Sqlite if schema.is_some_and(|schema| schema != "main") => {
                return Err(format!(
                    "SQLite has no schemas; use `--table {table}`, or another dialect"
                ));
            }
            // Not every driver binds numbered parameters by position, so the runtimes repeat the value instead.
            Dialect::Sqlite => (
                "sqlite",
                include_str!("../../sql/sqlite.sql")
                    .replace("\"outbox", &format!("\"{table}"))
                    .replace("?1", "?"),
            ),
        };
        for (name, sql) in file
            .split("-- name: ")
            .skip(1)
            .filter_map(|block| block.split_once('\n'))
        {
            let name = name.trim();
            let mut sql = sql.trim().trim_end_matches(';').to_owned();
            if sql.starts_with("INSERT") {
                sql = in_transaction(&sql, *dialect, language);
            }
            if name == "insert" && settings.captured {
                sql = delivered(&sql, *dialect);
            } else if (*dialect, name) == (Dialect::Postgres, "insert") && settings.wake {
                sql = waking(&sql, &format!("{}.{table}", schema.unwrap_or("public")));
            }
            let lines =
                Vec::from_iter(sql.lines().map(|line| language.string(&format!("{line} "))));
            entries.push((
                format!("{prefix}.{name}"),
                format!("(\n{})", indent(&lines.join(language.pick(" +\n", "\n")))),
            ));
        }
    }
    Ok(language.map(entries))
}

/// Makes an INSERT write nothing if another task has ended the transaction since the runtime's check.
///
/// * Postgres compares the id that an earlier statement has returned, which also refuses pools and autocommit. For a message, the id takes the
///   place of MySQL's token. For the inbox, it follows that token.
/// * MariaDB has a variable. MySQL has none, so TypeScript queues its check right before the INSERT, which looks at the check's outcome.
/// * On SQLite, a statement cannot tell, and TypeScript's check opens a transaction that it then rolls back.
///
/// Python's runtime adds a guard of its own for async adapters of MySQL and SQLite.
fn in_transaction(insert: &str, dialect: Dialect, language: Language) -> String {
    match dialect {
        Dialect::Postgres => insert
            .replace(
                "\nORDER BY n ",
                "\n    AND (row->>9 IS NULL OR row->>9 = pg_current_xact_id()::text)\nORDER BY n ",
            )
            .replace(
                " AS asked\nON CONFLICT",
                " AS asked\nWHERE row->>4 IS NULL OR row->>4 = pg_current_xact_id()::text\nON CONFLICT",
            ),
        Dialect::Mysql => {
            let is_open = "@@in_transaction OR NOT @@autocommit";
            let rows = language.pick(
                format!("IF(/*!80001 @@error_count = 0 */ /*M! {is_open} */,\n    ?, NULL)"),
                format!("/*M! IF({is_open}, */\n    ? /*M! , NULL) */"),
            );
            insert.replacen("JSON_TABLE(?", &format!("JSON_TABLE({rows}"), 1)
        }
        Dialect::Sqlite => insert.to_owned(),
    }
}

/// Makes the INSERT write its rows as already delivered, as the library does for a captured outbox.
fn delivered(insert: &str, dialect: Dialect) -> String {
    let now = match dialect {
        Dialect::Postgres => "clock_timestamp()",
        Dialect::Mysql => "UTC_TIMESTAMP(6)",
        Dialect::Sqlite => "CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)",
    };
    insert.replace("'pending', NULL", &format!("'delivered', {now}"))
}

/// Adds the notification of the library's `store/notify/wake.rs`, whose channel and lock come from the FNV-1a hash of the table's name.
fn waking(insert: &str, table: &str) -> String {
    let hash = table.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    let lock = format!("{}, {}", i32::from_be_bytes(*b"outb"), hash.cast_signed());
    format!(
        "WITH changed AS ({insert}),\n\
         notified AS (SELECT CASE WHEN pg_try_advisory_xact_lock_shared({lock}) THEN NULL ELSE pg_notify('outbox_{hash:08x}', '') END)\n\
         SELECT changed.answer FROM changed LEFT JOIN notified ON true"
    )
}

//! The scripts for migration tools on SQLite. They need no lock timeout, because no publisher queues behind a waiting writer.

use outbox_migrations::{SQLITE, SQLITE_INSTALL};

use super::{
    super::{
        Table,
        scripts::{OLD_TABLE, TableChange, old_table, upgrade},
    },
    DEFAULT_SCHEMA, migrate,
};
use crate::Error;

const GUARD: &str = r#"-- Takes the write lock, and changes nothing. A script cannot raise an error, but the error for an invalid JSON path quotes the path.
UPDATE "main"."outbox_history" SET "min_reader" = "min_reader" WHERE json_extract('{}', (
    SELECT CASE WHEN count(*) = <<previous>> AND max("version") = <<previous>> THEN '$'
        ELSE '<<refusal>>' END
    FROM "main"."outbox_history")) IS NULL;
"#;

pub(super) fn script(table: &Table, change: TableChange<'_>) -> Result<String, Error> {
    let render = |sql: &str| table.render(sql, DEFAULT_SCHEMA);
    let sql = match change {
        TableChange::Install => render(SQLITE_INSTALL),
        TableChange::Upgrade { to } => {
            upgrade(&migrate::scripts(table, false), to, &render(GUARD))?
        }
        TableChange::Protect { .. } => return Ok(String::new()),
        TableChange::EndTransition => migrate::transition_end_script(table),
        TableChange::Down => migrate::down_script(table),
        TableChange::Inbox => migrate::inbox_script(table),
        TableChange::TakeOver { table: name } => {
            let old = old_table(name, table, DEFAULT_SCHEMA)?;
            if old.schema().is_some() {
                return Err(Error::config(format!(
                    "`{name}` names a schema, which SQLite does not have; use `{}`",
                    old.name()
                )));
            }
            render(&SQLITE.take_over.replace("my_outbox", OLD_TABLE)).replace(OLD_TABLE, name)
        }
    };
    // Python's driver opens no transaction for DDL.
    Ok(format!(
        "-- A savepoint makes the script atomic, both inside and outside a transaction.\n\
         SAVEPOINT outbox_script;\n\n{sql}\nRELEASE outbox_script;\n"
    ))
}

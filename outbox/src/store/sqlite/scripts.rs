//! The scripts for migration tools on SQLite. They need no lock timeout, because no publisher queues behind a waiting writer.

use outbox_migrations::{SQLITE, SQLITE_INSTALL};

use super::{
    super::{
        Table,
        scripts::{Guards, OLD_TABLE, TableChange, old_table},
    },
    DEFAULT_SCHEMA, migrate,
};
use crate::Error;

const GUARDS: Guards = Guards {
    render: |table, sql| table.render(sql, DEFAULT_SCHEMA),
    format: r#"-- Takes the write lock, and changes nothing. A script cannot raise an error, but the error for an invalid JSON path quotes the path.
UPDATE "main"."outbox_history" SET "min_reader" = "min_reader" WHERE json_extract('{}', (
    SELECT CASE WHEN count(*) = <<previous>> AND max("version") = <<previous>> THEN '$'
        ELSE '<<refusal>>' END
    FROM "main"."outbox_history")) IS NULL;
"#,
    stopped: r#"UPDATE "main"."outbox_history" SET "min_reader" = "min_reader" WHERE json_extract('{}', (
    SELECT CASE count(*) WHEN 0 THEN '$' ELSE '<<refusal>>' END
    FROM "main"."outbox_relays" WHERE ifnull("knows", 0) < 8 AND "seen_at" > (strftime('%s', 'now') - 30) * 1000)) IS NULL;
"#,
    decoded: r#"UPDATE "main"."outbox_history" SET "min_reader" = "min_reader" WHERE json_extract('{}', (
    SELECT CASE count(*) WHEN 1 THEN '$' ELSE '<<refusal>>' END
    FROM "main"."outbox_history" WHERE "version" = 9)) IS NULL;
"#,
};

pub(super) fn script(table: &Table, change: TableChange<'_>) -> Result<String, Error> {
    let render = |sql: &str| table.render(sql, DEFAULT_SCHEMA);
    let sql = match change {
        TableChange::Install => render(SQLITE_INSTALL),
        TableChange::Upgrade { to } => GUARDS.upgrade(table, &migrate::scripts(table), to)?,
        TableChange::EndTransition => GUARDS.end_transition(table, SQLITE.transition_end),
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

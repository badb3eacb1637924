//! The scripts for migration tools on Postgres.

use outbox_migrations::{POSTGRES, POSTGRES_INSTALL, POSTGRES_PROTECT};

use super::{
    super::{
        Table,
        scripts::{Guards, OLD_TABLE, TableChange, old_table},
    },
    DEFAULT_SCHEMA,
    migrate::{MIGRATIONS, inbox_script, render},
};
use crate::Error;

/// Postgres cancels an autovacuum only for a session that has waited for it for a second, so the timeout is longer than that.
const LOCK_TIMEOUT: &str = "\
-- Publishers queue behind a statement that waits for a lock. If the script times out, run it again.
SET LOCAL lock_timeout = '2s';
";

/// A tool may run the user's later migrations in the same transaction.
const SAVE_TIMEOUT: &str = "\
DO $$ BEGIN PERFORM set_config('outbox.lock_timeout', current_setting('lock_timeout'), true); END $$;
";
const RESTORE_TIMEOUT: &str = "\
DO $$ BEGIN PERFORM set_config('lock_timeout', nullif(current_setting('outbox.lock_timeout', true), ''), true); END $$;
";

const GUARDS: Guards = Guards {
    render,
    format: r#"-- This fails outside a transaction, and keeps other migrators out.
LOCK TABLE "public"."outbox_history" IN EXCLUSIVE MODE;

DO $$
BEGIN
    IF (SELECT count(*) <> <<previous>> OR max("version") <> <<previous>> FROM "public"."outbox_history") THEN
        RAISE '<<refusal>>';
    END IF;
END
$$;
"#,
    stopped: r#"DO $$
BEGIN
    IF EXISTS (SELECT FROM "public"."outbox_relays"
        WHERE coalesce("knows", 0) < 8 AND "seen_at" > clock_timestamp() - interval '30 seconds')
    THEN
        RAISE '<<refusal>>';
    END IF;
END
$$;
"#,
    decoded: r#"DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM "public"."outbox_history" WHERE "version" = 9) THEN
        RAISE '<<refusal>>';
    END IF;
END
$$;
"#,
};

pub(super) fn script(table: &Table, change: TableChange<'_>) -> Result<String, Error> {
    let sql = match change {
        TableChange::Install => render(table, POSTGRES_INSTALL),
        TableChange::Upgrade { to } => {
            let scripts = MIGRATIONS.rendered(table);
            // SQLAlchemy takes a colon before a word for a bind parameter. The patterns match the same texts with the brackets.
            let sql = GUARDS
                .upgrade(table, &scripts, to)?
                .replace("(?:version", "(?:[v]ersion")
                .replace("(?:k", "(?:[k]")
                .replace("(?:never", "(?:[n]ever");
            match protection(table, to) {
                Some(protection) => format!("{sql}\n{protection}"),
                None => sql,
            }
        }
        TableChange::EndTransition => GUARDS.end_transition(table, POSTGRES.transition_end),
        TableChange::Inbox => inbox_script(table),
        TableChange::TakeOver { table: old } => take_over(table, old)?,
    };
    Ok(format!(
        "{SAVE_TIMEOUT}{LOCK_TIMEOUT}\n{sql}\n{RESTORE_TIMEOUT}"
    ))
}

/// Returns the step that protects the tables of this migration, unless its list has none of them.
pub(super) fn protection(table: &Table, version: u32) -> Option<String> {
    POSTGRES_PROTECT
        .contains(&format!("  ({version}, "))
        .then(|| render(table, POSTGRES_PROTECT).replace("<<version>>", &version.to_string()))
}

fn take_over(table: &Table, old: &str) -> Result<String, Error> {
    let old = old_table(old, table, DEFAULT_SCHEMA)?;
    let qualified = render(&old, r#""public"."outbox""#);
    let sql = render(table, &POSTGRES.take_over.replace("my_outbox", OLD_TABLE));
    Ok(sql
        .replace(&format!("\"{OLD_TABLE}\""), &qualified)
        .replace(OLD_TABLE, old.name()))
}

//! The scripts for migration tools on Postgres.

use std::ops::RangeInclusive;

use outbox_migrations::{POSTGRES, POSTGRES_INSTALL, POSTGRES_PROTECT};

use super::{
    super::{
        Table,
        migrate::LATEST,
        scripts::{OLD_TABLE, TableChange, old_table, upgrade},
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

const GUARD: &str = r#"-- This fails outside a transaction, and keeps other migrators out.
LOCK TABLE "public"."outbox_history" IN EXCLUSIVE MODE;

DO $$
BEGIN
    IF (SELECT count(*) <> <<previous>> OR max("version") <> <<previous>> FROM "public"."outbox_history") THEN
        RAISE '<<refusal>>';
    END IF;
END
$$;
"#;

pub(super) fn script(table: &Table, change: TableChange<'_>) -> Result<String, Error> {
    let sql = match change {
        TableChange::Install => render(table, POSTGRES_INSTALL),
        TableChange::Upgrade { to } => {
            let scripts = MIGRATIONS.rendered(table, false);
            // SQLAlchemy takes a colon before a word for a bind parameter. The patterns match the same texts with the brackets.
            let sql = upgrade(&scripts, to, &render(table, GUARD))?
                .replace("(?:version", "(?:[v]ersion")
                .replace("(?:k", "(?:[k]")
                .replace("(?:never", "(?:[n]ever");
            match protection(table, to..=to) {
                Some(protection) => format!("{sql}\n{protection}"),
                None => sql,
            }
        }
        TableChange::Protect { from } => {
            // This step is printed with the numbered migrations, whose text never changes.
            let sql = protection(table, from.saturating_add(1)..=LATEST.unsigned_abs());
            return Ok(sql
                .map(|sql| format!("{LOCK_TIMEOUT}\n{sql}"))
                .unwrap_or_default());
        }
        TableChange::EndTransition => MIGRATIONS.transition_end(table),
        TableChange::Down => MIGRATIONS.down(table),
        TableChange::Inbox => inbox_script(table),
        TableChange::TakeOver { table: old } => take_over(table, old)?,
    };
    Ok(format!(
        "{SAVE_TIMEOUT}{LOCK_TIMEOUT}\n{sql}\n{RESTORE_TIMEOUT}"
    ))
}

/// Returns the step that protects the tables of these migrations, unless its list has none of them.
pub(super) fn protection(table: &Table, migrations: RangeInclusive<u32>) -> Option<String> {
    let is_listed = |version| POSTGRES_PROTECT.contains(&format!("  ({version}, "));
    migrations.clone().any(is_listed).then(|| {
        render(table, POSTGRES_PROTECT)
            .replace("<<first>>", &migrations.start().to_string())
            .replace("<<last>>", &migrations.end().to_string())
    })
}

fn take_over(table: &Table, old: &str) -> Result<String, Error> {
    let old = old_table(old, table, DEFAULT_SCHEMA)?;
    let qualified = render(&old, r#""public"."outbox""#);
    let sql = render(table, &POSTGRES.take_over.replace("my_outbox", OLD_TABLE));
    Ok(sql
        .replace(&format!("\"{OLD_TABLE}\""), &qualified)
        .replace(OLD_TABLE, old.name()))
}

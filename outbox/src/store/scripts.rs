//! The scripts for migration tools, which open the transaction themselves.

use super::{MigrationScript, Table, migrate::LATEST};
use crate::Error;

/// A change of the outbox's tables, for which [`Outbox::script`](crate::Outbox::script) returns the SQL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TableChange<'a> {
    /// Creates the tables in the current table format, and records all migrations in the history.
    Install,
    /// Applies one migration, and protects the tables that it creates. The script fails unless all earlier migrations are applied.
    Upgrade {
        /// The table format after the script has run, from 2 on.
        to: u32,
    },
    /// Gives the tables that [`migration_scripts`](crate::Outbox::migration_scripts) have created the protection of the older ones.
    /// The script is empty if there are no such tables, and on other databases than Postgres.
    Protect {
        /// The table format before the upgrade.
        from: u32,
    },
    /// [Ends the transition](crate::Outbox::end_transition).
    EndTransition,
    /// Takes the tables [back to format 6](crate::Outbox::down_script).
    Down,
    /// Creates the [inbox](crate::inbox::Inbox) table.
    Inbox,
    /// Moves the unsent rows of a hand-written outbox into the tables. Adapt the script's column names before you run it.
    TakeOver {
        /// The hand-written table, as `table` or `schema.table`.
        table: &'a str,
    },
}

/// Returns the script that upgrades to format `to`, after a guard. The guard checks the history for the format `<<previous>>`, and
/// fails with the text `<<refusal>>`.
pub(super) fn upgrade(scripts: &[MigrationScript], to: u32, guard: &str) -> Result<String, Error> {
    let Some(script) = scripts.iter().skip(1).find(|script| script.version == to) else {
        return Err(Error::config(format!(
            "there is no upgrade to table format {to}; choose a format from 2 to {LATEST}"
        )));
    };
    let previous = (to - 1).to_string();
    let refusal = format!(
        "this script needs tables of format {previous} without a gap in their history: run outbox migrate --check"
    );
    let guard = guard
        .replace("<<previous>>", &previous)
        .replace("<<refusal>>", &refusal);
    Ok(format!("{guard}\n{}", script.sql))
}

/// Stands for the hand-written table's name while the outbox's names are substituted, because the two names may overlap.
pub(super) const OLD_TABLE: &str = "<<old>>";

/// Validates the name of a hand-written table.
pub(super) fn old_table(name: &str, outbox: &Table, default_schema: &str) -> Result<Table, Error> {
    let old = Table::parse(name)?;
    let [old_schema, schema] = [&old, outbox].map(|table| table.schema().unwrap_or(default_schema));
    match (old_schema, old.name()) == (schema, outbox.name()) {
        true => Err(name_is_taken(&format!(
            "the hand-written table and the outbox are both named `{name}`"
        ))),
        false => Ok(old),
    }
}

/// The error for a table of the application that has one of the outbox's names.
pub(super) fn name_is_taken(conflict: &str) -> Error {
    Error::config(format!(
        "{conflict}; give the outbox another name in every program, for example with `--table messages` or \
         `Outbox::builder().table(\"messages\")`"
    ))
}

//! The scripts for migration tools, which open the transaction themselves.

use super::{
    Table,
    interface::migrate::{DECODE, LATEST, MigrationScript, SWITCH},
};
use crate::{Error, error::Kind};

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
    /// Drops the triggers with which tables that version 0.1 has upgraded from format 2 or 6 still accept the publishers of those
    /// formats. See [the upgrade](crate::docs::old_formats).
    EndTransition,
    /// Creates the [inbox](crate::inbox::Inbox) table.
    Inbox,
    /// Moves the unsent rows of a hand-written outbox into the tables. Adapt the script's column names before you run it.
    TakeOver {
        /// The hand-written table, as `table` or `schema.table`.
        table: &'a str,
    },
}

/// The checks with which a database's scripts begin. Each one fails with the text `<<refusal>>`.
pub(super) struct Guards {
    /// Substitutes the outbox's table names into the SQL.
    pub(super) render: fn(&Table, &str) -> String,
    /// The history has the format `<<previous>>`, without a gap.
    pub(super) format: &'static str,
    /// No relay of a format before the switch is running.
    pub(super) stopped: &'static str,
    /// The stored rows do not need the decoding trigger any more.
    pub(super) decoded: &'static str,
}

impl Guards {
    /// Returns the script that upgrades to format `to`.
    pub(super) fn upgrade(
        &self,
        table: &Table,
        scripts: &[MigrationScript],
        to: u32,
    ) -> Result<String, Error> {
        let is_wanted = |script: &&MigrationScript| script.version.unsigned_abs() == to;
        let Some(script) = scripts.iter().skip(1).find(is_wanted) else {
            return Err(Error::config(format!(
                "there is no upgrade to table format {to}; choose a format from 2 to {LATEST}"
            )));
        };
        let previous = (to - 1).to_string();
        let refusal = format!(
            "this script needs tables of format {previous} without a gap in their history: run outbox migrate --check"
        );
        let mut sql = self
            .check(table, self.format, &refusal)
            .replace("<<previous>>", &previous);
        if [SWITCH, DECODE].contains(&script.version) {
            // The released migrations describe an upgrade under load, and their comments cannot be changed.
            sql += "-- Stop all older programs first, including publishers, even where the comments below say that those can continue.\n";
            sql += &self.check(table, self.stopped, STILL_RUNNING);
        }
        Ok(sql + &script.sql)
    }

    pub(super) fn end_transition(&self, table: &Table, script: &str) -> String {
        let too_early = "the transition cannot end before migration 9 has decoded the stored rows";
        self.check(table, self.decoded, too_early)
            + &self.check(table, self.stopped, STILL_RUNNING)
            + &(self.render)(table, script)
    }

    fn check(&self, table: &Table, guard: &str, refusal: &str) -> String {
        (self.render)(table, guard).replace("<<refusal>>", refusal) + "\n"
    }
}

/// Has no comma, because MySQL's error quotes the text only up to the first one.
const STILL_RUNNING: &str = "a relay of an older table format sent a heartbeat in the last 30 s: stop all older programs first";

/// Stands for the hand-written table's name while the outbox's names are substituted, because the two names may overlap.
pub(super) const OLD_TABLE: &str = "<<old>>";

/// Validates the name of a hand-written table.
pub(super) fn old_table(name: &str, outbox: &Table, default_schema: &str) -> Result<Table, Error> {
    let old = Table::parse(name)?;
    let [old_schema, schema] = [&old, outbox].map(|table| table.schema().unwrap_or(default_schema));
    if (old_schema, old.name()) == (schema, outbox.name()) {
        Err(name_is_taken(&format!(
            "the hand-written table and the outbox are both named `{name}`"
        )))
    } else {
        Ok(old)
    }
}

/// The error for a table of the application that has one of the outbox's names.
pub(super) fn name_is_taken(conflict: &str) -> Error {
    Error::new(Kind::NameTaken(format!(
        "{conflict}; give the outbox another name in every program, for example with `--table messages` or \
         `Outbox::builder().table(\"messages\")`"
    )))
}

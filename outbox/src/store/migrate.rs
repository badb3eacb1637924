//! Table formats: the migrations between them, and which formats this build supports.

pub(crate) use outbox_migrations::LATEST;
use outbox_migrations::{Migration, Scripts};

use super::{Store, Table};
use crate::Error;

/// The migration that stops the relays of earlier formats, and starts the transition for their publishers.
pub(crate) const SWITCH: i32 = 8;

/// The migration that decodes the rows of earlier formats.
pub(super) const DECODE: i32 = 9;

/// One entry of the tables' migration history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) version: i32,
    /// A build can use this format if it supports format `min_reader` or later.
    pub(crate) min_reader: i32,
}

/// The SQL that upgrades the outbox's tables from one table format to the next. Returned by
/// [`Outbox::migration_scripts`](crate::Outbox::migration_scripts).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MigrationScript {
    /// The table format after the script has run.
    pub version: u32,
    /// The oldest table format whose builds can still use the migrated tables.
    pub min_reader: u32,
    /// Plain SQL, to be run in one transaction. It also records the migration in the history table.
    pub sql: String,
}

/// The migrations of one database.
pub(super) struct Migrations {
    /// Substitutes the outbox's table names into the SQL.
    pub(super) render: fn(&Table, &str) -> String,
    pub(super) scripts: Scripts,
    /// The statement that records a migration in the history table, up to its list of values.
    pub(super) note: &'static str,
}

impl Migrations {
    /// Returns the scripts of all table formats for this table, oldest first.
    ///
    /// `is_new` means that the tables do not exist yet. No publisher of an earlier format can be using them, so they get no transition.
    pub(super) fn rendered(&self, table: &Table, is_new: bool) -> Vec<MigrationScript> {
        let scripts = self.scripts.migrations.iter().map(|migration| {
            let Migration {
                version,
                min_reader,
                sql,
            } = *migration;
            let history = if version == 1 {
                self.scripts.history
            } else {
                ""
            };
            let transition = match (version, is_new) {
                (SWITCH, false) => self.scripts.transition_start,
                (DECODE, true) => self.scripts.transition_end,
                _ => "",
            };
            let gap = if transition.is_empty() { "" } else { "\n" };
            let note = format!("{} ({version}, {min_reader});\n", self.note);
            MigrationScript {
                version: version.unsigned_abs(),
                min_reader: min_reader.unsigned_abs(),
                sql: [history, sql, gap, transition, "\n", &note]
                    .map(|sql| (self.render)(table, sql))
                    .concat(),
            }
        });
        scripts.collect()
    }

    /// Returns the script that ends the transition of this table.
    pub(super) fn transition_end(&self, table: &Table) -> String {
        (self.render)(table, self.scripts.transition_end)
    }

    /// Returns the script that takes this table back to format 6. The script itself removes the later formats from the history.
    pub(super) fn down(&self, table: &Table) -> String {
        (self.render)(table, self.scripts.down)
    }
}

/// The format up to which every migration is applied, or 0 if there are no tables. A client that continues after an error can leave
/// later migrations in the history.
pub(super) fn complete_format(history: &[Version]) -> i32 {
    let missing = (1..=LATEST).find(|version| !is_applied(history, *version));
    missing.map_or(LATEST, |version| version - 1)
}

pub(super) fn is_applied(history: &[Version], version: i32) -> bool {
    history.iter().any(|step| step.version == version)
}

/// Whether the decoding ran before the switch. It then lacked the switch's trigger and decoded nothing, so it must run again.
pub(super) fn decoded_too_early(history: &[Version]) -> bool {
    is_applied(history, DECODE) && !is_applied(history, SWITCH)
}

/// Whether a migration still has to run.
pub(super) fn is_due(history: &[Version], version: i32) -> bool {
    !is_applied(history, version) || (version == DECODE && decoded_too_early(history))
}

/// Like [`compatible`], but finds out why a history is empty.
pub(crate) async fn check_history(store: &dyn Store, history: &[Version]) -> Result<(), Error> {
    match history {
        [] => Err(Box::pin(store.admin().not_installed()).await),
        _ => compatible(history),
    }
}

/// Checks that this build can use the store's tables.
pub(crate) async fn check_format(store: &dyn Store) -> Result<(), Error> {
    check_history(store, &store.versions().await?).await
}

/// Checks that this build can use tables with this migration history.
pub(crate) fn compatible(history: &[Version]) -> Result<(), Error> {
    let Some(newest) = history.iter().max_by_key(|step| step.version) else {
        return Err(Error::schema(
            "the outbox's tables are missing; run `outbox::migrate(&pool)` first",
        ));
    };
    let missing = complete_format(history) + 1;
    if missing <= LATEST.min(newest.version) && newest.min_reader <= LATEST {
        return Err(Error::schema(format!(
            "the history of the outbox's tables has a gap: migration {} is applied, but migration {missing} is not; \
             run `outbox::migrate(&pool)`",
            newest.version
        )));
    }
    if newest.version < LATEST {
        return Err(Error::schema(format!(
            "the outbox's tables have format {}, but this build needs format {LATEST}; run `outbox::migrate(&pool)`",
            newest.version
        )));
    }
    if newest.min_reader > LATEST {
        return Err(Error::schema(format!(
            "the outbox's tables have format {}, which needs a build that supports format {} or later, \
             but this build supports format {LATEST}; update the `outbox` crate",
            newest.version, newest.min_reader
        )));
    }
    Ok(())
}

//! Table formats: the migrations between them, and which formats this build supports.

pub(crate) use outbox_migrations::LATEST;
use outbox_migrations::{Migration, Scripts};

use crate::{
    Error,
    error::Context as _,
    store::{Store, Table},
};

/// The table format that this build creates and needs.
pub const TABLE_FORMAT: u32 = LATEST.unsigned_abs();

/// The migration that adds the register of relays.
const REGISTER: i32 = 2;

/// The migration after which programs of earlier formats cannot use the tables.
pub(in crate::store) const SWITCH: i32 = 8;

/// The migration that decodes the rows of earlier formats.
pub(in crate::store) const DECODE: i32 = 9;

/// One entry of the tables' migration history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) version: i32,
    /// A build can use this format if it supports format `min_reader` or later.
    pub(crate) min_reader: i32,
}

/// What [`Outbox::migrate`](crate::Outbox::migrate) has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Migrated {
    /// The tables did not exist, and were created.
    Created,
    /// The tables had an older format, and now have [`TABLE_FORMAT`].
    Upgraded {
        /// The table format before the upgrade.
        from: u32,
    },
    /// Nothing was changed, because the tables have the current format or a later compatible one.
    UpToDate,
}

impl Migrated {
    /// The result of a migration that has found this history. Fails if the tables are too new for this build.
    pub(crate) fn of(history: &[Version]) -> Result<Self, Error> {
        match complete_format(history) {
            LATEST => compatible(history).map(|()| Self::UpToDate),
            _ if history.is_empty() => Ok(Self::Created),
            from => Ok(Self::Upgraded {
                from: from.unsigned_abs(),
            }),
        }
    }
}

/// The SQL that upgrades the tables from one format to the next.
pub(in crate::store) struct MigrationScript {
    /// The table format after the script has run.
    pub(in crate::store) version: i32,
    /// It also records the migration in the history table.
    pub(in crate::store) sql: String,
}

/// The migrations of one database.
pub(in crate::store) struct Migrations {
    /// Substitutes the outbox's table names into the SQL.
    pub(in crate::store) render: fn(&Table, &str) -> String,
    pub(in crate::store) scripts: Scripts,
    /// The statement that records a migration in the history table, up to its list of values.
    pub(in crate::store) note: &'static str,
}

impl Migrations {
    /// Returns the scripts of all table formats for this table, oldest first.
    pub(in crate::store) fn rendered(&self, table: &Table) -> Vec<MigrationScript> {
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
            let transition = match version {
                SWITCH => self.scripts.transition_start,
                DECODE => self.scripts.transition_end,
                _ => "",
            };
            let gap = if transition.is_empty() { "" } else { "\n" };
            let note = format!("{} ({version}, {min_reader});\n", self.note);
            MigrationScript {
                version,
                sql: [history, sql, gap, transition, "\n", &note]
                    .map(|sql| (self.render)(table, sql))
                    .concat(),
            }
        });
        scripts.collect()
    }
}

/// The format up to which every migration is applied, or 0 if there are no tables. A client that continues after an error can leave
/// later migrations in the history.
pub(in crate::store) fn complete_format(history: &[Version]) -> i32 {
    let missing = (1..=LATEST).find(|version| !is_applied(history, *version));
    missing.map_or(LATEST, |version| version - 1)
}

pub(in crate::store) fn is_applied(history: &[Version], version: i32) -> bool {
    history.iter().any(|step| step.version == version)
}

/// Whether the decoding ran before the switch. It then lacked the switch's trigger and decoded nothing, so it must run again.
pub(in crate::store) fn decoded_too_early(history: &[Version]) -> bool {
    is_applied(history, DECODE) && !is_applied(history, SWITCH)
}

/// Whether a migration still has to run.
pub(in crate::store) fn is_due(history: &[Version], version: i32) -> bool {
    !is_applied(history, version) || (version == DECODE && decoded_too_early(history))
}

/// Refuses to decode the tables' rows while a relay is running. It can only be of an older format, and its program may also publish.
pub(crate) async fn check_stopped(store: &dyn Store, history: &[Version]) -> Result<(), Error> {
    if !is_applied(history, REGISTER) || !is_due(history, DECODE) {
        return Ok(());
    }
    let running = store.admin().count_running_relays().await;
    match running.context("looking for running relays")? {
        0 => Ok(()),
        running => Err(Error::schema(format!(
            "the outbox's tables cannot be upgraded from format {} while they are in use, and {running} of their relays sent a \
             heartbeat in the last 30 s; stop all programs that use the tables, including publishers, and migrate again",
            complete_format(history)
        ))),
    }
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
        return Err(Error::not_installed(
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

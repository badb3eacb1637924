//! The plain SQL that creates and upgrades the tables of the `outbox` crate, with one folder for each database.
//!
//! Applications do not need this crate. Call `outbox::migrate`, or get the scripts for your own migration tool from
//! `outbox migrate --print --for TOOL`. Unlike the raw files here, both use your configured table name and record each migration in
//! the history table.

/// The current table format.
pub const LATEST: i32 = 14;

/// One numbered migration.
#[derive(Debug, Clone, Copy)]
pub struct Migration {
    /// The table format after this migration.
    pub version: i32,
    /// The lowest table format that a build must support in order to use the migrated tables.
    pub min_reader: i32,
    /// The statements, written for the default table name.
    pub sql: &'static str,
}

/// The SQL for one database.
#[derive(Debug, Clone, Copy)]
pub struct Scripts {
    /// Creates the table that records which migrations have run.
    pub history: &'static str,
    /// The migrations, oldest first.
    pub migrations: [Migration; LATEST as usize],
    /// Creates the trigger with which migration 9 decodes the rows of formats 2 and 6. It runs as the last part of migration 8.
    pub transition_start: &'static str,
    /// Drops that trigger. It runs as the last part of migration 9.
    pub transition_end: &'static str,
    /// Creates the inbox table, which is optional.
    pub inbox: &'static str,
    /// A template that moves the messages of a hand-written outbox into these tables.
    pub take_over: &'static str,
}

/// The SQL for Postgres.
pub const POSTGRES: Scripts = Scripts {
    history: include_str!("../postgres/0000_history.sql"),
    migrations: [
        migration(1, 1, include_str!("../postgres/0001_outbox.sql")),
        migration(2, 1, include_str!("../postgres/0002_operator.sql")),
        migration(3, 1, include_str!("../postgres/0003_bytes.sql")),
        migration(4, 1, include_str!("../postgres/0004_journal.sql")),
        migration(5, 1, include_str!("../postgres/0005_subscribers.sql")),
        migration(6, 1, include_str!("../postgres/0006_lanes.sql")),
        migration(7, 1, include_str!("../postgres/0007_columns.sql")),
        migration(8, 8, include_str!("../postgres/0008_switch.sql")),
        migration(9, 8, include_str!("../postgres/0009_decode.sql")),
        migration(10, 8, include_str!("../postgres/0010_sources.sql")),
        migration(11, 8, include_str!("../postgres/0011_service_file.sql")),
        migration(12, 8, include_str!("../postgres/0012_traffic.sql")),
        migration(13, 8, include_str!("../postgres/0013_receiving.sql")),
        migration(14, 8, include_str!("../postgres/0014_keys.sql")),
    ],
    transition_start: include_str!("../postgres/transition_start.sql"),
    transition_end: include_str!("../postgres/transition_end.sql"),
    inbox: include_str!("../postgres/inbox.sql"),
    take_over: include_str!("../postgres/take_over.sql"),
};

/// The SQL for MySQL and MariaDB.
pub const MYSQL: Scripts = Scripts {
    history: include_str!("../mysql/0000_history.sql"),
    migrations: [
        migration(1, 1, include_str!("../mysql/0001_outbox.sql")),
        migration(2, 1, include_str!("../mysql/0002_operator.sql")),
        migration(3, 1, include_str!("../mysql/0003_bytes.sql")),
        migration(4, 1, include_str!("../mysql/0004_journal.sql")),
        migration(5, 1, include_str!("../mysql/0005_subscribers.sql")),
        migration(6, 1, include_str!("../mysql/0006_lanes.sql")),
        migration(7, 1, include_str!("../mysql/0007_columns.sql")),
        migration(8, 8, include_str!("../mysql/0008_switch.sql")),
        migration(9, 8, include_str!("../mysql/0009_decode.sql")),
        migration(10, 8, include_str!("../mysql/0010_sources.sql")),
        migration(11, 8, include_str!("../mysql/0011_service_file.sql")),
        migration(12, 8, include_str!("../mysql/0012_traffic.sql")),
        migration(13, 8, include_str!("../mysql/0013_receiving.sql")),
        migration(14, 8, include_str!("../mysql/0014_keys.sql")),
    ],
    transition_start: include_str!("../mysql/transition_start.sql"),
    transition_end: include_str!("../mysql/transition_end.sql"),
    inbox: include_str!("../mysql/inbox.sql"),
    take_over: include_str!("../mysql/take_over.sql"),
};

/// The SQL for SQLite.
pub const SQLITE: Scripts = Scripts {
    history: include_str!("../sqlite/0000_history.sql"),
    migrations: [
        migration(1, 1, include_str!("../sqlite/0001_outbox.sql")),
        migration(2, 1, include_str!("../sqlite/0002_operator.sql")),
        migration(3, 1, include_str!("../sqlite/0003_any_reader.sql")),
        migration(4, 1, include_str!("../sqlite/0004_journal.sql")),
        migration(5, 1, include_str!("../sqlite/0005_subscribers.sql")),
        migration(6, 1, include_str!("../sqlite/0006_lanes.sql")),
        migration(7, 1, include_str!("../sqlite/0007_columns.sql")),
        migration(8, 8, include_str!("../sqlite/0008_switch.sql")),
        migration(9, 8, include_str!("../sqlite/0009_decode.sql")),
        migration(10, 8, include_str!("../sqlite/0010_sources.sql")),
        migration(11, 8, include_str!("../sqlite/0011_service_file.sql")),
        migration(12, 8, include_str!("../sqlite/0012_traffic.sql")),
        migration(13, 8, include_str!("../sqlite/0013_receiving.sql")),
        migration(14, 8, include_str!("../sqlite/0014_keys.sql")),
    ],
    transition_start: include_str!("../sqlite/transition_start.sql"),
    transition_end: include_str!("../sqlite/transition_end.sql"),
    inbox: include_str!("../sqlite/inbox.sql"),
    take_over: include_str!("../sqlite/take_over.sql"),
};

/// Creates the tables of the current format on Postgres, with the same result as all migrations.
pub const POSTGRES_INSTALL: &str = include_str!("../postgres/install.sql");

/// Like [`POSTGRES_INSTALL`], for MySQL and MariaDB.
pub const MYSQL_INSTALL: &str = include_str!("../mysql/install.sql");

/// Like [`POSTGRES_INSTALL`], for SQLite.
pub const SQLITE_INSTALL: &str = include_str!("../sqlite/install.sql");

/// A template that gives the tables of migration `<<version>>` the protection of the older tables.
pub const POSTGRES_PROTECT: &str = include_str!("../postgres/protect.sql");

const fn migration(version: i32, min_reader: i32, sql: &'static str) -> Migration {
    Migration {
        version,
        min_reader,
        sql,
    }
}

//! The boundary between the library and the databases. All SQL is in this folder.
//!
//! The operations on a message's hot path have a contract in [`interface`], and an implementation of the same name in each database's folder:
//!
//! | contract | caller | purpose |
//! |---|---|---|
//! | [`publish`](interface::publish), [`amend`](interface::amend) | publishers | write, cancel and reschedule messages in the caller's transaction |
//! | [`claim`](interface::claim), [`listed`](interface::listed), [`settle`](interface::settle) | relays | lease rows, and record outcomes |
//! | [`lanes`](interface::lanes) | relays | the same for ordered topics |
//! | [`subscribers`](interface::subscribers) | relays | fan-out |
//! | [`migrate`](interface::migrate) | all | create and upgrade the tables |
//!
//! All other operations are written once, in [`portable`]. In both cases, the statements are in each database's `sql/` folder.
//!
//! [`Store`] is one outbox in one database, and [`Session`] is one connection that a relay owns. Neither assumes that the database has
//! RETURNING or arrays, or that an operation is a single statement. An operation that needs several statements runs them in its own
//! transaction.
//!
//! One rule applies throughout: a statement that changes a row repeats, in its outer WHERE, the state that it relies on, and the
//! fencing token if there is one.

mod by_text;
mod connecting;
mod depth;
mod driver;
mod fault;
mod interface;
#[cfg(test)]
pub(crate) mod memory;
#[cfg(feature = "mysql")]
mod mysql;
mod notify;
mod pool;
mod portable;
#[cfg(feature = "postgres")]
mod postgres;
mod prepared;
mod privileges;
mod retry;
mod row;
mod scripts;
mod sql;
#[cfg(feature = "sqlite")]
mod sqlite;
mod table;
mod time;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use tokio::sync::broadcast;

#[cfg(feature = "axum-0_8")]
pub(crate) use self::by_text::{end_request, roll_back_request, start_request};
#[cfg(feature = "sqlx-0_8")]
pub use self::driver::Sqlx08Connection;
#[cfg(all(feature = "schedule", feature = "testing"))]
pub(crate) use self::portable::schedules::Progress;
#[cfg(feature = "schedule")]
pub(crate) use self::portable::schedules::{LastTicks, NextTick, ScheduleId};
#[cfg(feature = "testing")]
pub(crate) use self::portable::testing;
pub use self::portable::unrouted::Unrouted;
#[cfg(feature = "sqlite")]
pub use self::sqlite::with_temporary_storage;
pub(crate) use self::{
    by_text::{
        ASKING_THE_INBOX, Handled, Stage, VERSION_MARK, advance, cancel_copies, follow, handled,
        is_free, keep_result, predecessor, receive, replace, settle, stored_spellings, supersede,
        verify_on_sqlite,
    },
    connecting::{
        credentials::Provider,
        server::{ServerId, ServerStatus},
    },
    depth::{Depth, DepthLimit, exceeded as depth_exceeded},
    driver::{Foreign, Open},
    fault::{
        Fault, Foreseen, fault, is_bad_value, is_connection, is_denied, is_down, is_forbidden,
        is_missing_table, is_outdated, is_read_only, is_replica, is_retryable, is_stale_statement,
        is_unknown_savepoint, may_lack_temporary_folder, mixes_collations,
    },
    interface::{
        amend::{Amended, Amendment, Target, amend},
        catalog::{
            AlteredTable, Catalog, ConnectionLimit, CurrentRole, Exposure, Restriction,
            VacuumHolder,
        },
        claim::{Claim, Claimed, Claims, Probe, Reclaimed, Watermark, Withheld},
        group_claim::{GroupClaim, GroupMember, GroupRows},
        lanes::{
            BlockedKey, FirstInLane, InFlightRows, KeptLane, LaneId, LaneProbe, Lanes,
            OrderedClaim, OrderedRow, Recovered, Recoverer, Release, Scan, Snapshot,
        },
        listed::{Awaited, ListedClaims, Listing},
        migrate::{Version, check_format, check_history, check_stopped, compatible},
        publish::{Due, Envelope, On, insert},
        session::{Limits, Session},
        settle::{
            Address, AttemptEnd, AttemptFailure, CommitReport, FailureText, LeaseId, Renewed,
            Settlement, Settles, Verdict,
        },
        subscribers::{FanOut, FansOut, OrderedFanOut, OwnSubscribers},
    },
    notify::{
        Listener, ListenerFactory, Notification, NotifyGate, Pong,
        announcement::{Announcement, Written},
    },
    pool::{Handle, connect_briefly},
    portable::{
        Access, Admin, Executor,
        blocked::{FirstInQueue, KeyQueue},
        cancel::Cancelling,
        dead_letters::{Action, Chunk, Corrected, Cursor, Filter, Page},
        flow::RecentWork,
        groups::{Earlier, Position},
        joining::Subscription,
        journal::{Entry, JournalPage, Signature},
        matching::Criteria,
        overview::{LaneOverview, WatchedQueue},
        pauses::{ALL, pause_of},
        purge::{PurgeKind, PurgeTarget, Settled},
        receive::{ReceivedBatch, ReceivedRow, Stored},
        received_ids::{Identity, Novelty},
        reconvert::{Conversion, DeadRecord, Reconversion},
        register::{
            ALIVE, FORGET_AFTER, FailingMessages, Participation, Registration, RouteReport,
        },
        retentions::{INBOX, QueuelessTable},
        routes::InLanes,
        scan::{SAMPLE_IDS, ScannedRow},
        services::{Changes, Decide, Started, Topics},
        sources::{Backlog, UnroutedRow},
        stats::{FailingCount, OutboxStatus, RouteCount},
        story::{Look, MessageRow, Phase},
        subscriptions::{Candidate, Subscribed, Subscribing},
        survey::Wanted,
        topics::Recorded,
        traffic,
        waiting::{WaitingChange, WaitingPosition},
    },
    prepared::{Prepared, Settings},
    privileges::{Privilege, Purpose},
    table::Table,
    time::{DbTime, micros},
};
pub use self::{
    connecting::tls_options,
    connecting::{
        credentials::{Credentials, Login},
        listener::ListenerAddress,
    },
    driver::{Answering, Dialect, Driver, DriverError},
    interface::{
        migrate::{Migrated, TABLE_FORMAT},
        publish::{Fate, Published},
    },
    pool::{DatabasePool, DatabaseUrl, connect, with_credentials},
    portable::{
        flow::{Endpoint, EndpointRole},
        journal::JournalEntry,
        letters::{DeadLetter, DeadReason, Discarded, Failure, Inspected},
        outages::Unavailable,
        pauses::Paused,
        register::{LiveRelay, RunningBuild, ServedVersion},
        scan::StoredVersion,
        services::{ServiceEntry, ServiceRole},
        sources::SourceStats,
        story::Contents,
    },
    privileges::Role,
    scripts::TableChange,
};
use crate::Error;

/// One outbox in one database, accessed through the application's pool.
#[async_trait]
pub(crate) trait Store: Send + Sync {
    /// The operations for operators.
    fn admin(&self) -> &Admin;

    /// The server's roles and limits, on databases that have them.
    fn catalog(&self) -> Option<&dyn Catalog> {
        None
    }

    /// The table's location: server, database and table name, without a password.
    fn place(&self) -> String;

    /// Migrates the tables to the latest format. Waits a limited time for a concurrent migration.
    async fn migrate(&self) -> Result<Migrated, Error>;

    /// The script of one change, for a migration tool.
    fn script(&self, change: TableChange<'_>) -> Result<String, Error>;

    /// Fails if a reader of the table's changes would see subscribers' copies as well as the published messages.
    async fn check_capture(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Creates the inbox table if it does not exist.
    async fn migrate_inbox(&self) -> Result<(), Error>;

    /// Fails if there is an inbox that this role may not purge.
    async fn check_inbox(&self) -> Result<(), Error> {
        Ok(())
    }

    /// The statements with which a program in any language can publish a message.
    fn plain_sql(&self) -> String;

    /// Lists the applied migrations, oldest first. The list is empty if the history table does not exist.
    async fn versions(&self) -> Result<Vec<Version>, Error>;

    /// Lists the unquoted name of each table that the migrations create, and whether it is known to be missing.
    async fn tables(&self) -> Result<Vec<(String, bool)>, Error> {
        match self.catalog() {
            Some(catalog) => catalog.tables().await,
            None => Ok(Vec::new()),
        }
    }

    /// Checks the indexes on which deduplication and claims depend.
    async fn missing_indexes(
        &self,
    ) -> Result<Option<portable::installation::MissingIndexes>, Error> {
        let missing = self.admin().missing_indexes().await;
        match crate::error::Context::context(missing, "checking the outbox's indexes") {
            // A deploy may check the tables on a replica, where the primary decides about the indexes anyway.
            Err(error) if error.is_read_only() => Ok(None),
            missing => missing,
        }
    }

    /// Returns the privileges that a relay needs and its role lacks, with the statements that grant them.
    async fn missing_privileges(&self, uses: Uses) -> Result<Option<MissingPrivileges>, Error>;

    /// Fails if row-level security hides rows of the tables from this role, or if the message table is partitioned.
    async fn check_access(&self, _uses: Uses) -> Result<(), Error> {
        Ok(())
    }

    /// Opens a dedicated connection for the relay, with the pool's connect options. Fails if the database is read-only.
    async fn open(&self, limits: Limits) -> Result<Box<dyn Session>, Error>;

    /// Creates the factory for listeners, through which relays learn of commits before their next poll.
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the address is invalid, or if the database has no notifications.
    fn listeners(&self, address: &ListenerAddress) -> Result<Arc<dyn ListenerFactory>, Error>;

    /// How often an idle relay may call [`Session::changed`], on databases where that is cheaper than a probe.
    fn watch_interval(&self) -> Option<Duration>;

    /// Whether a relay's tasks should share their connections, because each one takes resources of a server.
    fn has_scarce_connections(&self) -> bool {
        true
    }

    /// Whether another transaction can keep a single row from being claimed.
    fn has_row_locks(&self) -> bool {
        false
    }

    /// Whether a relay claims faster from a backlog with two sessions than with one.
    fn has_parallel_claims(&self) -> bool {
        false
    }

    /// Whether claims honour [`Claim::is_unprobed`] and [`OrderedClaim::is_unprobed`].
    fn has_unprobed_claims(&self) -> bool {
        false
    }

    /// Whether one statement can claim from several routes, and costs so little if they are empty that no probe has to come first.
    fn has_merged_claims(&self) -> bool {
        false
    }

    /// A channel that signals each publish to this outbox in this process, before the commit. Only databases without notifications
    /// provide it.
    fn published(&self) -> Option<broadcast::Receiver<Written>> {
        None
    }
}

/// The optional activities of a relay that need additional privileges.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Uses {
    /// The relay purges, or otherwise takes locks that relays share.
    pub(crate) purges: bool,
    /// The relay fans messages out to subscribers.
    pub(crate) subscribes: bool,
    /// The relay publishes recurring messages.
    pub(crate) publishes: bool,
    /// The relay stores messages from sources.
    pub(crate) receives: bool,
}

impl Uses {
    pub(crate) const PURGES: Self = Self {
        purges: true,
        subscribes: false,
        publishes: false,
        receives: false,
    };
}

/// The privileges that a role lacks.
#[derive(Debug)]
pub(crate) struct MissingPrivileges {
    pub(crate) role: String,
    /// Each entry has the form `DELETE on "public"."outbox"`.
    pub(crate) missing: Vec<String>,
    /// The statements that grant every privilege that a relay needs.
    pub(crate) grants: String,
}

/// Creates the store for an outbox in the pool's database.
pub(crate) fn reach(outbox: &Prepared, pool: &dyn DatabasePool) -> Result<Arc<dyn Store>, Error> {
    pool.handle().reach(outbox)
}

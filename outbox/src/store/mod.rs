//! The seam between the library and the databases. All SQL is below this folder.
//!
//! The operations on a message's hot path have a contract here, and an implementation of the same name in each database's folder:
//!
//! | contract | caller | purpose |
//! |---|---|---|
//! | [`publish`], [`amend`] | publishers | write, cancel and reschedule messages in the caller's transaction |
//! | [`claim`], [`listed`], [`settle`] | relays | lease rows, and record outcomes |
//! | [`lanes`] | relays | the same for ordered topics |
//! | [`subscribers`] | relays | fan-out |
//! | [`migrate`] | all | create and upgrade the tables |
//!
//! All other operations are written once, in [`admin`]. In both cases, the statements are in each database's `sql/` folder.
//!
//! [`Store`] is one outbox in one database; [`Session`] is one connection that a relay owns. They
//! assume neither RETURNING, nor arrays, nor one statement per step: what a step needs, it does
//! inside one transaction of its own. The rule under all of it: every statement that changes a row
//! repeats the state, and the token where there is one, that it relies on in its outer WHERE.

mod admin;
mod amend;
mod by_text;
mod claim;
mod depth;
mod driver;
mod fault;
mod lanes;
#[cfg(any(feature = "mysql", feature = "sqlite"))]
mod lent;
mod listed;
mod listener;
mod message_version;
mod migrate;
#[cfg(feature = "mysql")]
mod mysql;
mod notify;
mod pool;
#[cfg(feature = "postgres")]
mod postgres;
mod prepared;
mod publish;
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
mod reclaim;
pub(crate) mod relay_id;
mod retry;
mod row;
mod session;
mod settle;
mod sql;
#[cfg(feature = "sqlite")]
mod sqlite;
mod subscribers;
mod table;
mod time;
mod wake;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use tokio::sync::watch;

#[cfg(feature = "schedule")]
pub(crate) use self::admin::schedules::{LastTicks, NextTick, Ticked};
#[cfg(feature = "testing")]
pub(crate) use self::admin::testing;
#[cfg(feature = "axum-0_8")]
pub(crate) use self::by_text::{roll_back_request, start_request};
pub(crate) use self::{
    admin::{
        Access, Admin, Executor,
        dead_letters::{Action, Chunk, Corrected, Cursor, Filter, Page, PayloadType},
        journal::{Entry, JournalPage, Signature},
        pauses::{
            ALL, ENVIRONMENT, Pausing, environment, has_subscribers, is_own_reason, pause_of,
        },
        purge::{PurgeKind, PurgeTarget, Settled},
        register::{ALIVE, served},
        stats::{FailingCount, RouteCount},
        story::{Look, MessageRow, Phase},
        subscriptions::{Subscribed, Subscribing},
        survey::Wanted,
    },
    amend::{Amended, Amendment, Target, amend},
    by_text::{
        ASKING_THE_INBOX, Handled, Predecessor, advance, free_dedup_key, handled, is_free,
        keep_result, predecessor, receive, replace, settle, stored_spellings,
    },
    claim::{Claim, Claimed, Claims, Probe, Reclaimed, Route, Watermark},
    depth::{Depth, DepthLimit, exceeded as depth_exceeded},
    driver::{Foreign, Open},
    fault::{
        Fault, Foreseen, fault, is_connection, is_down, is_missing_table, is_outdated,
        is_read_only, is_replica, is_retryable, is_stale_statement,
    },
    lanes::{
        COUNTED, FirstInLine, Hand, KeptLane, Lanes, Line, OrderedClaim, OrderedRow, Place,
        Restored, Restorer, Snapshot,
    },
    listed::ListedClaims,
    message_version::{MessageVersion, Tag},
    migrate::{Version, compatible},
    notify::{Listener, ListenerFactory, Notification, NotifyGate},
    pool::{Handle, connect_briefly},
    prepared::{Prepared, Settings},
    publish::{Due, Envelope, On, insert},
    session::{Limits, Session},
    settle::{Address, FailureText, LeaseId, Renewed, Settlement, Settles, Told, Verdict},
    subscribers::{HandOut, HandOutInOrder, HandsOut},
    table::Table,
    time::{DbTime, micros},
};
pub use self::{
    admin::{
        dead_letters::{DeadLetter, DeadReason, Discarded, Failure, Inspected},
        journal::JournalEntry,
        pauses::Paused,
        register::{LiveRelay, Unavailable},
        story::Contents,
    },
    driver::{Answering, Dialect, Driver, DriverError},
    listener::ListenerAddress,
    migrate::MigrationScript,
    pool::{DatabasePool, DatabaseUrl, connect},
    publish::{Fate, Published},
};
use crate::{Error, lane::LANES};

/// One outbox in one database, reached through the application's pool.
#[async_trait]
pub(crate) trait Store: Send + Sync {
    /// What an operator may ask of it.
    fn admin(&self) -> &Admin;

    /// Where the table is: server, database and table, without a password.
    fn place(&self) -> String;

    /// Brings the tables up to date; waits for other migrators, within bounds.
    async fn migrate(&self) -> Result<(), Error>;

    /// What [`migrate`](Self::migrate) runs, oldest first.
    fn migration_scripts(&self) -> Vec<MigrationScript>;

    /// Makes the table of the inbox, if it is not there.
    async fn migrate_inbox(&self) -> Result<(), Error>;

    /// Refuses a role that may not purge the inbox, if there is one.
    async fn check_inbox(&self) -> Result<(), Error> {
        Ok(())
    }

    /// What [`migrate_inbox`](Self::migrate_inbox) runs.
    fn inbox_script(&self) -> String;

    /// The statements by which a program in any language publishes a message.
    fn plain_sql(&self) -> String;

    /// The migrations in place, oldest first; empty without the history table.
    async fn versions(&self) -> Result<Vec<Version>, Error>;

    /// The rights that a relay needs and its role lacks, as `DELETE on "public"."outbox"`, and the statement
    /// that grants them.
    async fn missing_rights(&self, uses: Uses) -> Result<Option<MissingRights>, Error>;

    /// Refuses tables whose rows the database hides from this role.
    async fn check_row_security(&self, _uses: Uses) -> Result<(), Error> {
        Ok(())
    }

    /// Opens a connection of the relay's own, from the pool's options.
    async fn open(&self, limits: Limits) -> Result<Box<dyn Session>, Error>;

    /// Where relays hear of commits before they poll.
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] for an address that is none, or where there is nothing to listen to.
    fn listeners(&self, address: &ListenerAddress) -> Result<Arc<dyn ListenerFactory>, Error>;

    /// How often an idle relay may ask [`Session::changed`], where that is cheaper than a probe.
    fn watch_interval(&self) -> Option<Duration>;

    /// From how many lanes a claim takes its rows. Rows that were published one after the other stand side by side, whatever
    /// their lanes.
    fn lanes_at_once(&self) -> usize {
        LANES
    }

    /// What tells of each publish to this outbox in this process, before its commit; only where nothing tells of
    /// commits.
    fn published(&self) -> Option<watch::Receiver<()>> {
        None
    }
}

/// What a relay does beside delivering, by rights that not every relay needs.
#[derive(Debug, Clone, Copy, Default)]
#[cfg_attr(
    not(any(feature = "mysql", feature = "postgres")),
    expect(dead_code, reason = "SQLite has no rights")
)]
pub(crate) struct Uses {
    /// It purges, or takes turns with others.
    pub(crate) purges: bool,
    /// It gives messages to subscribers.
    pub(crate) subscribes: bool,
    /// It publishes recurring messages.
    pub(crate) publishes: bool,
}

impl Uses {
    pub(crate) const PURGES: Self = Self {
        purges: true,
        subscribes: false,
        publishes: false,
    };
}

/// What a role may not do.
#[derive(Debug)]
pub(crate) struct MissingRights {
    pub(crate) role: String,
    /// Such as `DELETE on "public"."outbox"`.
    pub(crate) missing: Vec<String>,
    /// The statements that grant all that a relay needs.
    pub(crate) grants: String,
}

/// Reaches an outbox through a pool.
pub(crate) fn reach(outbox: &Prepared, pool: &dyn DatabasePool) -> Result<Arc<dyn Store>, Error> {
    pool.handle().reach(outbox)
}

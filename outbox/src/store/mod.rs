//! The seam between the library and the databases. All SQL stands below this folder.
//!
//! Each verb has a contract here and an implementation of the same name in each database's folder,
//! with its statements in `sql/`:
//!
//! | contract | who asks | what for |
//! |---|---|---|
//! | [`publish`], [`amend`] | publishers | writing, cancelling and delaying messages in their transaction |
//! | [`claim`], [`listed`], [`settle`] | relays | leasing rows, and recording outcomes |
//! | [`lanes`] | relays | the same in the order of keys |
//! | [`subscribers`] | relays, operators | giving each subscriber its messages, and who subscribes |
//! | [`register`], [`purge`] | relays, operators | live relays, pauses, and deleting old rows |
//! | [`dead_letters`], [`stats`] | operators | looking, redriving, discarding |
//! | [`story`], [`journal`], [`erase`] | operators | one message, who did what, and what is forgotten |
//! | [`survey`] | relays with many outboxes | which there are, and which have work |
//! | [`migrate`] | all | the tables themselves |
//!
//! [`Store`] is one outbox in one database; [`Session`] is one connection that a relay owns. They
//! assume neither RETURNING, nor arrays, nor one statement per step: what a step needs, it does
//! inside one transaction of its own. The rule under all of it: every statement that changes a row
//! repeats the state, and the token where there is one, that it relies on in its outer WHERE.

mod amend;
mod by_text;
mod claim;
mod dead_letters;
mod depth;
mod driver;
mod erase;
mod fault;
mod journal;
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
mod pauses;
mod pool;
#[cfg(feature = "postgres")]
mod postgres;
mod prepared;
mod publish;
mod purge;
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
mod reclaim;
mod register;
pub(crate) mod relay_id;
mod row;
#[cfg(feature = "schedule")]
mod schedules;
mod session;
mod settle;
mod sql;
#[cfg(feature = "sqlite")]
mod sqlite;
mod stats;
mod story;
mod subscribers;
mod survey;
mod table;
#[cfg(feature = "testing")]
pub(crate) mod testing;
mod time;
mod wake;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use tokio::sync::watch;

#[cfg(feature = "axum-0_8")]
pub(crate) use self::by_text::{roll_back_request, start_request};
#[cfg(feature = "schedule")]
pub(crate) use self::schedules::{LastTicks, NextTick, Ticked};
pub(crate) use self::{
    amend::{Amended, Amendment, Target, amend},
    by_text::{
        ASKING_THE_INBOX, Handled, Predecessor, advance, free_dedup_key, handled, is_free,
        keep_result, predecessor, receive, replace, settle, stored_spellings,
    },
    claim::{Claim, Claimed, Claims, Probe, Reclaimed, Route, Watermark},
    dead_letters::{
        Action, Chunk, ChunkResult, Corrected, Cursor, DeadLetterBox, Filter, Page, PayloadType,
    },
    depth::{Depth, DepthLimit, exceeded as depth_exceeded},
    driver::{Foreign, Open},
    erase::Erasures,
    fault::{
        Fault, Foreseen, fault, is_connection, is_down, is_missing_table, is_outdated,
        is_read_only, is_replica, is_retryable, is_stale_statement,
    },
    journal::{Entry, JournalPage, Journals, Signature},
    lanes::{
        COUNTED, FirstInLine, Hand, KeptLane, Lanes, Line, OrderedClaim, OrderedRow, Place,
        Restored, Restorer, Snapshot,
    },
    listed::ListedClaims,
    message_version::{MessageVersion, Tag},
    migrate::{Version, compatible},
    notify::{Listener, ListenerFactory, Notification, NotifyGate},
    pauses::{
        ALL, ENVIRONMENT, Pauses, Pausing, environment, has_subscribers, is_own_reason, pause_of,
    },
    pool::{Handle, connect_briefly},
    prepared::{Prepared, Settings},
    publish::{Due, Envelope, On, insert},
    purge::{PurgeKind, PurgeTarget, Purges, Settled},
    register::{ALIVE, Heartbeats, served},
    session::{Limits, Session},
    settle::{Address, FailureText, LeaseId, Renewed, Settlement, Settles, Told, Verdict},
    stats::{FailingCount, RouteCount, Statistics},
    story::{Look, Looked, MessageRow, Phase, Stories},
    subscribers::{HandOut, HandOutInOrder, HandsOut, Subscribed, Subscribing, Subscriptions},
    survey::{Surveys, Wanted},
    table::Table,
    time::{DbTime, micros},
};
pub use self::{
    dead_letters::{DeadLetter, DeadReason, Discarded, Failure, Inspected},
    driver::{Answering, Dialect, Driver, DriverError},
    journal::JournalEntry,
    listener::ListenerAddress,
    migrate::MigrationScript,
    pauses::Paused,
    pool::{DatabasePool, DatabaseUrl, connect},
    publish::{Fate, Published},
    register::{LiveRelay, Unavailable},
    story::Contents,
};
use crate::{Error, lane::LANES};

/// One outbox in one database, reached through the application's pool.
#[async_trait]
pub(crate) trait Store: Send + Sync {
    /// What an operator may ask of it.
    fn admin(&self) -> &dyn Admin;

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

    /// The same outbox as the test kit sees it.
    #[cfg(feature = "testing")]
    fn testing(&self) -> &dyn testing::Testing;
}

/// All that an operator may ask, through the application's pool.
pub(crate) trait Admin:
    Statistics + DeadLetterBox + Erasures + Journals + Pauses + Stories + Subscriptions + Send + Sync
{
}

impl<
    S: Statistics
        + DeadLetterBox
        + Erasures
        + Journals
        + Pauses
        + Stories
        + Subscriptions
        + Send
        + Sync,
> Admin for S
{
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

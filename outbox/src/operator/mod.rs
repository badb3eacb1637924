//! Types for inspecting and repairing an outbox: statistics, dead letters, pauses, purges and the journal.
//!
//! The operations are methods of [`Outbox`](crate::Outbox), and [Operations](crate::docs::operations) describes them. An operation
//! that changes many rows returns a [`Bulk`]. It works in chunks, each in its own transaction, so after a lost connection you can
//! repeat the same call to process the rest.

mod activity;
mod adopt;
pub(crate) mod amend;
mod blocked_keys;
mod blocker;
pub(crate) mod bulk;
mod chosen;
mod correct;
pub(crate) mod dead_letters;
pub(crate) mod doctor;
pub(crate) mod erase;
mod export;
mod grants;
mod incidents;
mod inventory;
pub(crate) mod journal;
mod messages;
pub(crate) mod migrate;
pub(crate) mod pass_over;
pub(crate) mod pause;
mod plan;
mod problems;
pub(crate) mod purge;
mod received;
mod replay;
pub(crate) mod retention;
mod search;
mod services;
mod standstill;
pub(crate) mod stats;
pub(crate) mod story;
pub(crate) mod subscribers;
mod sweep;
mod traffic;

pub use self::{
    activity::{Activity, Bottleneck},
    amend::{Cancellation, MessageRef, Rescheduling},
    blocked_keys::{BlockedKey, BlockedKeysCursor, BlockedKeysPage},
    blocker::{Blocker, BlockerState},
    bulk::Bulk,
    chosen::DeadLettersCursor,
    correct::Correction,
    dead_letters::DeadLetters,
    doctor::Finding,
    erase::{Erase, Erased},
    export::Export,
    incidents::Incident,
    inventory::Inventory,
    journal::Journal,
    messages::{Messages, Scan, Scanned, WaitingCursor, WaitingPage},
    plan::{Plan, Progress},
    problems::{Problem, TopicStatus},
    purge::Purge,
    stats::{RouteStats, Stats, StatsQuery},
    story::{Found, MessageAction, Obstacle, Standing, Story},
    subscribers::Subscriber,
    traffic::{Backlog, Minute, Traffic, Trend},
};
pub use crate::{
    lifecycle::MessageState,
    store::{
        Contents, DeadLetter, DeadReason, Discarded, Endpoint, EndpointRole, Failure, Inspected,
        JournalEntry, LiveRelay, Migrated, Paused, Role, RunningBuild, ServedVersion, ServiceEntry,
        ServiceRole, SourceStats, StoredVersion, TABLE_FORMAT, TableChange, Unavailable, Unrouted,
    },
};

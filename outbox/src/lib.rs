// The front page is the README: it stands beside this crate in the repository, and inside of it in the package. On a
// code host its links lead to files. The definitions before it lead to modules, and the first one counts.
#![cfg_attr(not(doctest), doc = include_str!("docs/links.md"))]
// Its program needs SQLite to compile.
#![cfg_attr(
    any(not(doctest), feature = "sqlite"),
    doc = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/", env!("CARGO_PKG_README")))
)]
#![cfg_attr(
    not(any(feature = "mysql", feature = "postgres", feature = "sqlite")),
    allow(
        dead_code,
        unused_imports,
        reason = "only the databases' stores use some of it"
    )
)]

// Lets expansions say `::outbox` inside this crate and its doctests as well.
extern crate self as outbox;

// In the order of a message's way: what it is, how it is published and stored, what may become of it,
// who takes it, and who delivers it.
mod message;
mod topic;
mod version;

mod drivers;
mod publish;
mod store;
mod subscriber;

mod expiry;
mod fnv;
mod lane;
mod lease;
mod lifecycle;
mod origin;
mod seal;

mod handler;
mod inbox;
mod router;
mod sink;

mod decode;
mod relay;
#[cfg(feature = "schedule")]
mod schedule;

// The operator's side, and what all the others use.
mod config;
mod error;
mod meter;
mod migrate;
mod operator;
mod retention;
mod trace_context;

// Their first pages link to others of the manual.
#[cfg(feature = "testing")]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("docs/links.md"))]
pub mod testing;

#[cfg(feature = "schema")]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("docs/links.md"))]
pub mod schema;

#[cfg(any(doc, doctest))]
pub mod docs;

// Names that links in the documentation use.
#[cfg(any(doc, doctest))]
#[doc(hidden)]
pub use self::docs::{
    change_data_capture, changing_a_message, compile_errors, databases, migrations,
    observability as metrics, plain_sql,
};

#[doc(hidden)]
#[path = "private.rs"]
pub mod __private;

#[cfg(feature = "schedule")]
pub use outbox_macros::schedule;
pub use outbox_macros::{Event, FromRef, handler, message, router};

#[cfg(feature = "axum-0_8")]
pub use self::inbox::{Idempotency, RequestTransaction, Rollback, idempotent};
#[cfg(feature = "schedule")]
pub use self::schedule::{Schedule, Tick};
pub use self::{
    config::{Outbox, OutboxBuilder},
    error::Error,
    handler::{
        Batch, Committed, Decision, Delivery, DeliveryTransaction, FromDelivery, FromRef,
        HandlerError, Item, ResultExt, State, TestDelivery,
    },
    inbox::{Earlier, Freshness, Inbox, MessageId, Received, Request, Requested},
    lifecycle::MessageState,
    message::{Invalid, Key, Message},
    migrate::{check, migrate},
    operator::{
        amend::{Cancellation, MessageRef, Rescheduling},
        bulk::Bulk,
        dead_letters::DeadLetters,
        erase::{Erase, Erased},
        held_up::HeldUpKey,
        journal::Journal,
        purge::Purge,
        stats::{RouteStats, Stats, StatsQuery},
        story::{Found, Standing, Story},
        subscribers::Subscriber,
    },
    origin::Origin,
    publish::{
        Enlist, EnlistBlocking, Enlisted, EnlistedBlocking, Publication, Publish, Publishing,
        Replacement, Sqlx, blocking,
    },
    relay::{
        Counts, Died, Failing, HasState, Health, NeedsState, Outboxes, Relay, RelayBuilder,
        RelayHandle, StateOf, Trouble,
    },
    retention::Retention,
    router::{Router, forwards::Forwards},
    seal::{Seal, SealError, Sealed},
    sink::{Outgoing, Sink},
    store::{
        Answering, Contents, DatabasePool, DatabaseUrl, DeadLetter, DeadReason, Dialect, Discarded,
        Driver, DriverError, Failure, Fate, Inspected, JournalEntry, ListenerAddress, LiveRelay,
        MigrationScript, Paused, Published, Unavailable, connect,
    },
};

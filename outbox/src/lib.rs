// The front page is a copy of the README, because a vendored crate has only its own folder. On a code host, the README's
// links point to files. The definitions included before it point to modules, and the first definition of a link wins.
#![cfg_attr(not(doctest), doc = include_str!("docs/links.md"))]
// The README's example needs SQLite to compile.
#![cfg_attr(
    any(not(doctest), feature = "sqlite"),
    doc = include_str!("docs/readme.md")
)]
#![cfg_attr(
    not(any(feature = "mysql", feature = "postgres", feature = "sqlite")),
    allow(
        dead_code,
        unused_imports,
        reason = "some code is used only by the stores of the databases"
    )
)]

// Lets macro expansions refer to `::outbox` inside this crate and its doctests too.
extern crate self as outbox;

// The modules follow a message: its type, how it is published and stored, its lifecycle, its handlers, and the relay.
//
// A public module must not have the name of a macro or function of the root. `use outbox::handler` would import both, and collide
// with a user's own module `handler`.
mod event;
mod message;
mod version;

mod drivers;
pub mod publish;
mod store;

mod expiry;
mod lifecycle;
pub mod seal;

mod handler;
pub mod inbox;
mod router;
mod row;
pub mod sink;
pub mod source;

mod decode;
mod encode;
pub mod relay;
#[cfg(feature = "schedule")]
mod schedule;

// The operator's API, and code that all other modules use.
mod cause;
mod config;
mod error;
mod meter;
pub mod operator;

// The documentation of these two modules links to pages of the manual.
#[cfg(feature = "testing")]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("docs/links.md"))]
pub mod testing;

#[cfg(feature = "contracts")]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("docs/links.md"))]
pub mod schema;

#[cfg(any(doc, doctest))]
pub mod docs;

#[doc(hidden)]
#[path = "private.rs"]
pub mod __private;

#[cfg(feature = "schedule")]
pub use outbox_macros::schedule;
pub use outbox_macros::{Event, FromRef, event, handler, message, payload, router};

#[cfg(feature = "schedule")]
pub use self::schedule::{Schedule, Tick};
pub use self::{
    config::{Outbox, OutboxBuilder},
    error::Error,
    handler::{Delivery, FromRef, HandlerError, ResultExt, State},
    message::{Invalid, Key, Message},
    operator::migrate::{check, migrate},
    publish::Publish,
    relay::Relay,
    router::Router,
    store::{DatabasePool, DatabaseUrl, Published, connect, with_credentials},
};

/// Batches, transactions and other types for handlers. The most common ones, such as [`Delivery`], are in the crate root.
pub mod handle {
    pub use crate::{
        event::{Messages, OwnedMessages},
        handler::{
            Batch, Call, CallError, Committed, Decision, DeliveryTransaction, FromDelivery, Item,
            TestDelivery, origin::Origin,
        },
    };
}

/// Support for a database driver that this crate does not know. See [Other drivers](crate::docs::drivers).
pub mod driver {
    #[cfg(feature = "diesel-async-0_10")]
    pub use crate::drivers::diesel_async::DieselGuard;
    #[cfg(feature = "sqlx-0_8")]
    pub use crate::store::Sqlx08Connection;
    pub use crate::store::{Answering, Dialect, Driver, DriverError};
}

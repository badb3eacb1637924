//! The crate that the actions edit. It is compiled, but never run.

#![warn(clippy::pedantic, clippy::nursery)]
#![allow(dead_code, unused_variables)]
#![allow(clippy::missing_errors_doc, clippy::must_use_candidate)]

pub mod handlers;
pub mod messages;
pub mod state;

use outbox::{Router, publish::Enlist};

use crate::{
    handlers::{Audit, confirm, label},
    messages::{Noted, OrderPlaced, Parcel, Refunded},
    state::{App, Broker, Queue},
};

pub static PARCELS: Router = outbox::router![label, handlers::track; requires Parcel];

pub static ROUTER: Router<App> = outbox::router![
    confirm,
    Audit,
    #[cfg(false)]
    retired,
    Noted => Broker(batch = 10, encode = state::to_bytes),
    "legacy.rows" => state::Broker,
    ..PARCELS;
    receives Refunded from Queue(decode = state::from_bytes);
    requires OrderPlaced
];

async fn place<Via>(order: OrderPlaced, tx: &mut impl Enlist<Via>) {
    let published = order.publish(tx).await;
    let packed = Parcel::Packed { id: 1, grams: 2 };
    let sent = Parcel::Sent { id: 1 };
    let result = packed.publish(tx).await;
}

async fn call_directly(packed: messages::ParcelPacked) {
    label(packed).await;
}

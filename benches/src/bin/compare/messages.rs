//! The messages of all sides, and the library's topics and handlers.

use std::{
    hint::black_box,
    sync::atomic::{AtomicBool, Ordering},
};

use outbox::{Publish, Router, router};
use serde::{Deserialize, Serialize};

/// Whether handlers print the number of each order, as those of a replica do.
pub(crate) static PRINTS: AtomicBool = AtomicBool::new(false);

#[derive(Clone, Copy)]
pub(crate) enum Payload {
    /// About 100 bytes, the same as in `benches/peers`.
    Small,
    /// About 11 kB of random digits, which a database stores outside the row.
    Wide,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) order_id: u64,
    item: String,
    quantity: i32,
    note: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topics {
    Plain,
    /// 32 plain topics.
    Many,
    /// An enum of five variants in one ordered topic.
    Ordered,
    /// The same enum with a topic for each variant.
    Enum,
    /// `Ordered` with two subscribers.
    SubscribedOrdered,
    /// `Enum` with two subscribers.
    SubscribedEnum,
}

#[outbox::message(topic = "bench.plain")]
struct Plain(Order);

#[outbox::handler]
async fn plain(message: Plain) {
    message.0.handle();
}

/// Declares an enum whose variants all carry a key and an order.
macro_rules! events {
    (#[$attribute:meta] $name:ident: $($variant:ident)+) => {
        #[$attribute]
        enum $name {
            $($variant(#[outbox(key)] u64, Order)),+
        }

        impl $name {
            /// Every side gets the same random variant for an order.
            fn new(key: u64, order: Order) -> Self {
                let variants = [$(Self::$variant),+];
                variants[random(order.order_id) as usize % variants.len()](key, order)
            }

            fn handle(self) {
                let ($(Self::$variant(_, order))|+) = self;
                order.handle();
            }
        }
    };
}

events!(#[outbox::message(topic = "bench.ordered", ordered)] Ordered: A B C D E);
events!(#[outbox::event(prefix = "bench.event", ordered)] Event: A B C D E);
events!(#[outbox::event(prefix = "bench.many")] Many:
    A0 A1 A2 A3 A4 A5 A6 A7 B0 B1 B2 B3 B4 B5 B6 B7 C0 C1 C2 C3 C4 C5 C6 C7 D0 D1 D2 D3 D4 D5 D6 D7);

macro_rules! handlers {
    ($(#[$attribute:meta] $name:ident($message:ty);)+) => {$(
        #[$attribute]
        async fn $name(message: $message) {
            message.handle();
        }
    )+};
}

handlers! {
    #[outbox::handler] many(Many);
    #[outbox::handler] ordered(Ordered);
    #[outbox::handler] event(Event);
    #[outbox::handler(subscriber = "mail")] mail_ordered(Ordered);
    #[outbox::handler(subscriber = "search")] index_ordered(Ordered);
    #[outbox::handler(subscriber = "mail")] mail_event(Event);
    #[outbox::handler(subscriber = "search")] index_event(Event);
}

static PLAIN: Router = router![plain];
static MANY: Router = router![many];
static ORDERED: Router = router![ordered];
static ENUM: Router = router![event];
static SUBSCRIBED_ORDERED: Router = router![mail_ordered, index_ordered];
static SUBSCRIBED_ENUM: Router = router![mail_event, index_event];

impl Order {
    pub(crate) fn new(order_id: u64, payload: Payload) -> Self {
        let note = match payload {
            Payload::Small => "leave it with the neighbours at no. 12".to_owned(),
            Payload::Wide => (0..700)
                .map(|part| format!("{:016x}", random(order_id << 10 | part)))
                .collect(),
        };
        Self {
            order_id,
            item: "teapot".to_owned(),
            quantity: 3,
            note,
        }
    }

    /// The handler of every side.
    pub(crate) fn handle(self) {
        if PRINTS.load(Ordering::Relaxed) {
            println!("{}", self.order_id);
        }
        black_box(self);
    }
}

impl Topics {
    pub(crate) fn router(self) -> &'static Router {
        match self {
            Self::Plain => &PLAIN,
            Self::Many => &MANY,
            Self::Ordered => &ORDERED,
            Self::Enum => &ENUM,
            Self::SubscribedOrdered => &SUBSCRIBED_ORDERED,
            Self::SubscribedEnum => &SUBSCRIBED_ENUM,
        }
    }

    pub(crate) fn message(self, order: Order, keys: u64) -> Box<dyn Publish> {
        let key = order.order_id % keys;
        match self {
            Self::Plain => Box::new(Plain(order)),
            Self::Many => Box::new(Many::new(key, order)),
            Self::Ordered | Self::SubscribedOrdered => Box::new(Ordered::new(key, order)),
            Self::Enum | Self::SubscribedEnum => Box::new(Event::new(key, order)),
        }
    }
}

/// A number that looks random and depends only on the seed: the output function of SplitMix64.
pub(crate) fn random(seed: u64) -> u64 {
    let bits = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

//! Three services. `orders` publishes a message, and `billing` and `mailer` receive it from a broker with narrower types.

use outbox::{
    Message, Router,
    schema::{JsonSchema, Service},
    sink::{Outgoing, Sink},
    source::{Options, Reader, Record, Source, SourceError, Start},
};
use serde::{Deserialize, Serialize};

use crate::{File, file, rewrite};

/// A build's service file, and the way in which it really decodes a payload.
pub(crate) struct Build {
    pub(crate) file: File,
    pub(crate) rewrite: fn(&str) -> Option<String>,
}

impl Build {
    pub(crate) fn publishing<M: Message>() -> Self {
        Self {
            file: file(&Service::new("orders").publishes::<M>()),
            rewrite: rewrite::<M>,
        }
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) enum Payment {
    Card,
    Cash,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Line {
    sku: String,
    quantity: u32,
    /// The text on the gift card.
    gift: Option<String>,
}

pub(crate) fn orders() -> Build {
    /// A customer has placed an order.
    #[outbox::message(topic = "orders.placed")]
    struct OrderPlaced {
        order: i64,
        cents: u32,
        payment: Payment,
        lines: Vec<Line>,
        email: String,
        note: Option<String>,
        channel: String,
    }
    Build::publishing::<OrderPlaced>()
}

pub(crate) fn billing() -> Build {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Position {
        quantity: u32,
    }
    #[outbox::message(topic = "orders.placed")]
    struct Order {
        order: i64,
        cents: u32,
        payment: Payment,
        lines: Vec<Position>,
    }
    #[outbox::handler]
    async fn bill(_: Order) {}
    static ROUTER: Router<Broker> = outbox::router![bill; receives Order from Broker];
    Build {
        file: file(&Service::new("billing").router(&ROUTER)),
        rewrite: rewrite::<Order>,
    }
}

pub(crate) fn mailer() -> Build {
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Item {
        gift: Option<String>,
    }
    #[outbox::message(topic = "orders.placed")]
    struct Order {
        order: i64,
        lines: Vec<Item>,
        email: String,
        note: Option<String>,
    }
    #[outbox::handler]
    async fn confirm(_: Order) {}
    static ROUTER: Router<Broker> = outbox::router![confirm; receives Order from Broker];
    Build {
        file: file(&Service::new("mailer").router(&ROUTER)),
        rewrite: rewrite::<Order>,
    }
}

/// A service file needs only the types of sinks and sources.
#[derive(Clone)]
pub(crate) enum Broker {}

impl Sink for Broker {
    async fn deliver(&self, _: Vec<Outgoing>) {
        match *self {}
    }
}

impl outbox::sink::SendsBytes for Broker {}

impl Source for Broker {
    type Reader = Self;

    fn options(&self) -> Options {
        match *self {}
    }

    async fn open(&self, _: Start) -> Result<Self, SourceError> {
        match *self {}
    }
}

impl Reader for Broker {
    async fn read(&mut self, _: usize) -> Result<Vec<Record>, SourceError> {
        match *self {}
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        match *self {}
    }
}

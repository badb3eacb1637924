// A received message has a handler or a forward, and comes from a source in the state.

use outbox::{Router, router, sink::{Outgoing, Sink}};
use outbox::source::{Options, Reader, Record, Source, SourceError, Start};

#[outbox::message(topic = "orders.placed")]
struct Placed;

#[outbox::message(topic = "orders.placed", version = 2, from = none)]
struct PlacedV2;

#[outbox::handler]
async fn bill(_: Placed) {}

#[outbox::handler]
async fn bill_v2(_: PlacedV2) {}

#[derive(Clone)]
struct Queue;

impl Source for Queue {
    type Reader = Self;

    const BROKER: &'static str = "Kafka";

    fn options(&self) -> Options {
        "queue".into()
    }

    async fn open(&self, _: Start) -> Result<Self, SourceError> {
        Ok(Self)
    }
}

impl Reader for Queue {
    async fn read(&mut self, _: usize) -> Result<Vec<Record>, SourceError> {
        Ok(Vec::new())
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        Ok(())
    }
}

impl Sink for Queue {
    const BROKER: &'static str = "Kafka";

    async fn deliver(&self, _: Vec<Outgoing>) {}
}

fn encode(_: &Placed) -> Result<Vec<u8>, String> {
    Ok(Vec::new())
}

static NO_HANDLER: Router<Queue> = router![; receives Placed from Queue];
static NOT_IN_THE_STATE: Router<u8> = router![bill; receives Placed from Queue];
static NO_SOURCE: Router<u8> = router![bill; receives Placed from u8];
static OLD_VERSION: Router<Queue> = router![bill_v2; receives Placed from Queue];
static ONLY_JSON: Router<Queue> = router![Placed => Queue(encode = encode)];

static NO_FROM: Router<Queue> = router![bill; receives Placed];
static NO_SEMICOLON: Router<Queue> = router![bill, receives Placed from Queue];
static TWICE: Router<Queue> = router![bill; receives Placed from Queue(decod = f), Placed from Queue];
static NO_TYPE: Router<Queue> = router!["raw" => Queue(encode = encode), Placed => Queue(content_type = "a/b")];

fn main() {}

// `cargo check` finds a message that is sent back, wherever the router is built.

use outbox::{Router, router, sink::{Outgoing, Sink}};
use outbox::source::{Options, Reader, Record, Source, SourceError, Start};

#[outbox::message(topic = "orders.placed")]
struct Placed;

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

static FORWARDS: Router<Queue> = router![Placed => Queue];
static SENT_BACK: Router<Queue> = router![..FORWARDS; receives Placed from Queue];

fn sent_back() -> Router<Queue> {
    router![Placed => Queue; receives Placed from Queue]
}

// This one depends on its instance, so only a build can check it.
fn generic<K: Sink + Source + Clone>() -> Router<K> {
    router![Placed => K; receives Placed from K]
}

fn main() {}

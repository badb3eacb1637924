// A type that only publishes may reject what other publishers send.

use outbox::source::{Options, Reader, Record, Source, SourceError, Start};

#[outbox::message(topic = "orders.placed", schema = "ui/contracts/orders.placed.v1.json", role = publisher)]
struct Placed {
    customer: String,
    lines: Vec<String>,
    quantity: u32,
}

#[outbox::handler]
async fn bill(_: Placed) {}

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

static ROUTER: outbox::Router<Queue> = outbox::router![bill; receives Placed from Queue];

fn main() {}

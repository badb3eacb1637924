// A forward gets its subscriber's name in the router, not in an attribute.

use outbox::sink::{Outgoing, Sink};

#[outbox::message(topic = "orders.placed", subscribers)]
struct OrderPlaced;

#[derive(Clone)]
struct Broker;

impl Sink for Broker {
    async fn deliver(&self, messages: Vec<Outgoing>) {
        messages.into_iter().for_each(Outgoing::ack);
    }
}

static ROUTER: outbox::Router<Broker> = outbox::router![OrderPlaced => Broker];

fn main() {}

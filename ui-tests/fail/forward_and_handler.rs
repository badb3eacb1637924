// A topic is handled or forwarded.

use outbox::sink::{Outgoing, Sink};

#[outbox::message(topic = "payments.settled")]
struct PaymentSettled;

#[outbox::message(topic = "orders.placed")]
struct OrderPlaced;

#[derive(Clone)]
struct Broker;

impl Sink for Broker {
    async fn deliver(&self, messages: Vec<Outgoing>) {
        messages.into_iter().for_each(Outgoing::ack);
    }
}

#[derive(outbox::Event)]
enum Event {
    Settled(PaymentSettled),
}

static EVENT: outbox::Router<Broker> = outbox::router![Event => Broker, "payments.settled" => Broker];

#[outbox::handler]
async fn book(_: PaymentSettled) {}

static ROUTER: outbox::Router<Broker> =
    outbox::router![book, PaymentSettled => Broker; requires PaymentSettled, OrderPlaced];

fn main() {}

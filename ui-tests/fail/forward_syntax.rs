// What is written around a forward.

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

static ARGUMENTS: outbox::Router<Broker> =
    outbox::router![PaymentSettled => Broker(timeout = 30, concurency = 2), OrderPlaced => Broker(rate = "fast")];

static REQUIRED: outbox::Router<Broker> =
    outbox::router![PaymentSettled => Broker; requires PaymentSettled => Broker];

static TWICE: outbox::Router<Broker> =
    outbox::router![PaymentSettled => Broker, PaymentSettled => Broker];

static NOWHERE: outbox::Router<Broker> = outbox::router![PaymentSettled =>];

static TOPICS: outbox::Router<Broker> =
    outbox::router!["legacy.a" => Broker, "Legacy B" => Broker, "legacy.a" => Broker];

static HANDLED: outbox::Router<Broker> = outbox::router!["legacy.invoice-made"];

fn main() {}

// What stands before `=>` is a message, and what stands after it a sink that the state has.

use outbox::sink::{Outgoing, Sink};

#[outbox::message(topic = "payments.settled")]
struct PaymentSettled;

struct NoMessage;

#[derive(Clone)]
struct Broker;

impl Sink for Broker {
    async fn deliver(&self, messages: Vec<Outgoing>) {
        messages.into_iter().for_each(Outgoing::ack);
    }
}

#[derive(Clone, outbox::FromRef)]
struct App {
    broker: Broker,
    number: u8,
}

static NO_MESSAGE: outbox::Router<App> = outbox::router![NoMessage => Broker];

static NO_SINK: outbox::Router<App> = outbox::router![PaymentSettled => u8];

#[derive(Clone)]
struct Other;

static NOT_IN_THE_STATE: outbox::Router<Other> = outbox::router![PaymentSettled => Broker];

fn main() {}

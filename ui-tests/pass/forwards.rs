// Messages that leave the process, by sinks in the state.

#![deny(warnings, missing_docs, unused_qualifications)]
#![forbid(unsafe_code)]

//! Documented.

use outbox::{HandlerError, Relay, sink::{Outgoing, Sink}};
use sqlx::SqlitePool;

mod billing {
    #[outbox::message(topic = "payments.settled")]
    pub(crate) struct PaymentSettled {
        pub(crate) cents: i64,
    }

    pub(crate) static ROUTES: outbox::Router<super::App> =
        outbox::router![PaymentSettled => super::Broker(timeout = "10s", concurrency = 2); requires PaymentSettled];
}

#[outbox::message(topic = "orders.placed")]
struct OrderPlaced;

#[outbox::message(topic = "orders.cancelled")]
struct OrderCancelled;

#[outbox::message(topic = "accounts.opened")]
struct AccountOpened;

#[outbox::message(topic = "accounts.closed")]
struct AccountClosed;

#[derive(outbox::Event)]
enum AccountEvent {
    Opened(Box<AccountOpened>),
    Closed { message: AccountClosed },
}

#[outbox::handler]
async fn cancel(_: OrderCancelled) {}

#[derive(Clone)]
struct Broker {
    refuses: bool,
}

impl Sink for Broker {
    fn batch(&self) -> usize {
        10
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        if self.refuses {
            return Err(HandlerError::dead_letter(format!("no queue for {topic}")));
        }
        Ok(())
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        for message in messages {
            println!("{} {}", message.id(), message.payload());
            message.ack();
        }
    }
}

#[derive(Clone, outbox::FromRef)]
struct App {
    broker: Broker,
}

static ROUTER: outbox::Router<App> = outbox::router![
    cancel,
    OrderPlaced => Broker,
    AccountEvent => Broker(concurrency = 1),
    "legacy.invoice-made" => Broker,
    #[cfg(any())]
    Gone => Nowhere,
    ..billing::ROUTES;
    requires OrderPlaced, OrderCancelled, AccountOpened, AccountClosed, billing::PaymentSettled
];

async fn relay(pool: &SqlitePool) -> Result<Relay<App>, outbox::Error> {
    let broker = Broker { refuses: false };
    Relay::builder("shop", pool, &ROUTER).state(App { broker }).build().await
}

fn main() {
    let _ = relay;
    let _ = [
        AccountEvent::Opened(Box::new(AccountOpened)),
        AccountEvent::Closed { message: AccountClosed },
    ];
    let _ = billing::PaymentSettled { cents: 1 }.cents;
}

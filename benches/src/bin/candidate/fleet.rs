//! A service with many topics, whose publishers and relays are separate processes.

use std::error::Error;

use outbox::{
    Message, Publish, Relay, Router,
    sink::{Forward, Forwards, Outgoing, Sink},
};
use outbox_benches::{
    contest::{Job, Work},
    paced,
    topics::{ORDERED, SUBSCRIBED, Topics},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sqlx::{Executor as _, postgres::PgPoolOptions};

use crate::{orders, outbox::Settings};

/// The fields that all topics share, so that serde's code for them is compiled once.
#[derive(Clone, Serialize, Deserialize)]
struct Line {
    item: String,
    quantity: i32,
    note: String,
}

struct Topic {
    name: &'static str,
    message: fn(i64, Line) -> Box<dyn Publish>,
}

macro_rules! topic {
    ($type:ident, $group:ident, $name:literal, [$($kind:ident)?] $(#[$key:meta])?) => {
        #[outbox::message(topic = concat!("fleet.", stringify!($group), ".", $name) $(, $kind)?)]
        pub(super) struct $type {
            $(#[$key])?
            pub(super) order_id: i64,
            line: Line,
        }

        impl $type {
            const ENTRY: Topic = Topic {
                name: <Self as Message>::TOPIC,
                message: |order_id, line| Box::new(Self { order_id, line }),
            };
        }
    };
}

macro_rules! groups {
    ($($group:ident)*) => {
        $(mod $group {
            use super::{Line, Message, Topic};

            topic!(Placed, $group, "placed", []);
            topic!(Paid, $group, "paid", []);
            topic!(Changed, $group, "changed", [ordered] #[outbox(key)]);
            topic!(Shipped, $group, "shipped", [subscribers]);

            pub(super) const TOPICS: [Topic; 4] = [Placed::ENTRY, Paid::ENTRY, Changed::ENTRY, Shipped::ENTRY];
        })*

        static GROUPS: &[[Topic; 4]] = &[$($group::TOPICS),*];
    };
}

/// Builds a router that has the same handlers for each of the groups.
macro_rules! routes {
    ($($group:ident)*: $handlers:tt) => {{
        $(mod $group {
            routes!(@ $group $handlers);
        })*
        outbox::router![$(..$group::ROUTER),*]
    }};
    (@ $group:ident [$($handler:ident($type:ident $(, $subscriber:literal)?)),*]) => {
        $(#[outbox::handler($(subscriber = $subscriber)?)]
        async fn $handler(order: super::$group::$type) {
            super::paced::handled(order.order_id);
        })*

        pub(super) static ROUTER: super::Router = outbox::router![$($handler),*];
    };
}

groups! {
    g0 g1 g2 g3 g4 g5 g6 g7 g8 g9 g10 g11 g12 g13 g14 g15
}

static ONE: Router = routes!(g0: [placed(Placed)]);
static PLAIN: Router =
    routes!(g0 g1 g2 g3 g4 g5 g6 g7 g8 g9 g10 g11 g12 g13 g14 g15: [placed(Placed), paid(Paid)]);
static MIXED: Router = routes!(g0 g1 g2 g3 g4 g5 g6 g7: [
    placed(Placed), paid(Paid), changed(Changed), mail(Shipped, "mailer"), index(Shipped, "search")
]);

static ONE_ORDERED: Router = routes!(g0: [changed(Changed)]);

macro_rules! events {
    ($($variant:ident)+) => {
        #[outbox::event(prefix = "fleet.event", ordered)]
        enum Event { $($variant(#[outbox(key)] i64, Line)),+ }

        #[outbox::handler]
        async fn on_event(event: Event) {
            let ($(Event::$variant(order_id, _))|+) = event;
            paced::handled(order_id);
        }

        static VARIANTS: &[fn(i64, Line) -> Event] = &[$(Event::$variant),+];
        static ENUM: Router = outbox::router![on_event];
    };
}

events!(A0 A1 A2 A3 A4 A5 A6 A7 B0 B1 B2 B3 B4 B5 B6 B7 C0 C1 C2 C3 C4 C5 C6 C7 D0 D1 D2 D3 D4 D5 D6 D7);

/// Takes the place of the 400 handlers of 320 topics, which would be slow to compile.
#[derive(Clone)]
struct Timed;

impl Sink for Timed {
    async fn deliver(&self, messages: Vec<Outgoing>) {
        for message in messages {
            match orders::handle(message.payload()) {
                Ok(()) => message.ack(),
                Err(error) => message.invalid(error),
            }
        }
    }
}

pub(crate) async fn run(job: &Job, topics: Topics) -> Result<Value, Box<dyn Error>> {
    match job.work {
        Work::Setup => crate::outbox::run(job, Settings::DEFAULT).await,
        Work::Send => {
            orders::paced(&job.url, false, async move |tx, order| {
                let line = Line {
                    item: orders::ITEM.to_owned(),
                    quantity: orders::QUANTITY,
                    note: orders::NOTE.to_owned(),
                };
                let (group, position) = topics.pick(order);
                let message = match topics {
                    Topics::Enum => Box::new(VARIANTS[group](order, line)),
                    _ => (GROUPS[group][position].message)(order, line),
                };
                message.publication().publish(tx).await?;
                Ok(())
            })
            .await
        }
        Work::Replica => replica(&job.url, topics).await,
        ref work => Err(format!("a fleet is not measured for {work:?}").into()),
    }
}

async fn replica(url: &str, topics: Topics) -> Result<Value, Box<dyn Error>> {
    // The name tells the pool's connections from the relay's own, on which this hook does not run.
    let pool = PgPoolOptions::new().after_connect(|connection, _| {
        let naming = connection.execute("SET application_name = 'pool'");
        Box::pin(async { naming.await.map(drop) })
    });
    let pool = pool.connect_lazy(url)?;
    let handling = |router| Relay::builder("bench", &pool, router).listener(url).build();
    let relay = match topics {
        Topics::One => handling(&ONE).await?.spawn(),
        Topics::Plain => handling(&PLAIN).await?.spawn(),
        Topics::Ordered => handling(&ONE_ORDERED).await?.spawn(),
        Topics::Enum => handling(&ENUM).await?.spawn(),
        Topics::Mixed => handling(&MIXED).await?.spawn(),
        Topics::Mixed320 => {
            let relay = Relay::forwarding("bench", &pool, forwards()?).listener(url);
            relay.build().await?.spawn()
        }
    };
    paced::replica().await?;
    relay.shutdown().await?;
    Ok(json!({}))
}

fn forwards() -> Result<Forwards<Timed>, outbox::Error> {
    let published = GROUPS.as_flattened();
    (0..320).try_fold(Forwards::new(), |forwards, n: usize| {
        let silent = format!("fleet.silent.{n}");
        let topic = published.get(n).map_or(&*silent, |topic| topic.name);
        let plain = Forward::topic(topic, [1]);
        match n % 4 {
            ORDERED => forwards.ordered(topic, 1..=1, Timed),
            SUBSCRIBED => forwards
                .forward(plain.clone().subscriber("mailer"), Timed)?
                .forward(plain.subscriber("search"), Timed),
            _ => forwards.forward(plain, Timed),
        }
    })
}

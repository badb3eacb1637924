//! One interface to the sides that run in this program: their tables, their publish, and their relay or loop.

use std::{process, sync::atomic::Ordering, time::Duration};

use outbox::{Outbox, Relay, relay::RelayHandle};
use tokio::{task::JoinHandle, time::sleep};

use crate::{
    Result,
    by_hand::{self, Loop, bare, leased},
    cases::{Case, Side},
    database::{Kind, Pool, Session, Tx, each},
    messages::Order,
};

/// How a worker learns of new messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wake {
    /// On Postgres by a listener, and on the other databases by the commits of its own process.
    Commit,
    Poll,
}

/// A worker that is connected, but does not deliver yet.
pub(crate) enum Worker {
    Relay(Box<Relay>),
    Loop(Loop),
}

pub(crate) enum Running {
    Relay(RelayHandle),
    Loop(JoinHandle<()>),
}

pub(crate) async fn create_tables(side: Side, url: &str) -> Result {
    match side {
        Side::Library(_) => each!(Pool::connect(url).await?, pool => {
            outbox::migrate(&pool).await?;
            pool.close().await;
        }),
        Side::Leased => leased::create(&mut Session::connect(url).await?).await?,
        Side::Bare => bare::create(&mut Session::connect(url).await?).await?,
        Side::Peer(_) | Side::Business => {}
    }
    Ok(())
}

/// Serializes and inserts a message for each order.
pub(crate) async fn publish(
    case: &Case,
    side: Side,
    tx: &mut Tx<'_>,
    orders: Vec<Order>,
) -> Result {
    let notifies = case.wake() == Wake::Commit;
    let payloads = || {
        orders
            .iter()
            .map(serde_json::to_string)
            .collect::<serde_json::Result<_>>()
    };
    match side {
        Side::Library(topics) => {
            let messages = Vec::from_iter(
                orders
                    .into_iter()
                    .map(|order| topics.message(order, case.keys)),
            );
            let outbox = Outbox::default();
            if let [message] = &messages[..] {
                each!(tx, tx => outbox.publish(message, tx).await?);
            } else {
                each!(tx, tx => outbox.publish_all(&messages, tx).await?);
            }
        }
        Side::Leased => leased::insert(tx, payloads()?, notifies).await?,
        Side::Bare => bare::insert(tx, payloads()?, notifies).await?,
        Side::Peer(_) | Side::Business => {}
    }
    Ok(())
}

/// Commits a backlog, in transactions of 1,000 messages.
pub(crate) async fn fill(case: &Case, side: Side, session: &mut Session, messages: u64) -> Result {
    for first in (0..messages).step_by(1_000) {
        let orders =
            (first..messages.min(first + 1_000)).map(|number| Order::new(number, case.payload));
        let mut tx = session.begin().await?;
        publish(case, side, &mut tx, orders.collect()).await?;
        tx.commit().await?;
    }
    Ok(())
}

impl Worker {
    pub(crate) async fn connect(side: Side, url: &str, wake: Wake) -> Result<Self> {
        let Side::Library(topics) = side else {
            return Ok(Self::Loop(Loop::connect(side, url, wake).await?));
        };
        let mut relay = each!(Pool::connect(url).await?, pool => Relay::builder("bench", &pool, topics.router()));
        if wake == Wake::Commit && Kind::of(url) == Kind::Postgres {
            relay = relay.listener(url);
        }
        Ok(Self::Relay(Box::new(relay.build().await?)))
    }

    pub(crate) fn spawn(self) -> Running {
        match self {
            Self::Relay(relay) => Running::Relay(relay.spawn()),
            Self::Loop(by_hand) => {
                by_hand::DELIVERED.store(0, Ordering::Relaxed);
                Running::Loop(tokio::spawn(async move {
                    let Err(error) = by_hand.run().await;
                    eprintln!("the hand-written loop failed: {error}");
                    process::exit(1);
                }))
            }
        }
    }
}

impl Running {
    /// Waits until the database has recorded this many deliveries.
    pub(crate) async fn wait_for(&self, deliveries: u64) {
        let delivered = || match self {
            Self::Relay(relay) => relay.counts().delivered,
            Self::Loop(_) => by_hand::DELIVERED.load(Ordering::Relaxed),
        };
        while delivered() < deliveries {
            sleep(Duration::from_millis(1)).await;
        }
    }

    pub(crate) async fn stop(self) -> Result {
        match self {
            Self::Relay(relay) => _ = relay.shutdown().await?,
            Self::Loop(task) => task.abort(),
        }
        Ok(())
    }
}

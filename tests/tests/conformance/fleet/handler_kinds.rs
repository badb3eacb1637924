//! Two broken replicas of three, with a batch handler, a sink and a handler that postpones. All settings are the defaults.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use outbox::{
    HandlerError, Relay, Router, State,
    handle::Batch,
    sink::{Outgoing, Sink},
};
use outbox_tests::{
    Db, each, on_every_database,
    wait::{LONG, millis, within},
};

use super::cost::stop;
use crate::support::all_delivered;

on_every_database! {
    direct: [broken_replicas_step_back_from_batches_sinks_and_postponing_handlers],
}

#[outbox::message(topic = "lab.batched")]
struct Batched(i64);

#[outbox::message(topic = "lab.forwarded")]
struct Forwarded(i64);

#[outbox::message(topic = "lab.postponed")]
struct Postponed(i64);

#[derive(Clone, Default)]
struct Replica {
    is_broken: bool,
    postponed: Arc<Mutex<BTreeSet<i64>>>,
}

impl Replica {
    fn work(&self) -> Result<(), HandlerError> {
        if self.is_broken {
            Err(HandlerError::retry("wrong password"))
        } else {
            Ok(())
        }
    }
}

#[outbox::handler(batch = 8)]
async fn in_batches(_: Batch<Batched>, State(replica): State<Replica>) -> Result<(), HandlerError> {
    replica.work()
}

#[outbox::handler]
async fn postpone_once(
    message: Postponed,
    State(replica): State<Replica>,
) -> Result<(), HandlerError> {
    if replica
        .postponed
        .lock()
        .expect("no panic")
        .insert(message.0)
    {
        return Err(HandlerError::postpone(millis(100), "not yet"));
    }
    replica.work()
}

impl Sink for Replica {
    async fn deliver(&self, messages: Vec<Outgoing>) {
        for message in messages {
            match self.work() {
                Ok(()) => message.ack(),
                Err(error) => message.fail(error),
            }
        }
    }
}

static ROUTER: Router<Replica> = outbox::router![in_batches, postpone_once, Forwarded => Replica];

async fn broken_replicas_step_back_from_batches_sinks_and_postponing_handlers(db: Db) {
    let (template, mut relays) = (Replica::default(), Vec::new());
    for is_broken in [false, true, true] {
        let replica = Replica {
            is_broken,
            ..template.clone()
        };
        let builder = each!(db, pool => Relay::builder("lab", pool, &ROUTER));
        let relay = builder.state(replica).listener(db.url()).build().await;
        relays.push(relay.expect("builds").spawn());
    }
    let topics_left = |relay: usize| {
        format!("{:?}", relays[relay].health())
            .matches("has stepped back")
            .count()
    };
    let mut published = 0;
    within(3 * LONG, async {
        while [topics_left(1), topics_left(2)] != [3, 3] {
            assert_eq!(topics_left(0), 0);
            db.publish(&Batched(published)).await;
            db.publish(&Forwarded(published)).await;
            db.publish(&Postponed(published)).await;
            published += 1;
            tokio::time::sleep(millis(50)).await;
        }
    })
    .await;
    all_delivered(&db).await;
    let counts = relays.remove(0).shutdown().await.expect("stops");
    assert_eq!(counts.delivered, 3 * published as u64);
    stop(relays).await;
}

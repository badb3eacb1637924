//! Messages that a handler publishes name their cause, and share a correlation id.

use outbox::testing::Kit;
use outbox_tests::{
    Call, Db, Recorder,
    broker::{Broker, FORWARDS},
    each, on_every_database,
    recorder::{TASKS, Task},
    relay,
};

use crate::support::drained;

on_every_database! {
    all: [
        a_chain_shares_the_correlation_id_of_its_first_message,
        a_sink_and_the_history_show_cause_and_correlation,
    ],
}

/// Each task up to number `last` publishes the next one in its delivery's transaction, and passes on its own headers.
fn chain(db: &Db, last: i64) -> Recorder {
    let db = db.clone();
    Recorder::new(
        move |Call {
                  name,
                  number,
                  delivery,
                  ..
              }| {
            let db = db.clone();
            async move {
                let mut tx = db.begin().await;
                delivery.settle_in(&mut tx).await?;
                let next = Task {
                    name,
                    number: number + 1,
                };
                let mut next = next.publication().to(&db.outbox());
                for (name, value) in delivery.headers() {
                    next = next.header(name, value);
                }
                if number < last {
                    next.publish(&mut tx).await?;
                }
                tx.commit().await;
                Ok(())
            }
        },
    )
}

fn first(name: &str) -> Task {
    let name = name.to_owned();
    Task { name, number: 1 }
}

async fn a_chain_shares_the_correlation_id_of_its_first_message(db: Db) {
    let unnamed = db.publish(&first("unnamed")).await.id.to_string();
    db.publish(
        &first("named")
            .publication()
            .header("outbox-correlation-id", "request-7"),
    )
    .await;
    let recorder = chain(&db, 3);
    let kit = Kit::new(relay!(db, TASKS, recorder));
    assert_eq!(kit.settle().await.expect("settles").delivered, 6);
    for (name, correlation_id) in [("unnamed", &*unnamed), ("named", "request-7")] {
        let mut cause = None;
        for call in recorder.calls().iter().filter(|call| call.name == name) {
            assert_eq!(
                call.delivery.causation_id(),
                cause,
                "{name} {}",
                call.number
            );
            assert_eq!(call.delivery.correlation_id(), correlation_id);
            cause = Some(call.delivery.message_id());
        }
    }
}

async fn a_sink_and_the_history_show_cause_and_correlation(db: Db) {
    let cause = db.publish(&first("a")).await.id;
    let recorder = Recorder::succeeding();
    drained(&relay!(db, TASKS, recorder)).await;
    let delivery = &recorder.calls()[0].delivery;
    let id = db
        .publish(&first("b").publication().caused_by(delivery))
        .await
        .id;

    let story = each!(db, pool => db.outbox().story(pool, id).await);
    let story = story.expect("reads").expect("it is there");
    assert_eq!(
        (story.causation_id, story.correlation_id),
        (Some(cause), Some(cause.to_string()))
    );
    let broker = Broker::willing(1);
    drained(&relay!(db, FORWARDS, broker.state())).await;
    for name in ["outbox-causation-id", "outbox-correlation-id"] {
        assert_eq!(broker.sent()[0].headers[name], cause.to_string());
    }
}

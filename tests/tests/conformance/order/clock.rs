//! The database's clock steps back. A test cannot set that clock, so it moves all stored times forward instead.

use std::time::Duration;

use outbox::{Delivery, HandlerError, Router, State};
use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{MIXED, OrderedTask},
    relay,
    wait::secs,
};

use crate::support::drained;

on_every_database! {
    postgres: [no_publisher_overtakes_after_a_step, a_clock_that_was_far_ahead_delays_nothing],
    sqlite: [no_publisher_overtakes_after_a_step, a_clock_that_was_far_ahead_delays_nothing],
}

#[outbox::handler(subscriber = "ledger")]
async fn book(
    task: OrderedTask,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

static SUBSCRIBED: Router<Recorder> = outbox::router![book];

fn entry(number: i64) -> OrderedTask {
    OrderedTask {
        name: "account".to_owned(),
        number,
    }
}

async fn step_back(db: &Db, by: Duration) {
    let millis = by.as_millis();
    let step = match db {
        Db::Postgres(_) => format!(
            "UPDATE outbox SET available_at = available_at + interval '{millis} ms'; \
             SELECT setval('outbox_clock', last_value + {millis}000) FROM outbox_clock"
        ),
        _ => format!(
            "UPDATE outbox SET available_at = available_at + {millis}; UPDATE outbox_clock SET at = at + {millis}"
        ),
    };
    db.execute(&step).await;
}

async fn no_publisher_overtakes_after_a_step(db: Db) {
    for router in [MIXED, SUBSCRIBED] {
        let recorder = Recorder::succeeding();
        let relay = relay!(db, router, recorder);
        db.publish_all(&[entry(1), entry(2)]).await;
        step_back(&db, secs(2)).await;
        db.publish(&entry(3)).await;
        db.publish_all(&Vec::from_iter((4..=20).map(entry))).await;
        db.publish(&entry(21).publication().id(uuid::Uuid::new_v4()))
            .await;
        db.publish_all(&[
            entry(22).publication().header("a", "b"),
            entry(23).publication(),
        ])
        .await;
        db.publish_all(&[
            entry(24).publication().dedup_key("key", Duration::ZERO),
            entry(25).publication(),
        ])
        .await;
        db.execute(r#"INSERT INTO outbox (topic, key, payload) VALUES ('lab.ordered-task', 'account', '{"name": "account", "number": 26}')"#).await;
        db.publish(&entry(27)).await;

        let relay = relay.spawn();
        let calls = recorder.started(27).await;
        assert_eq!(
            Vec::from_iter(calls.iter().map(|call| call.number)),
            Vec::from_iter(1..=27)
        );
        assert!(calls.is_sorted_by_key(|call| call.delivery.position().map(str::to_owned)));
        relay.shutdown().await.expect("stops");
        // Otherwise the next relay would make copies for the unnamed handler too.
        db.execute("DELETE FROM outbox; DELETE FROM outbox_topics")
            .await;
    }
}

async fn a_clock_that_was_far_ahead_delays_nothing(db: Db) {
    let relay = relay!(db, MIXED, Recorder::succeeding());
    for number in 1..=2 {
        db.publish(&entry(number)).await;
        assert_eq!(drained(&relay).await.delivered, 1);
        step_back(&db, secs(3_600)).await;
    }
}

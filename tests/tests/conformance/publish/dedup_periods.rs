//! The period of a dedup key, and handlers that publish under the key of their own message.

use std::time::Duration;

use outbox::{Delivery, HandlerError, Router, State, testing::Kit};
use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::secs,
};
use uuid::Uuid;

use crate::support::{drained, insert};

on_every_database! {
    all: [
        a_request_that_is_repeated_after_the_delivery_is_a_duplicate,
        a_period_of_zero_ends_with_the_delivery_although_the_row_is_kept,
        a_key_from_plain_sql_is_taken_as_long_as_its_row_is_kept,
        a_chain_of_reminders_continues_whether_or_not_rows_are_kept,
        a_publish_that_duplicates_the_handled_message_fails,
        a_publish_that_duplicates_a_message_of_the_handled_batch_fails,
    ],
    sqlite: [blocking_code_is_part_of_its_handler, a_handler_may_duplicate_other_messages_and_its_own_id, an_invalid_period_is_rejected],
}

const DAY: Duration = secs(86_400);

async fn is_new(db: &Db, period: Duration) -> bool {
    let task = Task::named("task");
    let keyed = task.publication().dedup_key("key", period);
    !db.publish(&keyed).await.is_duplicate()
}

async fn a_request_that_is_repeated_after_the_delivery_is_a_duplicate(db: Db) {
    let relay = relay!(db, TASKS, Recorder::succeeding());
    for deliveries in [1, 0] {
        assert_eq!(is_new(&db, DAY).await, deliveries == 1);
        assert_eq!(drained(&relay).await.delivered, deliveries);
    }
}

async fn a_period_of_zero_ends_with_the_delivery_although_the_row_is_kept(db: Db) {
    for keeps in [false, true, true] {
        assert!(is_new(&db, Duration::ZERO).await);
        assert!(!is_new(&db, Duration::ZERO).await);
        let relay = relay!(db, TASKS, Recorder::succeeding(); keep_delivered(keeps));
        assert_eq!(drained(&relay).await.delivered, 1);
    }
    assert_eq!(db.count("state = 'delivered'").await, 2);
}

async fn a_key_from_plain_sql_is_taken_as_long_as_its_row_is_kept(db: Db) {
    insert(&db, "plain", &[("dedup_key", "'key'")]).await;
    drained(&relay!(db, TASKS, Recorder::succeeding(); keep_delivered(true))).await;
    assert!(!is_new(&db, Duration::ZERO).await);
}

/// How a handler publishes the next of three reminders.
#[derive(Debug, Clone, Copy)]
struct Chain {
    /// `None` calls `replace`.
    period: Option<Duration>,
    settles: bool,
}

impl Chain {
    async fn publish(self, db: &Db, after: Option<(i64, &Delivery)>) -> Result<(), HandlerError> {
        let mut tx = db.begin().await;
        if let Some((_, delivery)) = after.filter(|_| self.settles) {
            delivery.settle_in(&mut tx).await?;
        }
        let next = Task {
            number: after.map_or(1, |(number, _)| number + 1),
            ..Task::named("reminder")
        };
        let publication = next.publication().to(&db.outbox());
        let published = match self.period {
            _ if next.number > 3 => Ok(()),
            None => publication.replace("key", &mut tx).await.map(drop),
            Some(period) => {
                let keyed = publication.dedup_key("key", period);
                keyed.publish(&mut tx).await.map(drop)
            }
        };
        match published {
            Ok(()) => Ok(tx.try_commit().await?),
            Err(error) => {
                tx.rollback().await;
                assert!(error.is_config(), "{error}");
                Err(HandlerError::dead_letter(error))
            }
        }
    }

    /// Runs the chain in an empty outbox, and returns the numbers of the reminders that were handled.
    async fn run(self, db: &Db, router: Router<Recorder>, keeps: bool) -> Vec<i64> {
        db.execute("DELETE FROM outbox").await;
        let for_handler = db.clone();
        let recorder = Recorder::new(move |call| {
            let db = for_handler.clone();
            async move { self.publish(&db, Some((call.number, &call.delivery))).await }
        });
        // After a run with an unnamed handler, a run with a subscriber leaves copies for that handler.
        let kit = Kit::new(relay!(db, router, recorder; keep_delivered(keeps))).allow_unrouted();
        self.publish(db, None).await.expect("publishes");
        kit.settle().await.expect("settles");
        Vec::from_iter(recorder.calls().iter().map(|call| call.number))
    }
}

#[outbox::handler(subscriber = "dunning")]
async fn remind(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

static SUBSCRIBED: Router<Recorder> = outbox::router![remind];

async fn a_chain_of_reminders_continues_whether_or_not_rows_are_kept(db: Db) {
    for router in [TASKS, SUBSCRIBED] {
        for keeps in [false, true] {
            for (period, settles) in [(Some(Duration::ZERO), true), (None, true), (None, false)] {
                let chain = Chain { period, settles };
                let reminders = chain.run(&db, router, keeps).await;
                assert_eq!(reminders, [1, 2, 3], "{chain:?}, keeps: {keeps}");
            }
        }
    }
}

async fn assert_died_of_its_own_key(db: &Db) {
    let dead = db.rows("state = 'dead'").await;
    assert_eq!(dead.len(), 1);
    let error = dead[0].last_text();
    assert!(error.contains("`.replace(key, tx)`"), "{error}");
}

async fn a_publish_that_duplicates_the_handled_message_fails(db: Db) {
    let cases = [
        (TASKS, Duration::ZERO, false),
        (TASKS, DAY, false),
        (TASKS, DAY, true),
        (SUBSCRIBED, DAY, false),
        (SUBSCRIBED, DAY, true),
    ];
    for (router, period, settles) in cases {
        let period = Some(period);
        assert_eq!(Chain { period, settles }.run(&db, router, false).await, [1]);
        assert_died_of_its_own_key(&db).await;
    }
}

#[outbox::handler(batch = 10)]
async fn remind_all(tasks: Vec<Task>, State(db): State<Db>) -> Result<(), HandlerError> {
    let mut tx = db.begin().await;
    let next = tasks[0].publication().dedup_key("key", Duration::ZERO);
    let published = db.outbox().publish(&next, &mut tx).await;
    tx.rollback().await;
    published.map(drop).map_err(HandlerError::dead_letter)
}

static BATCHES: Router<Db> = outbox::router![remind_all];

async fn a_publish_that_duplicates_a_message_of_the_handled_batch_fails(db: Db) {
    assert!(is_new(&db, Duration::ZERO).await);
    drained(&relay!(db, BATCHES, db)).await;
    assert_died_of_its_own_key(&db).await;
}

async fn blocking_code_is_part_of_its_handler(db: Db) {
    assert!(is_new(&db, DAY).await);
    let for_handler = db.clone();
    let recorder = Recorder::new(move |call| {
        let (db, runtime) = (for_handler.clone(), tokio::runtime::Handle::current());
        let chain = Chain {
            period: Some(DAY),
            settles: true,
        };
        let published = call.delivery.spawn_blocking(move |delivery| {
            runtime.block_on(chain.publish(&db, Some((1, &delivery))))
        });
        async move { published.await? }
    });
    drained(&relay!(db, TASKS, recorder)).await;
    assert_died_of_its_own_key(&db).await;
}

async fn a_handler_may_duplicate_other_messages_and_its_own_id(db: Db) {
    let task = Task::named("task");
    db.publish(&task.publication().dedup_key("key", DAY).delay(DAY))
        .await;
    db.publish(&task).await;
    let for_handler = db.clone();
    let recorder = Recorder::new(move |call| {
        let (db, task) = (for_handler.clone(), task.clone());
        async move {
            assert!(!is_new(&db, DAY).await);
            let passed_on = task.publication().id(call.delivery.message_id());
            assert!(db.publish(&passed_on).await.is_duplicate());
            Ok(())
        }
    });
    assert_eq!(drained(&relay!(db, TASKS, recorder)).await.delivered, 1);
}

async fn an_invalid_period_is_rejected(db: Db) {
    let (task, mut tx) = (Task::named("task"), db.begin().await);
    let with_id = || task.publication().id(Uuid::now_v7());
    for (publication, says) in [
        (with_id().dedup_key("key", Duration::MAX), "100 years"),
        (with_id().dedup_window(Duration::MAX), "100 years"),
        (with_id().dedup_window(Duration::ZERO), "greater than zero"),
        (task.publication().dedup_window(DAY), "needs an id"),
    ] {
        let refused = db.outbox().publish(&publication, &mut tx).await;
        let error = refused.expect_err(says);
        assert!(error.is_config(), "{error}");
        assert!(error.to_string().contains(says), "{error}");
    }
}

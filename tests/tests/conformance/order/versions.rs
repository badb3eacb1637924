//! A new version of an ordered message keeps the order or gives it up, and the rows of earlier versions are delivered.

use outbox::{Delivery, HandlerError, Router, State};
use outbox_tests::{
    Db, Recorder,
    accounts::{AccountChanged, change},
    on_every_database, relay,
    wait::millis,
};

use crate::support::{all_delivered, drained};

on_every_database! {
    all: [
        a_version_with_ordered_keeps_the_order,
        stored_rows_with_a_delay_or_without_a_key_are_delivered,
        a_version_that_gives_up_the_order_delivers_the_earlier_rows,
    ],
}

macro_rules! second_version {
    ($name:ident, $handler:ident, $router:ident, [$($argument:tt)*], [$($key:tt)*]) => {
        #[outbox::message(topic = "lab.account", version = 2, from = AccountChanged, $($argument)*)]
        struct $name {
            $($key)*
            account: String,
            step: i64,
        }

        impl From<AccountChanged> for $name {
            fn from(AccountChanged { account, number }: AccountChanged) -> Self {
                Self { account, step: number.into() }
            }
        }

        #[outbox::handler]
        async fn $handler(message: $name, State(recorder): State<Recorder>, delivery: Delivery) -> Result<(), HandlerError> {
            recorder.run(message.account, message.step, delivery).await
        }

        static $router: Router<Recorder> = outbox::router![$handler];
    };
}

second_version!(Heir, keep, HEIRS, [ordered], [#[outbox(key)]]);
second_version!(Declining, decline, DECLINES, [ordered = false], [#[outbox(key)]]);
second_version!(Keyless, lack_key, KEYLESS, [ordered = false], []);

fn heir(step: i64) -> Heir {
    let account = "ann".to_owned();
    Heir { account, step }
}

async fn a_version_with_ordered_keeps_the_order(db: Db) {
    change(&db, &["ann"], 1..=3).await;
    db.publish_all(&[heir(4), heir(5)]).await;
    change(&db, &["ann"], 6..=6).await;
    assert_eq!(db.count("lane > 0").await, 6);
    let recorder = Recorder::succeeding();
    drained(&relay!(db, HEIRS, recorder)).await;
    let steps = recorder.calls().into_iter().map(|call| call.number);
    assert_eq!(Vec::from_iter(steps), [1, 2, 3, 4, 5, 6]);
}

async fn a_version_that_gives_up_the_order_delivers_the_earlier_rows(db: Db) {
    change(&db, &["ann", "bob"], 1..=2).await;
    let account = "ann".to_owned();
    db.publish(&Declining { account, step: 3 }).await;
    assert_eq!(db.count("lane > 0").await, 4);
    let counts = drained(&relay!(db, DECLINES, Recorder::succeeding())).await;
    assert_eq!(counts.delivered, 5);

    change(&db, &["ann"], 4..=5).await;
    let relay = relay!(db, KEYLESS, Recorder::succeeding()).spawn();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

/// A build whose version 2 had no argument `ordered` could publish these, and gave them no lane.
async fn stored_rows_with_a_delay_or_without_a_key_are_delivered(db: Db) {
    let account = || "ann".to_owned();
    let delayed = Declining {
        account: account(),
        step: 1,
    };
    db.publish(&delayed.publication().delay(millis(50))).await;
    db.publish(&Keyless {
        account: account(),
        step: 2,
    })
    .await;
    assert_eq!(db.count("lane = 0").await, 2);
    let mut tx = db.begin().await;
    let refused = heir(3)
        .publication()
        .delay(millis(50))
        .publish(&mut tx)
        .await;
    assert!(refused.expect_err("is ordered").is_config());
    tx.rollback().await;

    let recorder = Recorder::succeeding();
    let relay = relay!(db, HEIRS, recorder).spawn();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    let mut steps = Vec::from_iter(recorder.calls().into_iter().map(|call| call.number));
    steps.sort_unstable();
    assert_eq!(steps, [1, 2]);
}

//! A new version of an ordered message keeps the order unless it says otherwise, and the rows of earlier versions are delivered.

use outbox::{Delivery, HandlerError, Router, State};
use outbox_tests::{
    Db, Recorder,
    accounts::{AccountChanged, change},
    on_every_database, relay,
    trace::listened,
    wait::millis,
};

use crate::support::{all_delivered, drained};

on_every_database! {
    all: [
        a_version_without_ordered_inherits_the_order,
        a_version_that_gives_up_the_order_delivers_the_earlier_rows,
    ],
    direct: [calls_that_worked_without_the_inherited_order_only_warn],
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
        async fn $handler(it: $name, State(recorder): State<Recorder>, delivery: Delivery) -> Result<(), HandlerError> {
            recorder.run(it.account, it.step, delivery).await
        }

        static $router: Router<Recorder> = outbox::router![$handler];
    };
}

second_version!(Heir, inherit, HEIRS, [], [#[outbox(key)]]);
second_version!(Declining, decline, DECLINES, [ordered = false], [#[outbox(key)]]);
second_version!(Keyless, lack_key, KEYLESS, [], []);

fn heir(step: i64) -> Heir {
    let account = "ann".to_owned();
    Heir { account, step }
}

async fn a_version_without_ordered_inherits_the_order(db: Db) {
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

async fn calls_that_worked_without_the_inherited_order_only_warn(db: Db) {
    let (steps, said) = listened(move || async move {
        let (db, recorder) = (db.reopened().await, Recorder::succeeding());
        let mut tx = db.begin().await;
        for step in [7, 1] {
            let replaced = heir(step).publication().replace("latest", &mut tx);
            replaced.await.expect("replaces");
        }
        tx.commit().await;
        db.publish(&heir(2).publication().delay(millis(50))).await;
        let relay = relay!(db, HEIRS, recorder).spawn();
        all_delivered(&db).await;
        relay.shutdown().await.expect("stops");
        drop((
            relay!(db, DECLINES, recorder),
            relay!(db, KEYLESS, recorder),
        ));
        Vec::from_iter(recorder.calls().into_iter().map(|call| call.number))
    })
    .await;
    assert_eq!(steps, [1, 2]);
    let warnings = |text| said.iter().filter(|line| line.contains(text)).count();
    assert_eq!(warnings("inherits from version 1"), 1, "{said:?}");
    assert_eq!(warnings("cannot inherit the order"), 1, "{said:?}");
}

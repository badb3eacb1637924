//! A relay whose type for an ordered topic lacks `ordered` neither breaks the order nor leaves messages waiting unnoticed.

use outbox::{State, relay::Health};
use outbox_tests::{
    Db, Recorder,
    accounts::{ACCOUNTS, Judge, change},
    each, eventually, on_every_database, relay,
    wait::LONG,
};

use crate::support::{all_delivered, drained, troubled};

on_every_database! {
    all: [
        the_relay_reports_ordered_messages_until_they_are_made_unordered,
        the_relay_leaves_plain_rows_to_a_relay_that_holds_the_lanes,
    ],
}

#[outbox::message(topic = "lab.account")]
struct Unordered {
    account: String,
    number: i64,
}

#[outbox::handler]
async fn take(
    change: Unordered,
    State(recorder): State<Recorder>,
    delivery: outbox::Delivery,
) -> Result<(), outbox::HandlerError> {
    recorder.run(change.account, change.number, delivery).await
}

static UNORDERED: outbox::Router<Recorder> = outbox::router![take];

async fn the_relay_reports_ordered_messages_until_they_are_made_unordered(db: Db) {
    change(&db, &["ann"], 1..=2).await;
    let relay = relay!(db, UNORDERED, Recorder::succeeding()).spawn();
    troubled(&relay, "run `outbox unorder lab.account`").await;
    let unordered = each!(db, pool => db.outbox().unorder(pool, "lab.account").await);
    assert_eq!(unordered.expect("unorders"), 2);
    all_delivered(&db).await;
    eventually(
        LONG,
        || async { relay.health() },
        |health| *health == Health::Live,
    )
    .await;
    relay.shutdown().await.expect("stops");
}

async fn the_relay_leaves_plain_rows_to_a_relay_that_holds_the_lanes(db: Db) {
    db.execute(r#"INSERT INTO outbox (topic, "key", payload) VALUES ('lab.account', 'ann', '{"account":"ann","number":1}')"#).await;
    let holder = db.uuid(uuid::Uuid::new_v4());
    let until = db.ahead(outbox_tests::wait::secs(3_600));
    db.execute(&format!(
        "INSERT INTO outbox_lanes (topic, subscriber, lane, holder, held_until) VALUES ('lab.account', '', 1, {holder}, {until})"
    ))
    .await;
    assert_eq!(
        drained(&relay!(db, UNORDERED, Recorder::succeeding()))
            .await
            .claimed,
        0
    );
    db.execute("DELETE FROM outbox_lanes").await;
    assert_eq!(
        drained(&relay!(db, ACCOUNTS, Judge::content()))
            .await
            .delivered,
        1
    );
}

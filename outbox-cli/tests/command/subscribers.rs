//! `outbox subscribers` and `outbox unsubscribe`.

use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::{LONG, within},
};

use crate::{assert_shown, outbox};

on_every_database![a_subscription_is_shown_and_ended];

#[outbox::handler(subscriber = "mailer")]
async fn mail(_: Task) {}

#[outbox::handler(subscriber = "search")]
async fn index(_: Task) -> Result<(), outbox::HandlerError> {
    Err(outbox::HandlerError::unavailable("no index"))
}

static ROUTER: outbox::Router<Recorder> = outbox::router![mail, index];

async fn a_subscription_is_shown_and_ended(db: Db) {
    let none = outbox(&db, &["subscribers"]).await;
    assert_eq!(none.ok(), "no topic has several subscribers\n");
    // The topic has had an unnamed handler, so its first subscriber also subscribes that one.
    drop(relay!(db, TASKS, Recorder::succeeding()));
    let relay = relay!(db, ROUTER, Recorder::succeeding());
    db.publish_all(&Task::numbered(3)).await;
    within(LONG, relay.drain()).await.expect("drains");
    assert_shown("subscribers", outbox(&db, &["subscribers"]).await.ok());
    let json = outbox(&db, &["subscribers", "--json"]).await;
    let json: serde_json::Value = serde_json::from_str(json.ok()).expect("JSON");
    assert_eq!(
        (&json[2]["place"], &json[2]["waiting"]),
        (&"lab.task@search".into(), &3.into())
    );

    let search = ["unsubscribe", "lab.task@search"];
    let dry = outbox(&db, &[&search[..], &["--dry-run"]].concat()).await;
    assert_eq!(dry.ok(), "3 messages would be deleted\n");
    outbox(&db, &search).await.fails(2);
    // Simulate an unsubscribe that was interrupted halfway.
    db.execute("DELETE FROM outbox_subscribers WHERE subscriber = 'search'")
        .await;
    let ended = outbox(&db, &[&search[..], &["--yes"]].concat()).await;
    assert_eq!(
        ended.ok(),
        "the subscription of lab.task@search has ended; 3 messages deleted\n"
    );
    let again = outbox(&db, &search).await;
    assert!(
        again.fails(3).contains("no subscription matches"),
        "{}",
        again.shown()
    );

    let all = outbox(&db, &["unsubscribe", "lab.task", "--all"]).await;
    assert_eq!(
        all.ok(),
        "the subscription of lab.task has ended; 3 messages returned to the topic\n"
    );
    assert_eq!(db.count("subscriber = ''").await, 3);
    assert_eq!(db.count("1 = 1").await, 3);
}

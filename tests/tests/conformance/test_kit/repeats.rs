//! The test kit repeats messages that are ordered or have subscribers.

use outbox::{
    Delivery, HandlerError, Router, State,
    testing::{Kit, Outcome},
};
use outbox_tests::{
    Db, Recorder,
    accounts::AccountChanged,
    on_every_database,
    recorder::{TASKS, Task},
    relay,
};

on_every_database! {
    all: [
        an_ordered_message_is_repeated_in_order,
        every_subscriber_gets_the_message_twice,
    ],
}

#[outbox::handler]
async fn follow(
    message: AccountChanged,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder
        .run(message.account, message.number.into(), delivery)
        .await
}

#[outbox::handler(subscriber = "audit")]
async fn audit(
    message: AccountChanged,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder
        .run("audit".to_owned(), message.number.into(), delivery)
        .await
}

#[outbox::handler(subscriber = "audit")]
async fn audit_task(
    message: Task,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder
        .run("audit".to_owned(), message.number, delivery)
        .await
}

static ORDERED: Router<Recorder> = outbox::router![follow];
static WITH_SUBSCRIBERS: Router<Recorder> = outbox::router![..TASKS, audit_task, follow, audit];

fn change(number: u32) -> AccountChanged {
    let account = "ann".to_owned();
    AccountChanged { account, number }
}

async fn an_ordered_message_is_repeated_in_order(db: Db) {
    let ids = db.publish_all(&[change(1), change(2), change(3)]).await;
    let recorder = Recorder::succeeding();
    let kit = Kit::new(relay!(db, ORDERED, recorder));
    assert_eq!(
        kit.deliver_twice(ids[1]).await.expect("delivers"),
        Outcome::Delivered
    );
    let numbers = Vec::from_iter(recorder.calls().iter().map(|call| call.number));
    assert!(
        numbers == [1, 2, 3, 2, 3] || numbers == [1, 2, 2, 3],
        "{numbers:?}"
    );
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn every_subscriber_gets_the_message_twice(db: Db) {
    let recorder = Recorder::succeeding();
    let kit = Kit::new(relay!(db, WITH_SUBSCRIBERS, recorder));
    for message in [Task::named("task").publication(), change(1).publication()] {
        let id = db.publish(&message).await.id;
        assert_eq!(
            kit.deliver_twice(id).await.expect("delivers"),
            Outcome::Delivered
        );
        let mut calls = recorder.calls();
        calls.retain(|call| call.delivery.message_id() == id);
        let audited = calls.iter().filter(|call| call.name == "audit").count();
        assert_eq!((calls.len(), audited), (4, 2));
    }
    assert_eq!(db.count("1 = 1").await, 0);
}

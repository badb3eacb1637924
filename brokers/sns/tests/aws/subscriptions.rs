//! An SNS topic that has no subscription.

use outbox::sink::Sink as _;
use outbox_tests::{
    Db,
    forwarding::{ends, unavailable},
    recorder::OTHER_TASK,
    relay, try_relay,
    wait::secs,
};

use crate::{Aws, ROUTER, app, played::Played};

const WHY: &str = "has no confirmed subscription";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn messages_wait_for_the_first_subscription_unless_loss_is_allowed() {
    let (db, aws) = (Db::sqlite().await, Aws::start().await);
    let queue = aws.queue("late").await;
    let made = client!(aws_sdk_sns, aws.port).create_topic().name("topic");
    let topic = made.send().await.expect("creates the topic").topic_arn;
    let topic = topic.expect("an ARN");

    let careful = aws.app(&queue, &topic);
    let checked = careful.sns.check(OTHER_TASK).await;
    let error = checked.expect_err("has no subscription");
    assert!(
        error.is_unavailable() && error.to_string().contains("`allow_loss`"),
        "{error}"
    );

    let mut lossy = aws.app(&queue, &topic);
    lossy.sns = lossy.sns.allow_loss(true);
    lossy.sns.check(OTHER_TASK).await.expect("passes");
    db.insert_tasks(OTHER_TASK, 1).await;
    ends(&db, relay!(db, ROUTER, lossy).spawn(), 1, 0).await;

    let relay = relay!(db, ROUTER, careful; max_attempts(1)).spawn();
    db.insert_tasks(OTHER_TASK, 10).await;
    unavailable(&relay, WHY).await;
    aws.topic("topic", &queue).await;
    ends(&db, relay, 10, 0).await;
    assert_eq!(aws.stored(&queue).await, 10);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_check_fails_the_start_unless_loss_is_allowed() {
    let (db, service) = (Db::sqlite().await, Played::start().await);
    service.subscriptions(Err("AuthorizationError"));
    let mut app = app(service.port, "queue", "topic");
    let error = try_relay!(db, ROUTER, app.clone()).expect_err("is refused");
    let error = error.to_string();
    assert!(
        error.contains("`sns:GetTopicAttributes`") && error.contains("`allow_loss`"),
        "{error}"
    );
    app.sns = app.sns.allow_loss(true);
    db.insert_tasks(OTHER_TASK, 1).await;
    ends(&db, relay!(db, ROUTER, app).spawn(), 1, 0).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_first_answer_the_relay_starts_and_messages_wait() {
    let (db, service) = (Db::sqlite().await, Played::start().await);
    service.subscriptions(Err("Throttled"));
    db.insert_tasks(OTHER_TASK, 1).await;
    let relay = relay!(db, ROUTER, app(service.port, "queue", "topic"); max_attempts(1)).spawn();
    unavailable(&relay, "cannot check the SNS topic").await;
    assert_eq!(relay.counts().delivered, 0);
    // An answer without the number is no denial.
    service.subscriptions(Ok(None));
    ends(&db, relay, 1, 0).await;
    db.remove().await;
}

#[tokio::test]
async fn the_check_is_repeated_and_a_failed_one_keeps_the_last_answer() {
    let service = Played::start().await;
    let app = app(service.port, "queue", "topic");
    service.subscriptions(Ok(Some(1)));
    for (answer, delivered) in [
        (Ok(Some(1)), 1),
        (Err("AuthorizationError"), 1),
        (Ok(Some(0)), 0),
        (Err("AuthorizationError"), 0),
        (Ok(Some(1)), 1),
    ] {
        let db = Db::sqlite().await;
        let relay = relay!(db, ROUTER, app.clone());
        service.subscriptions(answer);
        tokio::time::pause();
        tokio::time::advance(secs(30)).await;
        tokio::time::resume();
        db.insert_tasks(OTHER_TASK, 1).await;
        let counts = relay.drain().await.expect("drains");
        assert_eq!(
            (counts.delivered, counts.failed),
            (delivered, 0),
            "{answer:?}"
        );
        db.remove().await;
    }
}

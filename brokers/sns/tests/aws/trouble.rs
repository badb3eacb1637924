//! A service that is stuck or slow.

use outbox_tests::{Db, stuck, wait::secs};

use crate::{Aws, app};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn ten_topics_on_a_frozen_sqs_leave_room_for_others() {
    let (db, aws) = (Db::sqlite().await, Aws::start().await);
    let sqs = aws.app(&aws.queue("tasks").await, "unused").sqs;
    let freeze = async || aws.process.freeze();
    stuck::frozen(&db, sqs, secs(30), freeze, async |_| aws.process.thaw()).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn ten_topics_on_a_frozen_sns_leave_room_for_others() {
    let (db, aws) = (Db::sqlite().await, Aws::start().await);
    let topic = aws.topic("topic", &aws.queue("tasks").await).await;
    let sns = aws.app("unused", &topic).sns;
    let freeze = async || aws.process.freeze();
    stuck::frozen(&db, sns, secs(30), freeze, async |_| aws.process.thaw()).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_slow_service_gets_each_message_once() {
    let (for_sqs, for_sns, aws) = (Db::sqlite().await, Db::sqlite().await, Aws::start().await);
    let queue = aws.queue("tasks").await;
    let topic = aws.topic("topic", &queue).await;
    let (sqs_port, sqs_is_slow) = stuck::slow_proxy(aws.port).await;
    let (sns_port, sns_is_slow) = stuck::slow_proxy(aws.port).await;
    tokio::join!(
        stuck::slow(&for_sqs, app(sqs_port, &queue, &topic).sqs, || sqs_is_slow
            .open()),
        stuck::slow(&for_sns, app(sns_port, &queue, &topic).sns, || sns_is_slow
            .open()),
    );
    for_sqs.remove().await;
    for_sns.remove().await;
}

/// The keys are also in the payloads, where SQS refuses U+FFFF unless it is escaped.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn unusual_keys_are_delivered_in_a_group_each() {
    let (db, aws) = (Db::sqlite().await, Aws::start().await);
    let queue = aws.queue("tasks.fifo").await;
    stuck::send_unusual_keys(&db, aws.app(&queue, "unused").sqs, 1).await;
    let mut keys = stuck::unusual_keys();
    let received = aws.received(&queue, keys.len()).await;
    let mut names = Vec::from_iter(received.iter().map(|message| {
        let body = message.body().expect("a body");
        assert!(!body.contains('\u{ffff}'), "{body}");
        let task: serde_json::Value = serde_json::from_str(body).expect("JSON");
        task["name"].as_str().expect("a name").to_owned()
    }));
    names.sort();
    keys.sort();
    // A FIFO queue would withhold the second message of a group.
    assert_eq!(names, keys);
    db.remove().await;
}

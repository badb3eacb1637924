//! The headers that a subscription's filter can see.

use outbox_tests::{
    Db, forwarding::ends, process::has_run_in_own_process, recorder::OtherTask, relay,
    trace::listened,
};

use crate::{Aws, ROUTER, app, attribute, played::Played};

async fn publish(db: &Db, headers: &[(&str, &str)]) {
    let errand = OtherTask {
        name: "errand".to_owned(),
        number: 1,
    };
    let publication = headers
        .iter()
        .fold(errand.publication(), |publication, (name, value)| {
            publication.header(*name, *value)
        });
    db.publish(&publication).await;
}

/// Headers whose names come after `tenant`.
fn further(count: usize) -> impl Iterator<Item = (&'static str, &'static str)> {
    let names = ["u", "v", "w", "x", "y", "z", "za", "zb"];
    names.into_iter().take(count).map(|name| (name, "1"))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn an_invalid_or_surplus_header_does_not_hide_the_others_from_a_filter() {
    // The sink warns once for each topic in a process.
    if has_run_in_own_process() {
        return;
    }
    let ((), log) = listened(async || {
        let (db, aws) = (Db::sqlite().await, Aws::start().await);
        let queue = aws.queue("north").await;
        let topic = aws.topic("topic", &queue).await;
        let topics = client!(aws_sdk_sns, aws.port);
        let listed = topics.list_subscriptions().send().await.expect("lists");
        let subscription = listed.subscriptions()[0].subscription_arn();
        let filter = topics
            .set_subscription_attributes()
            .subscription_arn(subscription.expect("an ARN"))
            .attribute_name("FilterPolicy")
            .attribute_value(r#"{"tenant":["north"]}"#);
        filter.send().await.expect("sets the filter");

        let north = ("tenant", "north");
        publish(&db, &[("tenant", "south"), ("empty", "")]).await;
        publish(&db, &[north, ("empty", ""), ("key", "theirs")]).await;
        for _ in 0..2 {
            publish(&db, &Vec::from_iter(further(8).chain([north]))).await;
        }
        let relay = relay!(db, ROUTER, aws.app(&queue, &topic));
        assert_eq!(relay.drain().await.expect("drains").delivered, 4);

        let received = aws.received(&queue, 3).await;
        let mut attributes = Vec::from_iter(received.iter().map(|message| {
            let packed = attribute(message, "headers").expect("all headers as JSON");
            assert!(packed.contains(r#""tenant":"north""#), "{packed}");
            let names = message.message_attributes().expect("attributes").keys();
            let mut names = Vec::from_iter(names.map(String::as_str));
            names.sort_unstable();
            names.join(" ")
        }));
        attributes.sort();
        let full = "headers id outbox-message-id outbox-topic tenant u v version w x";
        let odd = "headers id outbox-message-id outbox-topic tenant version";
        assert_eq!(attributes, [full, full, odd]);
        db.remove().await;
    })
    .await;
    let warnings = log.iter().filter(|line| line.contains("filter"));
    assert_eq!(warnings.count(), 1, "{log:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_header_is_not_repeated_if_that_exceeds_a_lower_maximum_size() {
    let (db, service) = (Db::sqlite().await, Played::start().await);
    service.max_size(4 * 1024);
    publish(&db, &[("large", &"x".repeat(2_500)), ("empty", "")]).await;
    let relay = relay!(db, ROUTER, app(service.port, "queue", "topic"); max_attempts(1));
    ends(&db, relay.spawn(), 1, 0).await;
    db.remove().await;
}

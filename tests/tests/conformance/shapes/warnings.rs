//! The mistakes that are reported at run time, because the compiler can't see them or can't name their types.

use outbox::Router;
use outbox_tests::{Db, on_every_database, relay, trace::listened};

on_every_database! {
    all: [],
    direct: [
        a_group_with_one_topic_and_a_topic_with_two_types_are_named_at_startup,
    ],
}

#[outbox::message(topic = "lab.placed", ordered(group = "orders"))]
struct Placed(#[outbox(key)] i64);

#[outbox::message(topic = "lab.placed", ordered(group = "orders"))]
struct Cancelled(#[outbox(key)] i64);

#[outbox::message(topic = "lab.paid", ordered(group = "orders"))]
struct Paid(#[outbox(key)] i64);

#[outbox::message(topic = "lab.shipped", ordered(group = "ordres"))]
struct Shipped(#[outbox(key)] i64);

#[outbox::handler(subscriber = "bill")]
async fn bill(_: Placed) {}

#[outbox::handler(subscriber = "refund")]
async fn refund(_: Cancelled) {}

#[outbox::handler]
async fn pay(_: Paid) {}

#[outbox::handler]
async fn ship(_: Shipped) {}

#[expect(deprecated, reason = "two types have one topic")]
static MISTAKES: Router = outbox::router![bill, refund, pay, ship];

async fn a_group_with_one_topic_and_a_topic_with_two_types_are_named_at_startup(db: Db) {
    let ((), said) = listened(move || async move {
        let db = db.reopened().await;
        drop(relay!(db, MISTAKES, ()));
    })
    .await;
    let alone = Vec::from_iter(
        said.iter()
            .filter(|line| line.contains("only topic of its order group")),
    );
    assert!(
        matches!(alone[..], [line] if line.contains("lab.shipped")),
        "{said:?}"
    );
    assert!(
        said.iter()
            .any(|line| line.contains("::Placed` and `") && line.contains("::Cancelled`")),
        "{said:?}"
    );
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Line {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tags: Vec<String>,
}

#[outbox::message(topic = "lab.sold")]
#[derive(Default)]
struct Sold {
    line: Line,
}

#[outbox::message(topic = "lab.exported", role = publisher)]
#[derive(Default)]
struct Exported(Line);

#[tokio::test]
async fn a_debug_build_reports_an_unreadable_payload_once_and_still_publishes() {
    let (rows, said) = listened(|| async {
        let db = Db::sqlite().await;
        db.publish_all(&[Sold::default(), Sold::default()]).await;
        db.publish(&Exported::default()).await;
        db.count("1 = 1").await
    })
    .await;
    let reports = Vec::from_iter(said.iter().filter(|line| line.contains("can't read what")));
    assert_eq!(
        (rows, reports.len()),
        (3, usize::from(cfg!(debug_assertions))),
        "{said:?}"
    );
    assert!(
        reports
            .iter()
            .all(|line| line.contains("missing field `tags`")),
        "{said:?}"
    );
}

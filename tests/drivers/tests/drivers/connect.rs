//! Programs without a pool of sqlx's.

use outbox::{Outbox, Relay};
use outbox_tests::{
    Db,
    recorder::{Recorder, TASKS, Task},
};

async fn serves_a_relay(db: Db) {
    db.publish(&Task::named("one")).await;
    let database = outbox::connect(&db.url()).expect("a URL");
    outbox::migrate(&database).await.expect("migrates");
    let stats = Outbox::default().stats(&database).await;
    assert_eq!(stats.expect("counts").routes.len(), 1);
    let recorder = Recorder::succeeding();
    let relay = Relay::builder("lab", &database, &TASKS)
        .state(recorder)
        .build();
    let drained = relay.await.expect("builds").drain().await;
    assert_eq!(drained.expect("drains").delivered, 1);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_relay_connects_with_a_postgres_url() {
    serves_a_relay(Db::postgres().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_relay_connects_with_a_mariadb_url() {
    serves_a_relay(Db::mariadb().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_connects_with_a_sqlite_url() {
    serves_a_relay(Db::sqlite().await).await;
}

#[test]
fn an_invalid_url_is_rejected_without_being_quoted() {
    for url in ["", "shop", "redis://host", "postgres://user:s3cret@ho st/%"] {
        let refused = outbox::connect(url).expect_err("is refused");
        assert!(refused.is_config(), "{refused}");
        assert!(!refused.to_string().contains("s3cret"), "{refused}");
    }
}

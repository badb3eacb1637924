//! Databases without notifications, where a publish wakes the relay in its own process. The regular poll never comes in these tests.

use std::time::Duration;

use outbox::{HandlerError, relay::RelayHandle};
use outbox_tests::{
    Call, Db, Recorder,
    accounts::{ACCOUNTS, AccountChanged, Judge, Passing},
    on_every_database,
    recorder::{ALL, OtherTask, Task},
    relay,
    wait::{HARDLY_EVER, millis, secs},
};

use crate::support::{all_delivered, delivered, insert, row, rows_at};

on_every_database! {
    mariadb: [
        a_claim_without_a_probe_honours_pauses_outages_and_lanes,
        a_claim_from_a_lane_without_a_probe_honours_pauses_and_outages,
        a_claim_without_a_probe_leaves_a_message_with_subscribers_to_the_fan_out,
        due_messages_do_not_hide_delayed_ones,
        due_messages_do_not_hide_retries,
        a_replacement_that_makes_a_message_due_wakes_the_relay,
        a_running_message_does_not_hide_a_delayed_one_of_its_transaction,
    ],
    sqlite: [
        due_messages_do_not_hide_delayed_ones,
        due_messages_do_not_hide_retries,
        a_replacement_that_makes_a_message_due_wakes_the_relay,
        a_running_message_does_not_hide_a_delayed_one_of_its_transaction,
        a_resting_relay_notices_the_commits_of_other_processes,
    ],
}

/// Returns a relay that has probed and delivered.
async fn waiting(db: &Db) -> RelayHandle {
    let relay = relay!(db, ALL, Recorder::succeeding(); poll_interval(HARDLY_EVER)).spawn();
    deliver_another_topic(db).await;
    relay
}

async fn deliver_another_topic(db: &Db) {
    let (name, number) = ("errand".to_owned(), 0);
    delivered(db, db.publish(&OtherTask { name, number }).await.id).await;
}

fn withholding(topic: &str) -> [(&'static str, String); 3] {
    let later = "UTC_TIMESTAMP(6) + INTERVAL 1 HOUR";
    [
        ("outbox_pauses", format!("(topic) VALUES ('{topic}')")),
        (
            "outbox_outages",
            format!(
                "(topic, reason, since, until) VALUES ('{topic}', 'down', UTC_TIMESTAMP(6), {later})"
            ),
        ),
        (
            "outbox_lanes",
            format!(
                "(topic, lane, holder, held_until) VALUES ('{topic}', 1, UNHEX(REPEAT('ab', 16)), {later})"
            ),
        ),
    ]
}

async fn a_claim_without_a_probe_honours_pauses_outages_and_lanes(db: Db) {
    for (table, values) in withholding("lab.task") {
        let relay = waiting(&db).await;
        db.execute(&format!("INSERT INTO {table} {values}")).await;
        let id = db.publish(&Task::named("withheld")).await.id;
        deliver_another_topic(&db).await;
        relay.shutdown().await.expect("stops");
        assert_eq!(row(&db, id).await.attempts, 0, "{table}");
        db.execute("DELETE FROM outbox").await;
        db.execute(&format!("DELETE FROM {table}")).await;
    }
}

async fn a_claim_from_a_lane_without_a_probe_honours_pauses_and_outages(db: Db) {
    let pass = async |number| {
        let account = "a".to_owned();
        delivered(&db, db.publish(&Passing { account, number }).await.id).await;
    };
    for (table, values) in &withholding("lab.account")[..2] {
        let relay = relay!(db, ACCOUNTS, Judge::content(); poll_interval(HARDLY_EVER)).spawn();
        pass(1).await;
        db.execute(&format!("INSERT INTO {table} {values}")).await;
        let (account, number) = ("a".to_owned(), 1);
        let id = db.publish(&AccountChanged { account, number }).await.id;
        pass(2).await;
        relay.shutdown().await.expect("stops");
        assert_eq!(row(&db, id).await.attempts, 0, "{table}");
        db.execute("DELETE FROM outbox").await;
        db.execute(&format!("DELETE FROM {table}")).await;
    }
}

async fn a_claim_without_a_probe_leaves_a_message_with_subscribers_to_the_fan_out(db: Db) {
    let relay = waiting(&db).await;
    db.execute("INSERT IGNORE INTO outbox_topics (topic) VALUES ('lab.task')")
        .await;
    db.execute("INSERT INTO outbox_subscribers (topic, subscriber) VALUES ('lab.task', 'mailer')")
        .await;
    db.publish(&Task::named("for all")).await;
    rows_at(&db, "lab.task@mailer", 1).await;
    relay.shutdown().await.expect("stops");
}

/// Publishes due messages for a second, and waits until nothing is left.
async fn all_are_delivered_beside_traffic(db: &Db) {
    for _ in 0..10 {
        tokio::time::sleep(millis(100)).await;
        db.publish(&Task::named("due")).await;
    }
    all_delivered(db).await;
}

async fn due_messages_do_not_hide_delayed_ones(db: Db) {
    let relay = waiting(&db).await;
    let mut tx = db.begin().await;
    for delay in [3, 4] {
        let task = Task::named("delayed");
        task.publication()
            .delay(secs(delay))
            .publish(&mut tx)
            .await
            .expect("publishes");
    }
    tx.commit().await;
    all_are_delivered_beside_traffic(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn due_messages_do_not_hide_retries(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        match (call.number, call.delivery.attempt()) {
            (number @ 1.., 1) => Err(HandlerError::retry_after(
                secs(2 + u64::try_from(number).expect("small")),
                "later",
            )),
            _ => Ok(()),
        }
    });
    let relay = relay!(db, ALL, recorder; poll_interval(HARDLY_EVER)).spawn();
    db.publish_all(&Task::numbered(2)).await;
    all_are_delivered_beside_traffic(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn a_resting_relay_notices_the_commits_of_other_processes(db: Db) {
    let relay = waiting(&db).await;
    tokio::time::sleep(secs(4)).await;
    deliver_another_topic(&db).await;
    delivered(&db, insert(&db, "plain SQL", &[]).await).await;
    relay.shutdown().await.expect("stops");
}

async fn a_replacement_that_makes_a_message_due_wakes_the_relay(db: Db) {
    let relay = waiting(&db).await;
    let task = Task::named("replaced");
    db.publish(
        &task
            .publication()
            .dedup_key("key", Duration::ZERO)
            .delay(secs(3)),
    )
    .await;
    tokio::time::sleep(secs(2)).await;
    // The message becomes due while the transaction has locked it.
    let mut tx = db.begin().await;
    task.publication()
        .replace("key", &mut tx)
        .await
        .expect("replaces");
    for _ in 0..15 {
        tokio::time::sleep(millis(100)).await;
        task.publication()
            .replace("key", &mut tx)
            .await
            .expect("replaces");
    }
    tx.commit().await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn a_running_message_does_not_hide_a_delayed_one_of_its_transaction(db: Db) {
    let (gate, recorder) = Recorder::gated();
    let relay = relay!(db, ALL, recorder; poll_interval(HARDLY_EVER)).spawn();
    tokio::time::sleep(secs(1)).await;
    let mut tx = db.begin().await;
    for delay in [0, 2] {
        let task = Task::named("task");
        task.publication()
            .delay(secs(delay))
            .publish(&mut tx)
            .await
            .expect("publishes");
    }
    tx.commit().await;
    recorder.started(2).await;
    gate.open();
    relay.shutdown().await.expect("stops");
}

//! Messages that arrive one at a time: the statements that they cost, the checks of claims without a probe, and `max_delay`.

use std::time::{Duration, Instant};

use outbox::relay::RelayHandle;
use outbox_tests::{
    Db, Recorder,
    accounts::{ACCOUNTS, ACCOUNTS_10, ACCOUNTS_TOGETHER, AccountChanged, Judge, Passing, change},
    broker::{Broker, FORWARDS},
    eventually, on_every_database,
    recorder::{ALL, OtherTask, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, millis, secs},
};

use super::wakes::armed;
use crate::support::{all_delivered, delivered, row, rows_at};

on_every_database! {
    all: [
        a_shutdown_records_the_successes_that_are_waiting_for_a_settle,
        max_delay_fills_the_batches_of_a_sink,
        max_delay_does_not_slow_down_a_backlog,
    ],
    postgres: [
        an_announced_claim_honours_pauses_outages_and_lanes,
        an_announced_claim_from_a_lane_honours_pauses_and_outages,
        an_announced_claim_leaves_a_message_with_subscribers_to_the_fan_out,
        max_delay_fills_the_batches_of_an_ordered_topic,
    ],
    // These count statements by their text, and the pooler adds none of its own.
    direct: [
        announced_messages_are_claimed_without_a_probe,
        announced_messages_of_a_lane_are_claimed_without_a_probe,
        announcements_of_other_topics_cost_no_statement,
        successes_share_a_settle,
    ],
}

const MESSAGES: u32 = 20;

const PROBE: &str = "WITH clock%";
pub(crate) const LANE_PROBE: &str = "%AS asked (lane, watermark, n)%";
const LANE_OVERVIEW: &str = "%AS listed (queue, n)%";
const SETTLE: &str = "WITH there AS%";

/// Counts the executions of the statements that match this pattern.
pub(crate) async fn calls(db: &Db, pattern: &str) -> i64 {
    db.execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
        .await;
    db.scalar(&format!(
        "SELECT coalesce(sum(calls), 0)::bigint FROM pg_stat_statements JOIN pg_database AS d ON d.oid = dbid \
         WHERE d.datname = current_database() AND query LIKE '{pattern}'"
    ))
    .await
}

fn errand() -> OtherTask {
    OtherTask {
        name: "errand".to_owned(),
        number: 0,
    }
}

fn account(name: &str, number: u32) -> AccountChanged {
    AccountChanged {
        account: name.to_owned(),
        number,
    }
}

fn passing(number: u32) -> Passing {
    Passing {
        account: "a".to_owned(),
        number,
    }
}

async fn listening(db: &Db) -> RelayHandle {
    let relay =
        relay!(db, ALL, Recorder::succeeding(); poll_interval(HARDLY_EVER), listener(db.url()));
    let relay = relay.spawn();
    armed(db).await;
    relay
}

/// Returns a relay that holds the lanes of both ordered topics.
async fn holding_lanes(db: &Db) -> RelayHandle {
    let relay =
        relay!(db, ACCOUNTS, Judge::content(); poll_interval(HARDLY_EVER), listener(db.url()));
    let relay = relay.spawn();
    armed(db).await;
    delivered(db, db.publish(&passing(1)).await.id).await;
    relay
}

async fn announced_messages_are_claimed_without_a_probe(db: Db) {
    let relay = listening(&db).await;
    let before = calls(&db, PROBE).await;
    for _ in 0..MESSAGES / 2 {
        delivered(&db, db.publish(&Task::named("task")).await.id).await;
        delivered(&db, db.publish(&errand()).await.id).await;
    }
    let probes = calls(&db, PROBE).await;
    assert!(probes > 0, "the pattern matches the probe");
    assert!(probes - before < MESSAGES.into(), "{before} to {probes}");
    relay.shutdown().await.expect("stops");
}

async fn announced_messages_of_a_lane_are_claimed_without_a_probe(db: Db) {
    let relay = holding_lanes(&db).await;
    let count_probes = async || calls(&db, LANE_PROBE).await + calls(&db, LANE_OVERVIEW).await;
    let before = count_probes().await;
    for number in 1..=2 {
        for name in ACCOUNTS_10 {
            delivered(&db, db.publish(&account(name, number)).await.id).await;
        }
    }
    let probes = count_probes().await;
    assert!(before > 0, "the pattern matches the probe");
    assert!(probes - before < MESSAGES.into(), "{before} to {probes}");
    relay.shutdown().await.expect("stops");
}

async fn announcements_of_other_topics_cost_no_statement(db: Db) {
    let relay =
        relay!(db, TASKS, Recorder::succeeding(); poll_interval(HARDLY_EVER), listener(db.url()));
    let relay = relay.spawn();
    armed(&db).await;
    let before = calls(&db, PROBE).await;
    for _ in 0..MESSAGES {
        tokio::time::sleep(millis(10)).await;
        db.publish(&errand()).await;
    }
    delivered(&db, db.publish(&Task::named("last")).await.id).await;
    let probes = calls(&db, PROBE).await - before;
    assert!(probes < i64::from(MESSAGES / 2), "{probes} probes");
    relay.shutdown().await.expect("stops");
}

/// Statements that withhold a topic without notifying any relay, each with its table.
pub(crate) fn withholding(topic: &str) -> [(&'static str, String); 3] {
    let later = "now() + interval '1 hour'";
    [
        ("outbox_pauses", format!("(topic) VALUES ('{topic}')")),
        (
            "outbox_outages",
            format!("(topic, reason, since, until) VALUES ('{topic}', 'down', now(), {later})"),
        ),
        (
            "outbox_lanes",
            format!(
                "(topic, lane, holder, held_until) VALUES ('{topic}', 1, gen_random_uuid(), {later})"
            ),
        ),
    ]
}

async fn an_announced_claim_honours_pauses_outages_and_lanes(db: Db) {
    for (table, values) in withholding("lab.task") {
        let relay = listening(&db).await;
        delivered(&db, db.publish(&errand()).await.id).await;
        db.execute(&format!("INSERT INTO {table} {values}")).await;
        let id = db.publish(&Task::named("withheld")).await.id;
        // The relay handles announcements in order.
        delivered(&db, db.publish(&errand()).await.id).await;
        relay.shutdown().await.expect("stops");
        assert_eq!(row(&db, id).await.attempts, 0, "{table}");
        db.execute("DELETE FROM outbox").await;
        db.execute(&format!("DELETE FROM {table}")).await;
    }
}

async fn an_announced_claim_from_a_lane_honours_pauses_and_outages(db: Db) {
    for (table, values) in &withholding("lab.account")[..2] {
        let relay = holding_lanes(&db).await;
        db.execute(&format!("INSERT INTO {table} {values}")).await;
        let id = db.publish(&account("a", 1)).await.id;
        delivered(&db, db.publish(&passing(2)).await.id).await;
        relay.shutdown().await.expect("stops");
        assert_eq!(row(&db, id).await.attempts, 0, "{table}");
        db.execute("DELETE FROM outbox").await;
        db.execute(&format!("DELETE FROM {table}")).await;
    }
}

async fn an_announced_claim_leaves_a_message_with_subscribers_to_the_fan_out(db: Db) {
    let relay = listening(&db).await;
    delivered(&db, db.publish(&errand()).await.id).await;
    db.execute("INSERT INTO outbox_topics (topic) VALUES ('lab.task') ON CONFLICT DO NOTHING")
        .await;
    db.execute("INSERT INTO outbox_subscribers (topic, subscriber) VALUES ('lab.task', 'mailer')")
        .await;
    db.publish(&Task::named("for all")).await;
    rows_at(&db, "lab.task@mailer", 1).await;
    relay.shutdown().await.expect("stops");
}

async fn successes_share_a_settle(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder; listener(db.url())).spawn();
    armed(&db).await;
    let began = Instant::now();
    for task in Task::numbered(40) {
        db.publish(&task).await;
        tokio::time::sleep(millis(5)).await;
    }
    all_delivered(&db).await;
    let (most, settles) = (periods(began, millis(50)), calls(&db, SETTLE).await);
    assert!((1..=most as i64).contains(&settles), "{settles} > {most}");
    relay.shutdown().await.expect("stops");
}

async fn a_shutdown_records_the_successes_that_are_waiting_for_a_settle(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder; poll_interval(millis(1))).spawn();
    for (n, task) in Task::numbered(5).iter().enumerate() {
        db.publish(task).await;
        recorder.started(n + 1).await;
    }
    assert_eq!(relay.shutdown().await.expect("stops").delivered, 5);
    assert_eq!(db.count("1 = 1").await, 0);
}

/// The most events that can have happened since `began` if they were at least `period` apart, plus one for the renewal of lanes.
fn periods(began: Instant, period: Duration) -> usize {
    began.elapsed().div_duration_f64(period) as usize + 2
}

const DELAY: Duration = Duration::from_millis(400);

async fn max_delay_fills_the_batches_of_a_sink(db: Db) {
    let broker = Broker::willing(100);
    let relay = relay!(db, FORWARDS, broker.state(); poll_interval(HARDLY_EVER), max_delay(DELAY));
    let (relay, began) = (relay.spawn(), Instant::now());
    for task in Task::numbered(40) {
        db.publish(&task).await;
        tokio::time::sleep(millis(25)).await;
    }
    all_delivered(&db).await;
    let sizes = Vec::from_iter(broker.calls().iter().map(Vec::len));
    assert!(sizes.len() <= periods(began, DELAY), "{sizes:?}");
    assert_eq!(sizes.iter().sum::<usize>(), 40);
    relay.shutdown().await.expect("stops");
}

async fn max_delay_fills_the_batches_of_an_ordered_topic(db: Db) {
    let judge = Judge::content();
    let relay = relay!(
        db, ACCOUNTS_TOGETHER, judge;
        poll_interval(HARDLY_EVER), max_delay(DELAY), listener(db.url())
    );
    let (relay, began) = (relay.spawn(), Instant::now());
    for key in 0..40 {
        db.publish(&account(&key.to_string(), 1)).await;
        tokio::time::sleep(millis(25)).await;
    }
    eventually(LONG, || async { judge.count() }, |done| *done == 40).await;
    // Of the batches from one claim, only the first and the last may have room left.
    let sizes = judge.calls();
    let not_full = sizes.iter().filter(|size| **size < 5).count();
    assert!(not_full <= 2 * periods(began, DELAY), "{sizes:?}");
    relay.shutdown().await.expect("stops");
}

async fn max_delay_does_not_slow_down_a_backlog(db: Db) {
    db.publish_all(&Task::numbered(300)).await;
    db.publish(&errand()).await;
    change(&db, &ACCOUNTS_10, 1..=30).await;
    let unordered = relay!(
        db, ALL, Recorder::succeeding();
        poll_interval(HARDLY_EVER), max_delay(secs(3_600)), concurrency(8), prefetch(32)
    );
    let ordered = relay!(
        db, ACCOUNTS, Judge::content();
        poll_interval(HARDLY_EVER), max_delay(secs(3_600)), concurrency(8), prefetch(32)
    );
    let relays = [unordered.spawn(), ordered.spawn()];
    all_delivered(&db).await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}

//! Per-handler limits on concurrency and on the rate of starts.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Instant,
};

use outbox::State;
use outbox_tests::{
    Call, Db, Gate, Recorder, eventually, on_every_database,
    recorder::{OtherTask, TASK, Task, run_errand},
    relay,
    wait::{HARDLY_EVER, LONG, SAFE_LEASE, millis, secs, within},
};

use crate::support::{all_delivered, delivered, insert_expired};

on_every_database! {
    all: [
        running_handlers_never_exceed_the_concurrency_limit,
        a_limited_topic_does_not_block_other_topics,
        a_limited_topic_does_not_fill_a_small_prefetch,
        messages_beyond_the_limit_are_left_for_other_relays,
        a_reclaimed_message_respects_the_limit,
        no_more_start_than_the_rate_allows,
        a_message_waits_for_the_rate_while_other_topics_are_delivered,
        a_rate_limited_relay_does_not_busy_poll,
        a_stop_does_not_wait_for_the_rate,
        a_drain_respects_the_limits_and_ends,
        a_possible_poison_message_of_a_limited_topic_runs_in_isolation,
    ],
    postgres: [a_relay_at_its_concurrency_limit_does_not_busy_poll]
}

/// At most two run concurrently.
#[outbox::handler(concurrency = 2)]
async fn two_at_once(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: outbox::Delivery,
) -> Result<(), outbox::HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

/// Twenty per second, with a burst of two.
#[outbox::handler(rate = "20/s")]
async fn twenty_a_second(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: outbox::Delivery,
) -> Result<(), outbox::HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

/// Five hundred per second, with a burst of fifty.
#[outbox::handler(rate = "500/s")]
async fn five_hundred_a_second(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: outbox::Delivery,
) -> Result<(), outbox::HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

/// One per hour, so a second message never starts during a test.
#[outbox::handler(rate = "1/h", concurrency = 5)]
async fn one_an_hour(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: outbox::Delivery,
) -> Result<(), outbox::HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

static TWO_AT_ONCE: outbox::Router<Recorder> = outbox::router![two_at_once, run_errand];
static TWENTY_A_SECOND: outbox::Router<Recorder> = outbox::router![twenty_a_second, run_errand];
static FIVE_HUNDRED_A_SECOND: outbox::Router<Recorder> = outbox::router![five_hundred_a_second];
static ONE_AN_HOUR: outbox::Router<Recorder> = outbox::router![one_an_hour];
static ONE_AN_HOUR_AND_ERRANDS: outbox::Router<Recorder> = outbox::router![one_an_hour, run_errand];

/// Handlers that wait for the gate to open and count how many of them are running.
#[derive(Clone, Default)]
struct Counting {
    running: Arc<AtomicUsize>,
    most: Arc<AtomicUsize>,
    gate: Gate,
}

impl Counting {
    fn recorder(&self) -> Recorder {
        let this = self.clone();
        Recorder::new(move |call: Call| {
            let this = this.clone();
            async move {
                if call.delivery.topic() == TASK {
                    let now = this.running.fetch_add(1, Ordering::SeqCst) + 1;
                    this.most.fetch_max(now, Ordering::SeqCst);
                    this.gate.pass().await;
                    // Gives the handlers time to overlap, if the limit allows it.
                    tokio::time::sleep(millis(5)).await;
                    this.running.fetch_sub(1, Ordering::SeqCst);
                }
                Ok(())
            }
        })
    }

    fn running(&self) -> usize {
        self.running.load(Ordering::SeqCst)
    }

    fn most(&self) -> usize {
        self.most.load(Ordering::SeqCst)
    }
}

fn errand(n: usize) -> OtherTask {
    OtherTask {
        name: format!("errand {n}"),
        number: 0,
    }
}

async fn running_handlers_never_exceed_the_concurrency_limit(db: Db) {
    let counting = Counting::default();
    counting.gate.open();
    db.publish_all(&Task::numbered(60)).await;
    let relay = relay!(db, TWO_AT_ONCE, counting.recorder(); concurrency(16)).spawn();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counting.most()), (60, 2));
}

async fn a_limited_topic_does_not_block_other_topics(db: Db) {
    hold_up_no_other(db, 8).await;
}

async fn a_limited_topic_does_not_fill_a_small_prefetch(db: Db) {
    // Twice the handler's concurrency limit would fill the whole prefetch.
    hold_up_no_other(db, 4).await;
}

async fn hold_up_no_other(db: Db, window: usize) {
    let counting = Counting::default();
    // Enough waiting tasks to fill both the prefetch and the concurrency slots.
    db.publish_all(&Task::numbered(50)).await;
    let relay =
        relay!(db, TWO_AT_ONCE, counting.recorder(); concurrency(4), prefetch(window)).spawn();
    eventually(
        LONG,
        || async { counting.running() },
        |running| *running == 2,
    )
    .await;
    for n in 0..20 {
        let id = db.publish(&errand(n)).await.id;
        delivered(&db, id).await;
    }
    assert_eq!(counting.most(), 2);
    counting.gate.open();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn messages_beyond_the_limit_are_left_for_other_relays(db: Db) {
    let (first, second) = (Counting::default(), Counting::default());
    db.publish_all(&Task::numbered(20)).await;
    let one = relay!(db, TWO_AT_ONCE, first.recorder()).spawn();
    eventually(LONG, || async { first.running() }, |running| *running == 2).await;
    // The relay polls several more times, and claims no more than the handler's concurrency limit.
    tokio::time::sleep(millis(300)).await;
    let untouched = db.count("state = 'pending' AND attempts = 0").await;
    assert_eq!(untouched, 18);
    let other = relay!(db, TWO_AT_ONCE, second.recorder()).spawn();
    eventually(LONG, || async { second.running() }, |running| *running == 2).await;
    first.gate.open();
    second.gate.open();
    all_delivered(&db).await;
    let counts = [one.shutdown().await, other.shutdown().await];
    let counts = counts.map(|counts| counts.expect("stops").delivered);
    assert!(counts.iter().all(|delivered| *delivered >= 2), "{counts:?}");
    assert_eq!((first.most(), second.most()), (2, 2));
}

async fn a_reclaimed_message_respects_the_limit(db: Db) {
    for n in 0..6 {
        insert_expired(&db, &format!("expired {n}")).await;
    }
    db.execute("UPDATE outbox SET attempts = 1, unsettled = 1")
        .await;
    let expired = db.pick(
        "leased_until < now()",
        "leased_until < UTC_TIMESTAMP(6)",
        "leased_until < (SELECT max(created_at) FROM outbox)",
    );
    db.publish_all(&Task::numbered(6)).await;
    let counting = Counting::default();
    let relay = relay!(db, TWO_AT_ONCE, counting.recorder()).spawn();
    eventually(
        LONG,
        || async { counting.running() },
        |running| *running == 2,
    )
    .await;
    let held = format!("unsettled > 0 AND NOT ({expired})");
    tokio::time::sleep(millis(300)).await;
    assert_eq!(db.count(&held).await, 2);
    assert_eq!(db.count(expired).await, 4);
    counting.gate.open();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(counting.most(), 2);
}

/// The start times of the tasks, earliest first.
fn starts(recorder: &Recorder) -> Vec<Instant> {
    let calls = recorder.calls();
    let tasks = calls.iter().filter(|call| call.delivery.topic() == TASK);
    let mut starts: Vec<_> = tasks.map(|call| call.at).collect();
    starts.sort();
    starts
}

/// Checks the starts against a rate of twenty per second with a burst of two. `began` is a time before the first start.
fn assert_spread(began: Instant, recorder: &Recorder, messages: u32) {
    let starts = starts(recorder);
    assert_eq!(starts.len(), messages as usize);
    for (n, start) in (0..messages).zip(starts) {
        let least = millis(50) * n.saturating_sub(1);
        let after = start - began;
        assert!(
            after >= least,
            "the start number {} came after {after:?}",
            n + 1
        );
    }
}

async fn no_more_start_than_the_rate_allows(db: Db) {
    let (recorder, began) = (Recorder::succeeding(), Instant::now());
    db.publish_all(&Task::numbered(25)).await;
    let relay = relay!(db, TWENTY_A_SECOND, recorder).spawn();
    // The limit does not apply to other handlers.
    for n in 0..5 {
        let id = db.publish(&errand(n)).await.id;
        delivered(&db, id).await;
    }
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_spread(began, &recorder, 25);
}

/// A slow machine keeps to a rate of twenty per second even without a limit, but not to one per hour.
async fn a_message_waits_for_the_rate_while_other_topics_are_delivered(db: Db) {
    let recorder = Recorder::succeeding();
    let first = db.publish(&Task::named("first")).await.id;
    let relay = relay!(db, ONE_AN_HOUR_AND_ERRANDS, recorder).spawn();
    delivered(&db, first).await;
    let second = db.publish(&Task::named("second")).await.id;
    // The topics take turns, so the relay has considered the second task by the time that these are delivered.
    for n in 0..5 {
        let id = db.publish(&errand(n)).await.id;
        delivered(&db, id).await;
    }
    relay.shutdown().await.expect("stops");
    assert_eq!(recorder.starts(second), 0);
}

async fn a_rate_limited_relay_does_not_busy_poll(db: Db) {
    let (recorder, began) = (Recorder::succeeding(), Instant::now());
    db.publish_all(&Task::numbered(15)).await;
    // Waiting for a poll or for the end of a lease after a burst would outlast the test.
    let relay =
        relay!(db, TWENTY_A_SECOND, recorder; poll_interval(HARDLY_EVER), lease(HARDLY_EVER))
            .spawn();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_spread(began, &recorder, 15);
}

async fn a_stop_does_not_wait_for_the_rate(db: Db) {
    let recorder = Recorder::succeeding();
    db.publish_all(&Task::numbered(5)).await;
    let relay = relay!(db, ONE_AN_HOUR, recorder; grace(HARDLY_EVER)).spawn();
    eventually(LONG, || db.count("1 = 1"), |left| *left == 4).await;
    let counts = within(LONG, relay.shutdown()).await.expect("stops");
    assert_eq!(counts.delivered, 1);
    assert_eq!(db.count("state = 'pending' AND attempts = 0").await, 4);
}

async fn a_drain_respects_the_limits_and_ends(db: Db) {
    let counting = Counting::default();
    counting.gate.open();
    db.publish_all(&Task::numbered(20)).await;
    let drained = within(LONG, relay!(db, TWO_AT_ONCE, counting.recorder()).drain()).await;
    assert_eq!(drained.expect("drains").delivered, 20);
    assert_eq!(counting.most(), 2);

    let recorder = Recorder::succeeding();
    db.publish_all(&Task::numbered(10)).await;
    let began = Instant::now();
    let drained = within(LONG, relay!(db, TWENTY_A_SECOND, recorder).drain()).await;
    assert_eq!(drained.expect("drains").delivered, 10);
    assert_spread(began, &recorder, 10);
}

async fn a_possible_poison_message_of_a_limited_topic_runs_in_isolation(db: Db) {
    // A backlog that keeps the handler at its limit for as long as the test waits.
    db.publish_all(&Task::numbered(2_000)).await;
    let running = Arc::new(AtomicUsize::new(0));
    let latest = tokio::sync::watch::Sender::new(None);
    let recorder = Recorder::new(move |call: Call| {
        let (running, latest) = (Arc::clone(&running), latest.clone());
        async move {
            let others = running.fetch_add(1, Ordering::SeqCst);
            latest.send_replace(Some(call.delivery.id()));
            tokio::time::sleep(millis(50)).await;
            if call.name != "suspect" {
                // Each handler runs until the next has started, so the relay cannot become idle by chance, only by pausing its claims.
                let mut latest = latest.subscribe();
                let next = latest.wait_for(|id| *id != Some(call.delivery.id()));
                let _ = tokio::time::timeout(millis(300), next).await;
            }
            running.fetch_sub(1, Ordering::SeqCst);
            assert!(call.name != "suspect" || others == 0, "it has company");
            Ok(())
        }
    });
    let relay = relay!(db, TWO_AT_ONCE, recorder; lease(SAFE_LEASE)).spawn();
    recorder.started(3).await;
    let suspect = insert_expired(&db, "suspect").await;
    delivered(&db, suspect).await;
    let waiting = db.count("state = 'pending'").await;
    relay.shutdown().await.expect("stops");
    assert!(waiting > 0, "it did not wait for the backlog to end");
    assert_eq!(recorder.starts(suspect), 1);
}

async fn a_relay_at_its_concurrency_limit_does_not_busy_poll(db: Db) {
    // `scripts/test` loads the module into its server. If you use your own server, set `shared_preload_libraries`.
    db.execute("CREATE EXTENSION pg_stat_statements").await;
    let statements = "SELECT CAST(coalesce(sum(calls), 0) AS bigint) FROM pg_stat_statements \
                      WHERE dbid = (SELECT oid FROM pg_database WHERE datname = current_database()) \
                      AND query LIKE '%outbox%'";
    // All slots are taken, and as many rows as the rate allows are waiting for a slot.
    let counting = Counting::default();
    db.publish_all(&Task::numbered(200)).await;
    let relay = relay!(
        db, FIVE_HUNDRED_A_SECOND, counting.recorder();
        concurrency(4), prefetch(256), poll_interval(secs(1))
    )
    .spawn();
    eventually(
        LONG,
        || db.count("state = 'processing'"),
        |held| *held == 54,
    )
    .await;
    let began = Instant::now();
    let before = db.scalar(statements).await;
    tokio::time::sleep(secs(3)).await;
    let asked = db.scalar(statements).await - before;
    let polls = i64::try_from(began.elapsed().as_secs()).expect("a short time");
    counting.gate.open();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    // Expect one poll per second and perhaps a heartbeat, not one poll for each start that the rate would allow.
    assert!(
        asked <= 5 * polls + 5,
        "{asked} statements in {polls} polls"
    );
}

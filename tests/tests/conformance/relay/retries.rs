//! Failed attempts: their number, the backoff between them, and what is recorded about them.

use std::{collections::HashSet, time::Duration};

use outbox::{HandlerError, Relay, ResultExt as _, State, handle::Decision, testing::Kit};
use outbox_tests::{
    Call, Db, Gate, Recorder, Row,
    accounts::{ACCOUNTS, Judge, Passing},
    each, on_every_database,
    recorder::{MIXED, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, millis, secs, within},
};

use crate::support::{delivered, drained, in_state, insert, row, until};

on_every_database![
    a_message_that_always_fails_is_dead_lettered_after_max_attempts,
    a_relay_does_not_busy_poll_while_waiting_for_a_retry,
    attempts_are_spaced_by_the_backoff,
    jitter_spreads_the_delays_within_their_bounds,
    the_backoff_never_exceeds_its_cap,
    retry_after_replaces_the_backoff_but_not_the_limit,
    cancel_dead_letters_immediately_with_its_reason,
    a_handler_error_carries_its_retry_decision,
    handler_settings_override_builder_settings,
    the_last_ten_failures_are_kept,
    any_text_of_an_error_can_be_stored,
    a_bad_message_does_not_slow_the_good_ones,
    an_outage_of_ten_minutes_kills_no_message_by_default,
    a_message_is_retried_for_about_a_day_and_keeps_ten_errors,
    a_passing_topic_has_ten_attempts_unless_a_number_is_set,
    a_crash_in_an_isolated_run_is_final_from_the_tenth_attempt,
];

fn failing() -> Recorder {
    Recorder::new(|_| async { Err(HandlerError::retry("no luck")) })
}

/// When the row is due, counted from the end of its last attempt.
fn delay(row: &Row) -> i64 {
    row.available_at
        - row.errors.last().expect("a failure")["at"]
            .as_i64()
            .expect("a time")
}

async fn a_message_that_always_fails_is_dead_lettered_after_max_attempts(db: Db) {
    let recorder = failing();
    let id = db.publish(&Task::named("hopeless")).await.id;
    let running = relay!(db, TASKS, recorder; max_attempts(5)).spawn();
    let dead = in_state(&db, id, "dead").await;
    let counts = running.shutdown().await.expect("stops");
    assert_eq!(recorder.starts(id), 5, "exactly five starts");
    assert_eq!(
        (counts.failed, counts.dead, counts.delivered),
        (4, 1, 0),
        "{counts:?}"
    );
    assert_eq!((dead.attempts, dead.unsettled), (5, 0));
    assert_eq!(dead.texts(), ["no luck"; 5]);
    let attempts: Vec<_> = dead
        .errors
        .iter()
        .map(|error| error["attempt"].as_i64())
        .collect();
    assert_eq!(attempts, [Some(1), Some(2), Some(3), Some(4), Some(5)]);
    let died = dead.settled_at.expect("the time of its death");
    assert!(
        died >= dead.created_at
            && dead
                .errors
                .iter()
                .all(|error| error["at"].as_i64() <= Some(died + 5)),
        "{dead:?}"
    );
}

async fn a_relay_does_not_busy_poll_while_waiting_for_a_retry(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        match call.delivery.attempt() {
            5 => Ok(()),
            _ => Err(HandlerError::retry("not yet")),
        }
    });
    let ids = db.publish_all(&["one", "another"].map(Task::named)).await;
    let relay =
        relay!(db, TASKS, recorder; poll_interval(secs(600)), backoff(millis(20), millis(300)));
    let running = relay.spawn();
    for published in ids {
        delivered(&db, published).await;
    }
    running.shutdown().await.expect("stops");
}

async fn attempts_are_spaced_by_the_backoff(db: Db) {
    let recorder = failing();
    let id = db.publish(&Task::named("hopeless")).await.id;
    let settings = (millis(100), millis(400));
    let running =
        relay!(db, TASKS, recorder; max_attempts(5), backoff(settings.0, settings.1), jitter(0.0))
            .spawn();
    in_state(&db, id, "dead").await;
    running.shutdown().await.expect("stops");
    let times: Vec<_> = recorder.calls().iter().map(|call| call.at).collect();
    let gaps: Vec<_> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
    // Due times are rounded to the millisecond on one of the databases.
    let wanted = [100, 200, 400, 400].map(|gap| millis(gap) - millis(2));
    assert!(
        gaps.len() == 4 && gaps.iter().zip(wanted).all(|(gap, least)| *gap >= least),
        "{gaps:?}"
    );
}

async fn jitter_spreads_the_delays_within_their_bounds(db: Db) {
    for (jitter, bounds) in [
        (0.0, 10_000..=10_000),
        (0.5, 5_000..=10_000),
        (1.0, 0..=10_000),
    ] {
        db.publish_all(&Task::numbered(40)).await;
        let relay = relay!(db, TASKS, failing(); backoff(secs(10), secs(60)), jitter(jitter));
        within(LONG, relay.drain()).await.expect("drains");
        let delays: Vec<_> = db
            .rows("attempts = 1 AND state = 'pending'")
            .await
            .iter()
            .map(delay)
            .collect();
        db.execute("DELETE FROM outbox").await;

        assert!(
            delays.len() >= 39,
            "one of them may have been due again: {}",
            delays.len()
        );
        // The time of the failure and the due time are read from the clock one after the other.
        let bounds = bounds.start() - 50..=bounds.end() + 1_000;
        assert!(
            delays.iter().all(|delay| bounds.contains(delay)),
            "jitter {jitter}: {delays:?}"
        );
        let (least, most) = (
            delays.iter().min().expect("some"),
            delays.iter().max().expect("some"),
        );
        if jitter > 0.0 {
            assert!(
                most - least > 2_000,
                "forty delays are spread out: {delays:?}"
            );
            // On SQLite, retries whose delays are within an eighth of each other share the longer one.
            let fewest = if matches!(db, Db::Sqlite(_)) { 4 } else { 11 };
            assert!(
                delays.iter().collect::<HashSet<_>>().len() >= fewest,
                "and differ: {delays:?}"
            );
        }
    }
}

async fn the_backoff_never_exceeds_its_cap(db: Db) {
    let id = insert(&db, "old", &[("attempts", "999")]).await;
    let relay =
        relay!(db, TASKS, failing(); max_attempts(2_000), backoff(secs(1), secs(300)), jitter(0.0));
    within(LONG, relay.drain()).await.expect("drains");
    let waiting = row(&db, id).await;
    assert_eq!(
        (waiting.state.as_str(), waiting.attempts),
        ("pending", 1_000)
    );
    let delay = delay(&waiting);
    assert!(
        (299_900..=301_000).contains(&delay),
        "the delay is {delay} ms, the cap 300 s"
    );
}

async fn retry_after_replaces_the_backoff_but_not_the_limit(db: Db) {
    let recorder =
        Recorder::new(|_| async { Err(HandlerError::retry_after(millis(300), "come back later")) });
    let id = db.publish(&Task::named("patient")).await.id;
    let running =
        relay!(db, TASKS, recorder; max_attempts(3), backoff(HARDLY_EVER, HARDLY_EVER), jitter(0.0)).spawn();
    let dead = in_state(&db, id, "dead").await;
    running.shutdown().await.expect("stops");
    let calls = recorder.calls();
    assert_eq!(
        (calls.len(), dead.attempts),
        (3, 3),
        "bounded by the attempts"
    );
    for pair in calls.windows(2) {
        let gap = pair[1].at - pair[0].at;
        assert!(gap >= millis(298), "{gap:?}, asked for 300 ms");
    }
}

async fn cancel_dead_letters_immediately_with_its_reason(db: Db) {
    let recorder =
        Recorder::new(|_| async { Err(HandlerError::dead_letter("the account is closed")) });
    let id = db.publish(&Task::named("pointless")).await.id;
    let counts = within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    let dead = row(&db, id).await;
    assert_eq!((counts.dead, counts.failed, recorder.starts(id)), (1, 0, 1));
    assert_eq!(
        (dead.state.as_str(), dead.attempts, dead.texts()),
        ("dead", 1, vec!["the account is closed"])
    );
}

async fn a_handler_error_carries_its_retry_decision(db: Db) {
    fn refused() -> Result<(), std::io::Error> {
        Err(std::io::Error::other("refused"))
    }
    let recorder = Recorder::new(|call: Call| async move {
        match call.name.as_str() {
            "cancelled" => refused().or_dead_letter()?,
            "later" => refused().or_retry_after(secs(1_000))?,
            _ => refused()?,
        }
        Ok(())
    });
    let [cancelled, later, plain] = ["cancelled", "later", "plain"].map(Task::named);
    let ids = db.publish_all(&[cancelled, later, plain]).await;
    let relay = relay!(db, TASKS, recorder; backoff(secs(100), secs(100)), jitter(0.0));
    within(LONG, relay.drain()).await.expect("drains");
    assert_eq!(row(&db, ids[0]).await.state, "dead");
    let (later, plain) = (row(&db, ids[1]).await, row(&db, ids[2]).await);
    assert_eq!(
        (later.state.as_str(), plain.state.as_str()),
        ("pending", "pending")
    );
    assert!((999_000..1_002_000).contains(&delay(&later)), "{later:?}");
    assert!((99_000..102_000).contains(&delay(&plain)), "{plain:?}");
    assert_eq!(plain.last_text(), "refused");
}

#[outbox::message(topic = "lab.strict")]
struct Strict {
    name: String,
}

#[derive(Debug)]
struct OwnError(&'static str);

impl std::fmt::Display for OwnError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0)
    }
}

impl std::error::Error for OwnError {}

fn judge(error: &OwnError) -> Decision {
    if error.0 == "fatal" {
        Decision::Cancel
    } else {
        Decision::Retry
    }
}

#[outbox::handler(topic = "lab.strict", timeout = "300ms", max_attempts = 2, backoff = "10ms..20ms", on_error = judge)]
async fn strict(
    message: Strict,
    State(recorder): State<Recorder>,
    delivery: outbox::Delivery,
) -> Result<(), OwnError> {
    let task = Task {
        name: message.name.clone(),
        number: 0,
    };
    // Only records the call through the suite's own handler. Its outcome does not matter here.
    let _ = outbox_tests::recorder::run_task(task, State(recorder), delivery).await;
    match message.name.as_str() {
        "fatal" => Err(OwnError("fatal")),
        "slow" => std::future::pending().await,
        _ => Err(OwnError("passing")),
    }
}

static STRICT: outbox::Router<Recorder> = outbox::router![strict];

async fn handler_settings_override_builder_settings(db: Db) {
    let recorder = Recorder::succeeding();
    let names = ["fatal", "slow", "passing"];
    let messages: Vec<_> = names
        .iter()
        .map(|name| Strict {
            name: (*name).to_owned(),
        })
        .collect();
    let ids = db.publish_all(&messages).await;
    let running = relay!(db, STRICT, recorder; max_attempts(50), backoff(secs(1_000), secs(1_000)), handler_timeout(secs(1_000))).spawn();
    let mut dead = Vec::new();
    for id in &ids {
        dead.push(in_state(&db, *id, "dead").await);
    }
    running.shutdown().await.expect("stops");
    let attempts: Vec<_> = dead.iter().map(|row| row.attempts).collect();
    assert_eq!(
        attempts,
        [1, 2, 2],
        "`on_error` cancelled the first, the others had `max_attempts`"
    );
    assert!(
        dead[1].last_text().contains("300ms"),
        "the timeout is the handler's: {:?}",
        dead[1].texts()
    );
    assert_eq!(dead[2].texts(), ["passing", "passing"]);
}

async fn the_last_ten_failures_are_kept(db: Db) {
    let recorder = Recorder::new(|call| async move {
        Err(HandlerError::retry(format!(
            "attempt {}",
            call.delivery.attempt()
        )))
    });
    let id = db.publish(&Task::named("stubborn")).await.id;
    let running =
        relay!(db, TASKS, recorder; max_attempts(13), backoff(millis(1), millis(1))).spawn();
    let dead = in_state(&db, id, "dead").await;
    running.shutdown().await.expect("stops");
    let expected: Vec<_> = (4..=13).map(|n| format!("attempt {n}")).collect();
    assert_eq!(dead.texts(), expected);
}

async fn any_text_of_an_error_can_be_stored(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        Err(match call.name.as_str() {
            "nul" => HandlerError::dead_letter("before\0after"),
            "long" => HandlerError::dead_letter("🦀".repeat(500_000)),
            "odd" => HandlerError::dead_letter("x".to_owned() + &"🦀".repeat(500_000)),
            _ => HandlerError::dead_letter("quotes ' \" \\ and \\u0000"),
        })
    });
    let tasks = ["nul", "long", "odd", "quotes"].map(Task::named);
    let ids = db.publish_all(&tasks).await;
    let counts = within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    assert_eq!(counts.dead, 4, "{counts:?}");
    let nul = row(&db, ids[0]).await;
    assert!(
        nul.last_text().contains("before") && nul.last_text().contains("after"),
        "{:?}",
        nul.texts()
    );
    for (id, start) in [(ids[1], "🦀🦀"), (ids[2], "x🦀🦀")] {
        let kept = row(&db, id).await;
        let text = kept.last_text();
        assert!(
            text.starts_with(start) && !text.contains('\u{fffd}'),
            "cut on a character boundary"
        );
        assert!(
            text.len() < 100_000,
            "{} bytes of an error are too many to keep",
            text.len()
        );
    }
    assert_eq!(
        row(&db, ids[3]).await.texts(),
        ["quotes ' \" \\ and \\u0000"]
    );
}

async fn a_bad_message_does_not_slow_the_good_ones(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        if call.name == "bad" {
            Err(HandlerError::retry("always"))
        } else {
            Ok(())
        }
    });
    let bad = db.publish(&Task::named("bad")).await.id;
    let good = db.publish_all(&Task::numbered(1_000)).await;
    let began = std::time::Instant::now();
    let running = relay!(db, TASKS, recorder; backoff(Duration::from_millis(200), secs(1)), jitter(0.0), max_attempts(1_000)).spawn();
    for id in [good[0], good[999]] {
        delivered(&db, id).await;
    }
    outbox_tests::eventually(LONG, || db.count("1 = 1"), |left| *left == 1).await;
    let before = recorder.starts(bad);
    // Each attempt is followed by a backoff of at least 200 ms.
    let most = began.elapsed().as_millis() as usize / 200 + 2;
    until(&db, bad, |row| {
        usize::try_from(row.attempts).is_ok_and(|attempts| attempts > before)
    })
    .await;
    running.shutdown().await.expect("stops");
    assert!(
        before <= most,
        "{before} attempts at the bad one while the good ones went through: no busy loop"
    );
    assert_eq!(
        recorder.calls().len() - recorder.starts(bad),
        1_000,
        "the good ones ran once"
    );
}

/// Builds a relay without the suite's short backoff.
async fn kit_with_defaults(db: &Db, recorder: &Recorder) -> Kit<Recorder> {
    let builder = each!(db, pool => Relay::builder("lab", pool, &MIXED));
    let builder = builder.state(recorder.clone()).outbox(&db.outbox());
    Kit::new(builder.build().await.expect("starts"))
}

async fn an_outage_of_ten_minutes_kills_no_message_by_default(db: Db) {
    let is_back = Gate::closed();
    let mail_server = is_back.clone();
    let recorder = Recorder::forgetful(move |_| {
        let answer = mail_server.is_open().then_some(());
        async move { answer.ok_or_else(|| HandlerError::retry("connection refused")) }
    });
    let kit = kit_with_defaults(&db, &recorder).await;
    db.publish_all(&Task::numbered(100)).await;
    for _ in 0..40 {
        kit.drain().await.expect("drains");
        kit.advance(secs(15)).await.expect("the clock moves");
    }
    is_back.open();
    kit.advance(secs(3_600)).await.expect("the clock moves");
    assert_eq!(kit.drain().await.expect("drains").delivered, 100);
}

async fn a_message_is_retried_for_about_a_day_and_keeps_ten_errors(db: Db) {
    let kit = kit_with_defaults(&db, &failing()).await;
    let id = db.publish(&Task::named("hopeless")).await.id;
    let mut delays = Vec::new();
    let dead = loop {
        kit.drain().await.expect("drains");
        let row = row(&db, id).await;
        if row.state == "dead" {
            break row;
        }
        delays.push(delay(&row));
        kit.advance(secs(3_600)).await.expect("the clock moves");
    };
    assert_eq!((dead.attempts, dead.errors.len()), (60, 10));
    // The sum of the random delays has a standard deviation of two hours.
    let hours = delays.iter().sum::<i64>() / 3_600_000;
    assert!((12..36).contains(&hours), "{delays:?}");
}

async fn a_passing_topic_has_ten_attempts_unless_a_number_is_set(db: Db) {
    let judge = Judge::new(Duration::ZERO, |_, _, _| Err(HandlerError::retry("no")));
    let relays = [
        (relay!(db, ACCOUNTS, judge), 10),
        (relay!(db, ACCOUNTS, judge; max_attempts(12)), 12),
    ];
    for (relay, attempts) in relays {
        let (account, number) = ("a".to_owned(), 1);
        let id = db.publish(&Passing { account, number }).await.id;
        let relay = relay.spawn();
        assert_eq!(in_state(&db, id, "dead").await.attempts, attempts);
        relay.shutdown().await.expect("stops");
    }
}

async fn a_crash_in_an_isolated_run_is_final_from_the_tenth_attempt(db: Db) {
    let expired = db.ago(secs(1));
    // The third crash in a row is the first one in an isolated run.
    for (attempts, crashes, dead) in [(9, 9, 0), (10, 10, 1), (30, 2, 0), (30, 3, 1)] {
        let [attempts, crashes] = [attempts, crashes].map(|number: u32| number.to_string());
        let columns = [
            ("state", "'processing'"),
            ("attempts", &attempts),
            ("unsettled", &crashes),
            ("leased_until", &expired),
        ];
        insert(&db, "suspect", &columns).await;
        let counts = drained(&relay!(db, TASKS, Recorder::succeeding())).await;
        let ended = (counts.dead, counts.delivered);
        assert_eq!(ended, (dead, 1 - dead), "{crashes} of {attempts}");
    }
}

//! Which schedules `testing::explore` tries, and how it ends.

use std::{
    assert_matches,
    sync::{Arc, Mutex},
};

use outbox::{
    Delivery, HandlerError, Relay, Router, State,
    testing::{self, ExploreError, Explored, Kit, Recording},
};
use outbox_tests::{Db, each, on_every_database, wait::secs};

use crate::receive::log::Log;

on_every_database! {
    unordered_messages_are_repeated_and_swapped,
    no_schedule_breaks_a_declared_order,
    a_retry_hides_no_schedule_and_waits_for_no_rate,
    a_message_never_precedes_its_cause,
    a_postponed_message_is_tried_again_after_each_other_delivery,
    messages_that_a_relay_would_not_claim_stay_undelivered,
    received_and_forwarded_messages_are_explored,
    a_search_says_that_it_stopped_at_its_limit,
    an_unstable_observation_is_not_blamed_on_a_schedule,
    an_empty_or_endless_scenario_is_an_error,
}

#[derive(Clone, outbox::FromRef)]
struct App {
    db: Db,
    calls: Arc<Mutex<String>>,
    log: Log,
    sink: Recording,
}

impl App {
    /// Records the call. The letter `p` publishes `c`, `r` does so at its second call, `x` dies, `u` stays unavailable, and `w`
    /// is postponed until `a` was called.
    async fn handle(&self, letter: char) -> Result<(), HandlerError> {
        self.calls.lock().expect("not poisoned").push(letter);
        match letter {
            'r' if *self.calls.lock().expect("not poisoned") == "r" => {
                return Err(HandlerError::retry("not yet"));
            }
            'p' | 'r' => _ = self.db.publish(&Plain(1, 'c')).await,
            'x' => return Err(HandlerError::dead_letter("refused")),
            'w' if !self.calls.lock().expect("not poisoned").contains('a') => {
                return Err(HandlerError::postpone(secs(60), "too early"));
            }
            'u' => return Err(HandlerError::unavailable("down")),
            _ => {}
        }
        Ok(())
    }
}

macro_rules! handled {
    ($($handler:ident($($option:tt)*): $name:ident($($argument:tt)*), $is_ordered:literal;)*) => {$(
        #[outbox::message($($argument)*)]
        struct $name(#[outbox(key)] u8, char);

        #[outbox::handler($($option)*)]
        async fn $handler(message: $name, State(app): State<App>, delivery: Delivery) -> Result<(), HandlerError> {
            assert_eq!(delivery.position().is_some(), $is_ordered);
            app.handle(message.1).await
        }
    )*};
}

handled! {
    plain(): Plain(topic = "plain"), false;
    once(max_attempts = 1): Once(topic = "once"), false;
    twice(max_attempts = 2, rate = "1/h"): Twice(topic = "twice"), false;
    left(): Left(topic = "left", ordered(group = "both")), true;
    right(): Right(topic = "right", ordered(group = "both")), true;
    passing(subscriber = "audit"): Passing(topic = "passing", ordered(pass)), true;
}

#[outbox::message(topic = "sent", ordered)]
struct Sent(#[outbox(key)] u8);

static ROUTER: Router<App> = outbox::router![plain, once, twice, left, right, passing, Sent => Recording; receives Plain from Log];

async fn start(db: &Db) -> (Kit<App>, App) {
    db.execute("DELETE FROM outbox").await;
    let app = App {
        db: db.clone(),
        calls: Arc::default(),
        log: Log::new("log"),
        sink: Recording::new(),
    };
    let relay = each!(db, pool => Relay::builder("lab", pool, &ROUTER))
        .outbox(&db.outbox())
        .state(app.clone());
    (Kit::new(relay.build().await.expect("builds")), app)
}

#[derive(outbox::Event)]
enum Any {
    Plain(Plain),
    Once(Once),
    Twice(Twice),
    Left(Left),
    Right(Right),
    Passing(Passing),
}

async fn start_with(db: &Db, messages: &[Any]) -> (Kit<App>, App) {
    let started = start(db).await;
    db.publish_all(messages).await;
    started
}

fn unordered(letters: &str) -> Vec<Any> {
    letters
        .chars()
        .map(|letter| Any::Plain(Plain(1, letter)))
        .collect()
}

/// Returns the calls of each schedule, without the plain runs.
async fn schedules(db: &Db, messages: &[Any]) -> (String, Explored) {
    let mut runs = Vec::new();
    let observe = async |app: App| runs.push(app.calls.lock().expect("not poisoned").clone());
    let explored = testing::explore(async || start_with(db, messages).await, observe)
        .await
        .expect("observes nothing");
    assert_eq!(
        (explored.tried + 2, explored.is_complete()),
        (runs.len(), true)
    );
    (runs[2..].join(" "), explored)
}

async fn unordered_messages_are_repeated_and_swapped(db: Db) {
    assert_eq!(
        schedules(&db, &unordered("abc")).await.0,
        "aabc abbc abcc bac abac acb abcb bca cab abca"
    );
    let once = [Any::Once(Once(1, 'a')), Any::Once(Once(1, 'b'))];
    assert_eq!(schedules(&db, &once).await.0, "ba");
}

async fn no_schedule_breaks_a_declared_order(db: Db) {
    let left = |key, letter| Any::Left(Left(key, letter));
    let group = [
        left(1, 'a'),
        left(1, 'b'),
        Any::Right(Right(1, 'c')),
        left(1, 'd'),
    ];
    assert_eq!(
        schedules(&db, &group).await.0,
        "aabcd abbcd abccd abcdd ababcd"
    );
    let keys = [left(1, 'a'), left(1, 'b'), left(2, 'z')];
    assert_eq!(
        schedules(&db, &keys).await.0,
        "aabz abbz abzz ababz azb abzb zab abzab"
    );
}

async fn a_retry_hides_no_schedule_and_waits_for_no_rate(db: Db) {
    assert_eq!(
        schedules(&db, &[Any::Twice(Twice(1, 'r'))]).await.0,
        "rrrcc rrcc rrcrc"
    );
}

async fn a_postponed_message_is_tried_again_after_each_other_delivery(db: Db) {
    let waits = || Any::Left(Left(1, 'w'));
    assert_eq!(
        schedules(&db, &[waits(), Any::Plain(Plain(1, 'a'))])
            .await
            .1
            .undelivered,
        0
    );
    assert_eq!(
        schedules(&db, &[waits(), Any::Plain(Plain(1, 'b'))])
            .await
            .1
            .undelivered,
        1
    );
}

async fn a_message_never_precedes_its_cause(db: Db) {
    assert_eq!(
        schedules(&db, &unordered("pa")).await.0,
        "ppacc paac pacc apc papcc pca paca pacpc"
    );
}

async fn messages_that_a_relay_would_not_claim_stay_undelivered(db: Db) {
    let (runs, explored) =
        schedules(&db, &[Any::Left(Left(1, 'x')), Any::Right(Right(1, 'a'))]).await;
    assert_eq!(
        (&*runs, explored.dead_letters, explored.undelivered),
        ("xx", 1, 1)
    );
    let (runs, _) = schedules(
        &db,
        &['x', 'a'].map(|letter| Any::Passing(Passing(1, letter))),
    )
    .await;
    assert_eq!(runs, "xxa xaa xxa");

    db.execute("INSERT INTO outbox_pauses (topic) VALUES ('left')")
        .await;
    let scenario = async || {
        let started = start_with(
            &db,
            &[
                Any::Left(Left(1, 'a')),
                Any::Right(Right(1, 'b')),
                Any::Plain(Plain(1, 'c')),
            ],
        )
        .await;
        db.execute("INSERT INTO outbox (topic, payload) VALUES ('unserved', '1')")
            .await;
        let mut tx = db.begin().await;
        Plain(1, 'd')
            .publication()
            .to(&db.outbox())
            .delay(secs(3_600))
            .publish(&mut tx)
            .await
            .expect("publishes");
        tx.commit().await;
        (started.0.allow_unrouted(), started.1)
    };
    let explored = testing::explore(scenario, async |_| ())
        .await
        .expect("observes nothing");
    assert_eq!((explored.tried, explored.undelivered), (1, 4));
}

async fn received_and_forwarded_messages_are_explored(db: Db) {
    let scenario = async || {
        let (kit, app) = start(&db).await;
        for letter in ['a', 'b'] {
            kit.receive(&uuid::Uuid::new_v4().to_string(), &Plain(1, letter))
                .await
                .expect("stores");
        }
        db.publish(&Sent(1)).await;
        (kit, app)
    };
    let last = testing::explore(scenario, async |app| {
        app.calls.lock().expect("not poisoned").pop()
    })
    .await;
    let report = last.expect_err("depends on the order").to_string();
    assert!(
        report.contains("in the service that publishes them"),
        "{report}"
    );
    let sent = testing::explore(scenario, async |app| app.sink.sent().len()).await;
    let report = sent.expect_err("counts a duplicate").to_string();
    assert!(
        report.contains("#3 `sent` (key \"1\") is delivered twice"),
        "{report}"
    );
}

async fn a_search_says_that_it_stopped_at_its_limit(db: Db) {
    let mut runs = 0;
    let scenario = async || start_with(&db, &unordered("abc")).await;
    let explored = testing::explore_up_to(2, scenario, async |_| runs += 1)
        .await
        .expect("observes nothing");
    assert_eq!(
        (
            runs,
            explored.tried,
            explored.untried,
            explored.is_complete()
        ),
        (4, 2, 8, false)
    );
}

async fn an_unstable_observation_is_not_blamed_on_a_schedule(db: Db) {
    for stable_runs in [1, 2] {
        let mut runs = 0..;
        let clock = async |_| runs.next() < Some(stable_runs);
        let result = testing::explore(async || start_with(&db, &unordered("a")).await, clock).await;
        assert_matches!(result, Err(ExploreError::Unstable { .. }));
    }
}

async fn an_empty_or_endless_scenario_is_an_error(db: Db) {
    for (letters, expected) in [
        ("", "no message that the relay can deliver"),
        ("u", "`plain` are still due after 300 deliveries"),
    ] {
        let result = testing::explore(
            async || start_with(&db, &unordered(letters)).await,
            async |_| (),
        )
        .await;
        let error = result.expect_err(expected);
        assert!(error.to_string().contains(expected), "{error}");
    }
}

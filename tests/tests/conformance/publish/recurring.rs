//! Recurring messages: each tick is published once.

use std::{
    sync::Barrier,
    time::{Duration, SystemTime},
};

use outbox::{
    Delivery, HandlerError, Schedule, State, Tick, relay::Health, schedule, testing::Kit,
};
use outbox_tests::{
    Db, Recorder, eventually,
    keys::Keys,
    on_every_database, relay, trace, try_relay,
    wait::{LONG, secs, within},
};
use tokio::sync::Mutex;

use crate::{
    metrics_recorder::recorded,
    support::{all_delivered, drained, troubled},
};

on_every_database! {
    all: [
        a_new_schedule_publishes_no_past_ticks,
        a_tick_is_not_published_again_after_it_was_delivered,
        concurrent_relays_publish_a_tick_once,
        after_an_outage_the_latest_tick_is_published,
        after_an_outage_each_tick_is_published_if_asked_for,
        a_running_relay_publishes_missed_ticks,
        in_the_kit_a_whole_period_gives_one_tick,
    ],
    direct: [the_error_names_the_privileges_that_a_schedule_needs, a_last_tick_in_the_future_is_reported],
    sqlite: [
        a_tick_whose_message_cannot_be_built_blocks_no_other_message,
        a_tick_whose_message_cannot_be_built_blocks_no_earlier_tick,
        an_invalid_schedule_is_rejected,
        a_sealed_type_is_scheduled_only_with_a_seal,
        a_second_schedule_adds_to_the_first,
        a_relay_logs_scheduled_topics_that_have_no_handler,
        missed_ticks_are_counted,
        the_kit_keeps_due_ticks_across_steps_without_a_drain,
    ]
}

const YEAR: Duration = secs(365 * 24 * 3_600);

/// A message that needs no conversion from a tick.
#[outbox::message(topic = "lab.yearly")]
struct Yearly {
    at: Tick,
}

/// A message with a conversion.
#[outbox::message(topic = "lab.day")]
struct Day {
    day: String,
}

impl From<Tick> for Day {
    fn from(tick: Tick) -> Self {
        Self {
            day: tick.date().to_owned(),
        }
    }
}

/// A message that two relays construct at the same time.
#[outbox::message(topic = "lab.meeting")]
struct Meeting {}

static MEET: Barrier = Barrier::new(2);

impl From<Tick> for Meeting {
    fn from(tick: Tick) -> Self {
        if tick.time() < SystemTime::now() {
            // The other relay may need this worker thread in order to reach this point.
            tokio::task::block_in_place(|| MEET.wait());
        }
        Self {}
    }
}

#[outbox::message(topic = "lab.impossible")]
struct Impossible {}

impl From<Tick> for Impossible {
    fn from(tick: Tick) -> Self {
        // Construction succeeds for a future tick, so building the relay does not fail.
        assert!(tick.time() > SystemTime::now(), "can't be made");
        Self {}
    }
}

/// Cannot be constructed from the latest tick.
#[outbox::message(topic = "lab.day")]
struct OldDay {
    day: String,
}

impl From<Tick> for OldDay {
    fn from(tick: Tick) -> Self {
        let age = tick.time().elapsed();
        assert!(
            age.is_err() || age.is_ok_and(|age| age > YEAR),
            "can't be made"
        );
        Self {
            day: tick.date().to_owned(),
        }
    }
}

/// Does not match the type that the handler of its topic takes.
#[outbox::message(topic = "lab.day")]
struct OtherDay {}

impl From<Tick> for OtherDay {
    fn from(_: Tick) -> Self {
        Self {}
    }
}

#[outbox::handler]
async fn note_yearly(
    yearly: Yearly,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    let age = yearly.at.time().elapsed()?.as_secs() / YEAR.as_secs();
    recorder
        .run(yearly.at.to_string(), age.try_into()?, delivery)
        .await
}

#[outbox::handler]
async fn note_day(
    day: Day,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(day.day, 0, delivery).await
}

#[outbox::handler]
async fn note_meeting(
    _: Meeting,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run("meeting".to_owned(), 0, delivery).await
}

static ROUTER: outbox::Router<Recorder> = outbox::router![note_yearly, note_day, note_meeting];

/// Returns whichever of the two schedules is months away from today, in both directions.
fn far_away(january: Schedule, july: Schedule) -> Schedule {
    let days = SystemTime::UNIX_EPOCH.elapsed().expect("a time").as_secs() / (24 * 3_600);
    if (days * 4 % 1_461 / 4).abs_diff(183) < 91 {
        january
    } else {
        july
    }
}

fn yearly() -> Schedule {
    far_away(
        schedule![Yearly at "0 0 1 1 *" in "Europe/Berlin"],
        schedule![Yearly at "0 0 1 7 *" in "Europe/Berlin"],
    )
}

async fn a_new_schedule_publishes_no_past_ticks(db: Db) {
    let relay = relay!(db, ROUTER, Recorder::succeeding(); schedule(yearly()));
    for _ in 0..2 {
        assert_eq!(drained(&relay).await.delivered, 0);
    }
}

async fn a_tick_is_not_published_again_after_it_was_delivered(db: Db) {
    let recorder = Recorder::succeeding();
    let first = relay!(db, ROUTER, recorder; schedule(yearly()));
    let second = relay!(db, ROUTER, recorder; schedule(yearly()));
    drained(&first).await;
    let kit = Kit::new(first.clone());
    kit.advance(YEAR).await.expect("the clock moves");
    assert_eq!(drained(&first).await.delivered, 1);
    assert_eq!(db.count("1 = 1").await, 0, "nothing is left of it");
    assert_eq!(drained(&second).await.delivered, 0);
    kit.advance(secs(1)).await.expect("the clock moves");
    assert_eq!(drained(&first).await.delivered, 0, "as after a retry");

    kit.advance(YEAR).await.expect("the clock moves");
    assert_eq!(drained(&second).await.delivered, 1, "the next tick");
    assert_eq!(drained(&first).await.delivered, 0);
}

async fn concurrent_relays_publish_a_tick_once(db: Db) {
    // When tests share a process, as under `cargo test`, another database's relays would otherwise wait at `MEET` together with these.
    static ALONE: Mutex<()> = Mutex::const_new(());
    let _alone = ALONE.lock().await;
    let schedule = || {
        far_away(
            schedule![Meeting at "0 0 1 1 *" in "UTC"],
            schedule![Meeting at "0 0 1 7 *" in "UTC"],
        )
    };
    let recorder = Recorder::succeeding();
    let first = relay!(db, ROUTER, recorder; schedule(schedule()));
    let second = relay!(db, ROUTER, recorder; schedule(schedule()));
    drained(&first).await;
    let kit = Kit::new(first.clone());
    kit.advance(YEAR).await.expect("the clock moves");
    // Each relay constructs the message before it can know that the other is doing the same.
    tokio::join!(drained(&first), drained(&second));
    drained(&first).await;
    assert_eq!(recorder.calls().len(), 1);
}

async fn after_an_outage_the_latest_tick_is_published(db: Db) {
    let recorder = Recorder::succeeding();
    let ((), said) = trace::listened({
        let recorder = recorder.clone();
        move || async move {
            let db = db.reopened().await;
            let relay = relay!(db, ROUTER, recorder; schedule(yearly()));
            drained(&relay).await;
            let kit = Kit::new(relay.clone());
            kit.advance(3 * YEAR).await.expect("the clock moves");
            assert_eq!(drained(&relay).await.delivered, 1);
            assert_eq!(drained(&relay).await.delivered, 0);
        }
    })
    .await;
    let calls = recorder.calls();
    assert_eq!(calls[0].number, 0, "the latest: {calls:?}");
    let missed = said.iter().filter(|line| line.contains("2 older ones"));
    assert_eq!(missed.count(), 1, "{said:#?}");
}

async fn after_an_outage_each_tick_is_published_if_asked_for(db: Db) {
    let recorder = Recorder::succeeding();
    let schedule = far_away(
        schedule![Day at "0 0 1 1 *" in "Europe/Berlin" catch_up = "all"],
        schedule![Day at "0 0 1 7 *" in "Europe/Berlin" catch_up = "all"],
    );
    let relay = relay!(db, ROUTER, recorder; schedule(schedule));
    drained(&relay).await;
    let kit = Kit::new(relay.clone());
    kit.advance(3 * YEAR).await.expect("the clock moves");
    assert_eq!(drained(&relay).await.delivered, 3);
    let mut days: Vec<_> = recorder.calls().into_iter().map(|call| call.name).collect();
    days.sort();
    days.dedup();
    assert_eq!(days.len(), 3, "{days:?}");
    assert!(days.iter().all(|day| day.ends_with("-01")), "{days:?}");
}

async fn a_running_relay_publishes_missed_ticks(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, ROUTER, recorder; schedule(yearly()));
    drained(&relay).await;
    let kit = Kit::new(relay.clone());
    kit.advance(YEAR).await.expect("the clock moves");
    let running = relay.spawn();
    recorder.started(1).await;
    all_delivered(&db).await;
    let counts = within(LONG, running.shutdown()).await.expect("stops");
    assert_eq!(counts.delivered, 1);
}

/// A daily pattern whose latest tick was this many minutes ago.
fn daily(minutes_ago: u64) -> String {
    let minutes = SystemTime::UNIX_EPOCH.elapsed().expect("a time").as_secs() / 60 - minutes_ago;
    format!("{} {} * * *", minutes % 60, minutes / 60 % 24)
}

async fn in_the_kit_a_whole_period_gives_one_tick(db: Db) {
    // Three days, each in steps of these hours.
    let days: [&[u64]; 3] = [&[24], &[4; 6], &[1, 21, 2]];
    let mut wrong = Vec::new();
    for minutes_ago in [10, 5 * 60, 23 * 60] {
        for (first_day, settles_first) in [(0, false), (1, false), (1, true)] {
            db.execute("DELETE FROM outbox_schedules").await;
            let schedule = Schedule::default().topic("lab.yearly", &daily(minutes_ago), "UTC");
            let recorder = Recorder::succeeding();
            let kit = Kit::new(relay!(db, ROUTER, recorder; schedule(schedule.expect("is valid"))));
            if settles_first {
                assert_eq!(kit.settle().await.expect("settles").delivered, 0);
            }
            let mut ticks = Vec::new();
            for steps in days.iter().cycle().skip(first_day).take(3) {
                let mut delivered = 0;
                for hours in *steps {
                    kit.advance(secs(hours * 3_600))
                        .await
                        .expect("the clock moves");
                    delivered += kit.drain().await.expect("drains").delivered;
                }
                ticks.push(delivered);
            }
            if ticks != [1, 1, 1] {
                wrong.push((minutes_ago, first_day, settles_first, ticks));
            }
            for call in recorder.calls() {
                let tick: Tick = call.name.parse().expect("a tick");
                let age = tick.time().elapsed().expect("is in the past");
                assert!(age < secs(24 * 3_600), "{tick} is not the latest tick");
            }
        }
    }
    assert_eq!(wrong, []);
}

async fn the_kit_keeps_due_ticks_across_steps_without_a_drain(db: Db) {
    let schedule = Schedule::default().topic_catching_up("lab.yearly", &daily(10), "UTC");
    let kit =
        Kit::new(relay!(db, ROUTER, Recorder::succeeding(); schedule(schedule.expect("is valid"))));
    for days in [3, 2] {
        for _ in 0..days * 6 {
            kit.advance(secs(4 * 3_600)).await.expect("the clock moves");
        }
        assert_eq!(kit.settle().await.expect("settles").delivered, days);
    }
}

async fn a_tick_whose_message_cannot_be_built_blocks_no_other_message(db: Db) {
    let schedule = || {
        far_away(
            schedule![Impossible at "0 0 1 1 *" in "UTC", Day at "0 0 1 1 *" in "UTC"],
            schedule![Impossible at "0 0 1 7 *" in "UTC", Day at "0 0 1 7 *" in "UTC"],
        )
    };
    let recorder = Recorder::succeeding();
    let relay = relay!(db, ROUTER, recorder; schedule(schedule()));
    drained(&relay).await;
    let kit = Kit::new(relay.clone());
    kit.advance(YEAR).await.expect("the clock moves");
    assert_eq!(drained(&relay).await.delivered, 1);
    let running = relay.spawn();
    let health = eventually(
        LONG,
        || async { relay.health() },
        |health| matches!(health, Health::Degraded(_)),
    );
    let health = format!("{:?}", health.await);
    assert!(health.contains("`From<outbox::Tick>` panicked"), "{health}");
    within(LONG, running.shutdown()).await.expect("stops");
}

async fn a_tick_whose_message_cannot_be_built_blocks_no_earlier_tick(db: Db) {
    let schedule = far_away(
        schedule![OldDay at "0 0 1 1 *" in "UTC" catch_up = "all"],
        schedule![OldDay at "0 0 1 7 *" in "UTC" catch_up = "all"],
    );
    let relay = relay!(db, ROUTER, Recorder::succeeding(); schedule(schedule));
    drained(&relay).await;
    let kit = Kit::new(relay.clone());
    kit.advance(3 * YEAR).await.expect("the clock moves");
    assert_eq!(drained(&relay).await.delivered, 2);
    assert_eq!(drained(&relay).await.delivered, 0);
}

async fn an_invalid_schedule_is_rejected(db: Db) {
    for (schedule, expected) in [
        (
            schedule![Yearly at "0 0 1 1 *" in "Europe/Berln"],
            "\"Europe/Berln\" is not a time zone known to this process",
        ),
        (
            schedule![Yearly at "0 0 30 2 *" in "UTC"],
            "never matches a date",
        ),
        (
            schedule![Yearly at "0 0 * * *" in "UTC", Yearly at "0  0 * * *" in "UTC"],
            "the same entry is also listed at tests/tests/conformance/publish/recurring.rs:",
        ),
        (
            schedule![OtherDay at "0 0 * * *" in "UTC"],
            "its handler `note_day` can't decode the payload that is built from a tick",
        ),
    ] {
        let refused = try_relay!(db, ROUTER, Recorder::succeeding(); schedule(schedule));
        let error = refused.expect_err("is refused");
        assert!(error.is_config(), "{error}");
        let error = error.to_string();
        assert!(error.contains(expected), "{error}");
        assert!(error.contains("recurring.rs:"), "it says where: {error}");
    }
    let by_topic = Schedule::default()
        .topic("lab.day", "0 0 * * *", "UTC")
        .expect("is valid");
    let refused = try_relay!(db, ROUTER, Recorder::succeeding(); schedule(by_topic));
    let error = refused.expect_err("is refused").to_string();
    assert!(
        error.contains("list the message's type in `schedule!`"),
        "{error}"
    );
}

#[outbox::message(topic = "lab.day", sealed)]
struct SecretDay {
    day: String,
}

impl From<Tick> for SecretDay {
    fn from(tick: Tick) -> Self {
        let Day { day } = tick.into();
        Self { day }
    }
}

async fn a_sealed_type_is_scheduled_only_with_a_seal(db: Db) {
    let secret = || {
        far_away(
            schedule![SecretDay at "0 0 1 1 *" in "UTC"],
            schedule![SecretDay at "0 0 1 7 *" in "UTC"],
        )
    };
    // A dead letter keeps the row, which shows how it was stored.
    let dying = Recorder::new(|_| async { Err(HandlerError::dead_letter("never")) });
    let error = try_relay!(db, ROUTER, dying; schedule(secret())).expect_err("it has no seal");
    assert!(error.is_config(), "{error}");
    assert!(error.to_string().contains("are `sealed`"), "{error}");

    let sealing = Keys::named("2026").outbox(&db);
    let relay = relay!(db, ROUTER, dying; outbox(&sealing), schedule(secret()));
    drained(&relay).await;
    let kit = Kit::new(relay.clone());
    kit.advance(YEAR).await.expect("the clock moves");
    drained(&relay).await;
    assert_eq!(dying.calls().len(), 1);
    assert_eq!(db.count("sealed").await, 1);
}

async fn a_second_schedule_adds_to_the_first(db: Db) {
    let other = far_away(
        schedule![Day at "0 0 1 1 *" in "UTC"],
        schedule![Day at "0 0 1 7 *" in "UTC"],
    );
    let relay = relay!(db, ROUTER, Recorder::succeeding(); schedule(yearly()), schedule(other));
    drained(&relay).await;
    let kit = Kit::new(relay.clone());
    kit.advance(YEAR).await.expect("the clock moves");
    assert_eq!(drained(&relay).await.delivered, 2);
}

async fn a_relay_logs_scheduled_topics_that_have_no_handler(db: Db) {
    let ((), said) = trace::listened(move || async move {
        let db = db.reopened().await;
        let schedule = Schedule::default()
            .topic("lab.nobodys", "0 0 * * *", "UTC")
            .expect("is valid");
        drop(relay!(db, ROUTER, Recorder::succeeding(); schedule(schedule)));
    })
    .await;
    let lines = said
        .iter()
        .filter(|line| line.contains("for which it has no handler"));
    assert_eq!(lines.count(), 1, "{said:#?}");
}

async fn missed_ticks_are_counted(db: Db) {
    let told = recorded(move || async move {
        let db = db.reopened().await;
        let relay = relay!(db, ROUTER, Recorder::succeeding(); schedule(yearly()));
        drained(&relay).await;
        let kit = Kit::new(relay.clone());
        kit.advance(3 * YEAR).await.expect("the clock moves");
        drained(&relay).await;
    })
    .await;
    let missed = told.get("outbox_missed_ticks_total topic=lab.yearly");
    assert_eq!(missed, Some(&2.0), "{told:?}");
}

async fn the_error_names_the_privileges_that_a_schedule_needs(db: Db) {
    let Db::Postgres(inner) = &db else {
        unreachable!("this test is for Postgres")
    };
    let role = format!("{}_relay", inner.name());
    db.execute(&format!(
        "CREATE ROLE {role} LOGIN; GRANT SELECT, UPDATE, DELETE ON outbox TO {role}; \
         GRANT SELECT ON outbox_history, outbox_pauses, outbox_outages, outbox_settings TO {role}; \
         GRANT SELECT ON outbox_subscribers, outbox_lanes TO {role}; GRANT SELECT, INSERT, UPDATE ON outbox_topics TO {role}; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON outbox_relays TO {role}"
    ))
    .await;
    let limited = db.as_role(&role);
    let without = try_relay!(limited, ROUTER, Recorder::succeeding());
    assert!(without.is_ok(), "{without:?}");
    let refused = try_relay!(limited, ROUTER, Recorder::succeeding(); schedule(yearly()));
    let error = refused.expect_err("it could never publish").to_string();
    assert!(error.contains("INSERT on \"public\".\"outbox\""), "{error}");
    let (_, grants) = error.split_once("run: ").expect("what to do");
    db.execute(grants).await;
    let relay = relay!(limited, ROUTER, Recorder::succeeding(); schedule(yearly()));
    drained(&relay).await;
    let moved = "UPDATE outbox_schedules SET last_tick = last_tick - interval '365 days'";
    db.execute(moved).await;
    assert_eq!(drained(&relay).await.delivered, 1);
    db.execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

async fn a_last_tick_in_the_future_is_reported(db: Db) {
    let relay = relay!(db, ROUTER, Recorder::succeeding(); schedule(yearly()));
    drained(&relay).await;
    db.execute("UPDATE outbox_schedules SET last_tick = last_tick + interval '3 years'")
        .await;
    let relay = relay.spawn();
    troubled(&relay, "its last tick is in the future").await;
    db.execute("DELETE FROM outbox_schedules").await;
    eventually(
        LONG,
        || async { relay.health() },
        |health| matches!(health, Health::Live),
    )
    .await;
}

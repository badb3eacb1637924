//! Recurring messages whose pattern is changed, changed back, or read differently by a crontab.

use std::time::SystemTime;

use outbox::{Relay, Schedule, Tick, schedule, testing::Kit};
use outbox_tests::{Db, on_every_database, relay, wait::secs};

use crate::support::drained;

on_every_database! {
    all: [
        a_pattern_that_comes_back_does_not_catch_up_on_its_replacement,
        patterns_that_run_side_by_side_catch_up_after_an_outage,
        upgrading_another_service_during_an_outage_loses_no_tick,
        a_running_pattern_loses_no_tick_to_one_that_was_added_beside_it,
    ],
    sqlite: [a_handwritten_conversion_takes_precedence],
}

#[outbox::message(topic = "lab.report")]
struct Report {
    at: Tick,
}

#[outbox::handler]
async fn report(_: Report) {}

static ROUTER: outbox::Router = outbox::router![report];

/// Two yearly patterns whose dates are months away, so that no real tick occurs during a test.
fn patterns() -> [Schedule; 2] {
    let days = SystemTime::UNIX_EPOCH.elapsed().expect("a time").as_secs() / 86_400;
    let is_near_july = (days * 4 % 1_461 / 4).abs_diff(183) < 91;
    if is_near_july {
        [
            schedule![Report at "0 6 1 1 *" in "UTC" catch_up = "all"],
            schedule![Report at "0 7 1 1 *" in "UTC" catch_up = "all"],
        ]
    } else {
        [
            schedule![Report at "0 6 1 7 *" in "UTC" catch_up = "all"],
            schedule![Report at "0 7 1 7 *" in "UTC" catch_up = "all"],
        ]
    }
}

async fn deploy(db: &Db, schedule: &Schedule) -> Relay<()> {
    relay!(db, ROUTER, (); schedule(schedule.clone()))
}

async fn let_years_pass(relay: &Relay<()>, years: u64) {
    let kit = Kit::new(relay.clone());
    kit.advance(secs(years * 365 * 86_400))
        .await
        .expect("the clock moves");
}

async fn a_pattern_that_comes_back_does_not_catch_up_on_its_replacement(db: Db) {
    let [six, seven] = patterns();
    for schedule in [&six, &seven, &six, &seven] {
        let relay = deploy(&db, schedule).await;
        assert_eq!(drained(&relay).await.delivered, 0);
        let_years_pass(&relay, 4).await;
        assert_eq!(drained(&relay).await.delivered, 4);
    }
}

async fn patterns_that_run_side_by_side_catch_up_after_an_outage(db: Db) {
    let [six, seven] = patterns();
    let relays = [deploy(&db, &six).await, deploy(&db, &seven).await];
    for expected in [0, 1] {
        for relay in &relays {
            assert_eq!(drained(relay).await.delivered, expected);
        }
        let_years_pass(&relays[0], if expected == 0 { 1 } else { 3 }).await;
    }
    for schedule in [&seven, &six] {
        assert_eq!(drained(&deploy(&db, schedule).await).await.delivered, 3);
    }
}

async fn a_running_pattern_loses_no_tick_to_one_that_was_added_beside_it(db: Db) {
    let [six, seven] = patterns();
    let relays = [deploy(&db, &six).await, deploy(&db, &seven).await];
    for relay in &relays {
        assert_eq!(drained(relay).await.delivered, 0);
    }
    let_years_pass(&relays[0], 1).await;
    for relay in relays.iter().rev() {
        assert_eq!(drained(relay).await.delivered, 1);
    }
}

async fn upgrading_another_service_during_an_outage_loses_no_tick(db: Db) {
    let [six, seven] = patterns();
    let relays = [deploy(&db, &six).await, deploy(&db, &seven).await];
    for relay in &relays {
        assert_eq!(drained(relay).await.delivered, 0);
    }
    // Tables that were upgraded may not say when a pattern was enabled.
    db.execute("UPDATE outbox_schedules SET enabled_at = NULL")
        .await;
    let_years_pass(&relays[0], 3).await;
    for schedule in [&seven, &six] {
        assert_eq!(drained(&deploy(&db, schedule).await).await.delivered, 3);
    }
}

#[test]
fn a_step_that_a_crontab_reads_differently_is_refused_with_both_repairs() {
    let add = |pattern: &str| Schedule::default().topic("lab.report", pattern, "UTC");
    for (pattern, repairs) in [
        ("0 0 1-7 * */7", ["0 0 1-7 * +*/7", "0 0 1-7 * 0-6/7"]),
        ("0 0 */2 * MON", ["0 0 */2 * +MON", "0 0 1-31/2 * MON"]),
        ("0 0 */2 * */3", ["0 0 */2 * +*/3", "0 0 1-31/2 * 0-6/3"]),
    ] {
        let error = add(pattern).expect_err("is refused").to_string();
        for repair in repairs {
            assert!(error.contains(&format!("{repair:?}")), "{error}");
            add(repair).expect("is valid");
        }
    }
    for pattern in ["0 0 */2 * *", "0 0 * * */2", "0 0 13 * FRI"] {
        add(pattern).expect("means the same in a crontab");
    }
}

#[outbox::message(topic = "lab.epoch")]
struct Epoch {
    at: Tick,
}

impl From<Tick> for Epoch {
    fn from(_: Tick) -> Self {
        let at = "1970-01-01T00:00:00+00:00".parse().expect("a time");
        Self { at }
    }
}

async fn a_handwritten_conversion_takes_precedence(db: Db) {
    let relay = deploy(&db, &schedule![Epoch at "0 6 1 1 *" in "UTC"]).await;
    drained(&relay).await;
    let_years_pass(&relay, 2).await;
    drained(&relay).await;
    assert_eq!(db.count("payload LIKE '%1970-01-01%'").await, 1);
}

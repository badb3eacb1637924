//! Recurring messages whose pattern is changed, changed back, or read differently by a crontab.

use std::time::SystemTime;

use outbox::{Relay, Schedule, Tick, schedule, testing::Kit};
use outbox_tests::{Db, on_every_database, relay, trace, wait::secs};

use crate::support::drained;

on_every_database! {
    all: [
        a_pattern_that_comes_back_does_not_catch_up_on_its_replacement,
        patterns_that_run_side_by_side_catch_up_after_an_outage,
        upgrading_another_service_during_an_outage_loses_no_tick,
    ],
    sqlite: [a_step_in_one_of_two_day_fields_causes_a_warning],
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
    match is_near_july {
        true => [
            schedule!["lab.report" at "0 6 1 1 *" in "UTC" catch_up = "all"],
            schedule!["lab.report" at "0 7 1 1 *" in "UTC" catch_up = "all"],
        ],
        false => [
            schedule!["lab.report" at "0 6 1 7 *" in "UTC" catch_up = "all"],
            schedule!["lab.report" at "0 7 1 7 *" in "UTC" catch_up = "all"],
        ],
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
    // A pattern that is restored publishes its latest tick, but no earlier one.
    for (schedule, at_once) in [(&six, 0), (&seven, 0), (&six, 1), (&seven, 1)] {
        let relay = deploy(&db, schedule).await;
        assert_eq!(drained(&relay).await.delivered, at_once);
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

async fn a_step_in_one_of_two_day_fields_causes_a_warning(db: Db) {
    let ((), log) = trace::listened(move || async move {
        let schedule = schedule![
            "lab.report" at "0 0 1-7 * */7" in "UTC",
            "lab.report" at "0 0 */2 * MON" in "UTC",
            "lab.report" at "0 0 1-7 * +*/7" in "UTC",
            "lab.report" at "0 0 1-31/2 * MON" in "UTC",
            "lab.report" at "0 0 */2 * *" in "UTC",
            "lab.report" at "0 0 13 * FRI" in "UTC",
        ];
        drop(deploy(&db.reopened().await, &schedule).await);
    })
    .await;
    let warnings: Vec<_> = log.iter().filter(|line| line.contains("crontab")).collect();
    assert_eq!(warnings.len(), 2, "{log:#?}");
    assert!(
        warnings[0].contains("`+*/7`") && warnings[1].contains("`+MON`"),
        "{log:#?}"
    );
}

//! How much a relay claims: the budget in bytes, and the rows beyond its free slots.

use std::time::Duration;

use super::{
    RANDOM, below,
    checker::Kind,
    first_seed,
    fleet::Fleet,
    millis, one_in, pick,
    process::Settings,
    run_seeds,
    service::{FEATURES, ORDERED, PLAIN, Topic},
};

const BUDGET: usize = 64 << 10;
const LARGE: usize = 2_000;

fn fleet(topics: &[Topic], concurrency: usize, relays: usize) -> Fleet {
    let mut settings = Settings::usual(topics.to_vec(), one_in(2));
    settings.concurrency = concurrency;
    settings.prefetch_bytes = BUDGET;
    Fleet::new(settings, relays)
}

fn publish(fleet: &Fleet, topic: Topic, messages: usize, duration: Duration) {
    for n in 0..messages {
        fleet.publish(topic, &n.to_string(), Kind::Healthy, duration);
    }
}

fn has_rows(fleet: &Fleet, topic: Topic) -> bool {
    fleet
        .table
        .lock()
        .rows
        .values()
        .any(|row| row.queue.topic == topic.name)
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn relays_keep_within_their_budget_in_bytes() {
    run_seeds(24, |seed| {
        RANDOM.set(Some(seed));
        let topics = [pick(&FEATURES), &[pick(&[PLAIN, ORDERED])]].concat();
        let queues: usize = topics.iter().map(|topic| topic.subscribers.len()).sum();
        let mut fleet = fleet(&topics, 64, 0);
        for n in 0..500 {
            let is_large = n >= 250 && !one_in(8);
            fleet.table.lock().padding = if is_large { LARGE } else { 0 };
            let duration = millis(if is_large { below(300) } else { 0 });
            fleet.publish(
                pick(&topics),
                &below(60).to_string(),
                Kind::Healthy,
                duration,
            );
        }
        fleet.start();
        fleet.within(millis(60_000), |fleet| {
            let held: usize = fleet
                .table
                .lock()
                .claimed_rows()
                .map(|row| row.bytes())
                .sum();
            assert!(
                held <= BUDGET + queues * LARGE,
                "{held} bytes of {topics:?}"
            );
            fleet.is_empty()
        });
        let counts = fleet.processes[0].run.context.counters.read();
        assert_eq!(counts.released, 0, "{topics:?}");
    });
}

#[test]
fn messages_above_the_budget_do_not_keep_out_their_predecessors() {
    RANDOM.set(Some(first_seed()));
    let group = FEATURES[0];
    let mut fleet = fleet(group, 64, 0);
    fleet.table.lock().padding = BUDGET;
    for _ in 0..60 {
        fleet.publish(
            pick(group),
            &below(12).to_string(),
            Kind::Healthy,
            millis(10),
        );
    }
    fleet.start();
    fleet.within(millis(20_000), |fleet| {
        assert!(fleet.table.lock().claimed_rows().count() <= 2 * group.len());
        fleet.is_empty()
    });
    assert_eq!(fleet.processes[0].run.context.counters.read().claimed, 60);
}

#[test]
fn hanging_calls_leave_bytes_for_other_topics_and_lanes() {
    RANDOM.set(Some(first_seed()));
    for hanging in [PLAIN, ORDERED] {
        let mut fleet = fleet(&[PLAIN, ORDERED], 64, 1);
        fleet.checker.lock().is_hanging = true;
        fleet.table.lock().padding = LARGE;
        for _ in 0..100 {
            fleet.publish(hanging, "hangs", Kind::Hangs, Duration::ZERO);
        }
        fleet.wait(millis(10_000));
        for _ in 0..50 {
            fleet.publish(ORDERED, "in another lane", Kind::Healthy, Duration::ZERO);
        }
        fleet.within(millis(10_000), |fleet| fleet.table.lock().rows.len() == 100);
    }
}

#[test]
fn four_replicas_share_a_backlog_of_slow_messages() {
    RANDOM.set(Some(first_seed()));
    for _ in 0..6 {
        let mut fleet = fleet(&[PLAIN], 4, 4);
        fleet.wait(millis(2_000 + below(1_000)));
        publish(&fleet, PLAIN, 64, millis(1_000));
        // Four rounds of calls after one poll interval, and a fifth if the earliest relay has taken more than its part.
        fleet.within(millis(6_400), Fleet::is_empty);
    }
}

#[test]
fn a_fast_handler_reaches_full_speed_within_a_second() {
    RANDOM.set(Some(first_seed()));
    let mut fleet = fleet(&[PLAIN], 4, 1);
    publish(&fleet, PLAIN, 2_000, millis(4));
    fleet.wait(millis(500));
    let before = fleet.checker.lock().calls.len();
    fleet.wait(millis(500));
    let calls = fleet.checker.lock().calls.len() - before;
    assert!(calls >= 475, "{calls} of 500 possible calls");
}

#[test]
fn a_backlog_that_fills_all_slots_does_not_starve_another_topic() {
    RANDOM.set(Some(first_seed()));
    for (busy, other) in [(PLAIN, ORDERED), (ORDERED, PLAIN)] {
        for duration in [millis(50), millis(1_500)] {
            let mut fleet = fleet(&[PLAIN, ORDERED], 2, 1);
            publish(&fleet, busy, 600, duration);
            fleet.wait(millis(2_000));
            publish(&fleet, other, 2, duration);
            fleet.within(millis(8_000) + 25 * duration, |fleet| {
                !has_rows(fleet, other)
            });
            assert!(has_rows(&fleet, busy));
        }
    }
}

//! A relay that hears of each publish before its commit, as on MySQL.

use std::time::Duration;

use super::{
    RANDOM,
    checker::Kind,
    first_seed,
    fleet::{Fleet, STEP},
    millis,
    process::Settings,
    service::{ORDERED, PLAIN, Topic},
};

fn idle_relay(topic: Topic) -> Fleet {
    RANDOM.set(Some(first_seed()));
    let mut fleet = Fleet::new(Settings::usual(vec![topic], false), 0);
    let mut table = fleet.table.lock();
    table.publisher = Some(tokio::sync::broadcast::Sender::new(32));
    table.has_unwritten_rows = false;
    drop(table);
    fleet.start();
    fleet.wait(millis(5_000));
    fleet
}

/// The operations that each publish adds to those of an idle relay. The publishes are far enough apart for all of their polls.
fn operations_per_publish(topic: Topic, publish: impl Fn(&mut Fleet)) -> f64 {
    const PUBLISHES: u32 = 20;
    let [idle, busy] = [false, true].map(|publishes| {
        let mut fleet = idle_relay(topic);
        fleet.table.lock().operations = 0;
        for _ in 0..PUBLISHES {
            if publishes {
                publish(&mut fleet);
            }
            fleet.wait(millis(1_300));
        }
        fleet.table.lock().operations as f64
    });
    (busy - idle) / f64::from(PUBLISHES)
}

#[test]
fn the_polls_end_once_the_published_rows_are_claimed() {
    for topic in [PLAIN, ORDERED] {
        let operations = operations_per_publish(topic, |fleet| {
            let message = fleet.publish(topic, "key", Kind::Healthy, Duration::ZERO);
            fleet.within(STEP, |fleet| {
                !fleet.checker.lock().callers(message).is_empty()
            });
        });
        // A claim and a settle. A publish that coincides with the regular poll may add a probe.
        assert!(operations < 3.0, "{}: {operations}", topic.name);
    }
}

#[test]
fn a_rollback_costs_a_bounded_number_of_polls() {
    for topic in [PLAIN, ORDERED] {
        let operations = operations_per_publish(topic, |fleet| {
            fleet
                .table
                .lock()
                .publish(topic.name, "key", 0, topic.order.is_some());
        });
        assert!(
            (1.0..=11.0).contains(&operations),
            "{}: {operations}",
            topic.name
        );
    }
}

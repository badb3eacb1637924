//! Bounds on time and on rates of statements. They hold for every try, because the machine's load cannot affect the simulation's clock.

use std::time::Duration;

use super::{
    RANDOM, below,
    checker::Kind,
    first_seed,
    fleet::{Fleet, STEP},
    millis, one_in,
    process::{Network, Settings},
    service::{FEATURES, ORDERED, PLAIN},
};
use crate::{
    row::{lane::LaneKey, route::Queue},
    store::Notification,
};

/// Single relays, each at a random point between its polls.
fn idle_relays() -> impl Iterator<Item = Fleet> {
    RANDOM.set(Some(first_seed()));
    (0..20).map(|_| {
        let mut fleet = Fleet::new(Settings::usual(vec![PLAIN, ORDERED], one_in(2)), 1);
        fleet.wait(millis(1_000 + below(12_000)));
        fleet
    })
}

#[test]
fn an_idle_relay_stops_at_once() {
    for mut fleet in idle_relays() {
        fleet.processes[0].run.context.stop.cancel();
        fleet.within(STEP, Fleet::has_stopped);
    }
}

#[test]
fn an_unresponsive_database_delays_a_shutdown_by_at_most_two_seconds() {
    for (n, mut fleet) in idle_relays().enumerate() {
        // A call that is still running adds the grace period of a second.
        let calls = n % 2;
        if calls > 0 {
            fleet.publish(ORDERED, "key", Kind::Healthy, millis(20_000));
            fleet.wait(millis(1_500));
        }
        *fleet.processes[0].network.lock() = Network::Silent;
        fleet.wait(millis(below(1_500)));
        fleet.processes[0].run.context.stop.cancel();
        fleet.within(millis(2_000 + 1_000 * calls), Fleet::has_stopped);
    }
}

#[test]
fn a_commit_is_noticed_within_the_poll_interval() {
    for mut fleet in idle_relays() {
        for topic in [PLAIN, ORDERED] {
            fleet.publish(topic, "key", Kind::Healthy, Duration::ZERO);
        }
        fleet.within(fleet.settings.poll_interval + STEP, |fleet| {
            fleet.checker.lock().calls.len() == 2
        });
    }
}

#[test]
fn an_idle_relay_sends_at_most_four_operations_a_second() {
    RANDOM.set(Some(first_seed()));
    let relays = 8;
    let seconds = 30;
    let mut fleet = Fleet::new(Settings::usual(FEATURES.concat(), true), relays);
    fleet.wait(millis(30_000));
    fleet.table.lock().operations = 0;
    fleet.wait(millis(1_000 * seconds));
    let operations = fleet.table.lock().operations;
    assert!(
        (1..=4 * relays * seconds).contains(&operations),
        "{operations}"
    );
}

#[test]
fn a_start_and_a_stop_take_no_operations_for_further_ordered_topics() {
    let operations = |features: &[usize]| {
        RANDOM.set(Some(first_seed()));
        let topics = features.iter().flat_map(|n| FEATURES[*n]).copied();
        let mut fleet = Fleet::new(Settings::usual(topics.collect(), false), 1);
        fleet.wait(millis(800));
        fleet.processes[0].run.context.stop.cancel();
        fleet.within(millis(2_000), Fleet::has_stopped);
        fleet.table.lock().operations
    };
    assert_eq!(operations(&[0, 7]), operations(&[0, 4, 5, 7]));
}

/// Four listening relays that hardly ever poll.
fn listening_relays() -> Fleet {
    RANDOM.set(Some(first_seed()));
    let mut settings = Settings::usual(vec![PLAIN], true);
    settings.poll_interval = millis(600_000);
    settings.concurrency = 5;
    let mut fleet = Fleet::new(settings, 4);
    fleet.wait(millis(2_000));
    fleet
}

#[test]
fn at_half_of_their_capacity_no_relay_of_four_runs_more_than_two_fifths() {
    let mut fleet = listening_relays();
    for _ in 0..300 {
        fleet.publish(PLAIN, "", Kind::Healthy, millis(1_000));
        fleet.step();
    }
    fleet.within(millis(3_000), Fleet::is_empty);
    for process in &fleet.processes {
        let delivered = process.run.context.counters.read().delivered;
        assert!(delivered <= 120, "{delivered} of 300");
    }
}

#[test]
fn a_message_waits_at_most_two_seconds_for_frozen_relays() {
    let mut fleet = listening_relays();
    fleet.processes[1..]
        .iter_mut()
        .for_each(|process| process.is_frozen = true);
    for _ in 0..20 {
        let message = fleet.publish(PLAIN, "", Kind::Healthy, Duration::ZERO);
        fleet.within(millis(2_000), |fleet| {
            !fleet.checker.lock().callers(message).is_empty()
        });
        fleet.wait(millis(below(1_500)));
    }
}

/// The long call keeps the first relay in its grace period, so that no change of the register wakes the second.
#[test]
fn a_lane_released_while_the_listener_connects_is_acquired_without_a_poll() {
    RANDOM.set(Some(first_seed()));
    let queue = Queue::published(ORDERED.name);
    let lane = LaneKey::of(Some("short")).lane();
    let holds = |fleet: &Fleet, relay: usize| {
        fleet
            .table
            .lock()
            .holds(fleet.processes[relay].run.context.id, queue, lane, None)
    };
    for _ in 0..10 {
        let mut settings = Settings::usual(vec![ORDERED], true);
        settings.poll_interval = millis(600_000);
        settings.grace = millis(30_000);
        let mut fleet = Fleet::new(settings, 1);
        let short = millis(2_000 + below(4_000));
        fleet.publish(ORDERED, "short", Kind::Healthy, short);
        fleet.publish(ORDERED, "long", Kind::Healthy, millis(20_000));
        fleet.within(millis(5_000), |fleet| fleet.checker.lock().calls.len() == 2);
        fleet.start();
        fleet.processes[0].run.context.stop.cancel();
        fleet.wait(short - 3 * STEP);
        assert!(holds(&fleet, 0));

        fleet.processes[1].is_frozen = true;
        fleet.table.lock().notifications.push(Notification::Lost);
        fleet.within(millis(1_000), |fleet| !holds(fleet, 0));
        fleet.processes[1].is_frozen = false;
        fleet.within(3 * STEP, |fleet| holds(fleet, 1));
    }
}

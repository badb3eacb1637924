//! Short runs in which replicas are half broken, differ, or come and go. Besides the checker's guarantees, three rules hold:
//!
//! * While one sound replica serves a topic, none of its healthy messages dies or stays behind.
//! * An orderly handover is bounded.
//! * No relay is `Live` while one of its lanes stalls.
//!
//! Each run draws its handlers: plain ones, batch handlers and sinks, which may commit, postpone some messages, and skip others.

use std::time::Duration;

use super::{
    RANDOM, below,
    checker::{Defect, Destination, Kind},
    fleet::{Fleet, STEP},
    millis, one_in, pick,
    process::Settings,
    service::{FEATURES, ORDERED, PLAIN, VERSIONED},
};
use crate::{
    relay::{Health, Mode},
    row::{lane::LaneKey, route::Queue},
};

/// The time within which work reaches a sound replica, past up to three broken ones.
const RESCUE: Duration = millis(90_000);

/// The time within which a lane is served again after its relay began to stop. Without notifications, it takes a few polls.
const HANDOVER: Duration = millis(5_000);

const POSTPONED: Kind = Kind::Postponed(millis(700));

/// The mixes of messages in a run's traffic.
const KINDS: [&[Kind]; 4] = [
    &[Kind::Healthy],
    &[
        Kind::Healthy,
        Kind::Healthy,
        Kind::Healthy,
        Kind::NeedsNoWork,
    ],
    &[Kind::Healthy, Kind::Healthy, Kind::Healthy, POSTPONED],
    &[Kind::Healthy, Kind::Healthy, Kind::NeedsNoWork, POSTPONED],
];

fn fleet(seed: u64) -> Fleet {
    RANDOM.set(Some(seed));
    let topics = [&[PLAIN, ORDERED][..], pick(&FEATURES)].concat();
    let mut settings = Settings::usual(topics, !one_in(3));
    settings.lease = millis(6_000);
    let fleet = Fleet::new(settings, 0);
    fleet.table.lock().has_unwritten_rows = fleet.settings.listens;
    fleet
}

fn fleet_with_mixed_traffic(seed: u64) -> Fleet {
    let mut fleet = fleet(seed);
    fleet.checker.lock().handlers_commit = one_in(2);
    fleet.kinds = pick(&KINDS);
    fleet
}

pub(super) fn run(seed: u64) {
    let mut fleet = fleet_with_mixed_traffic(seed);
    match seed % 8 {
        0..3 => broken_replicas(&mut fleet),
        3 => new_version(&mut fleet),
        4 => interrupted_call(&mut fleet),
        5 => slow_shutdown(&mut fleet),
        6 => crash_loop(&mut fleet),
        _ => drains(&mut fleet),
    }
}

impl Fleet {
    /// Publishes to each topic about once in `rarity` steps.
    fn traffic(&mut self, duration: Duration, rarity: usize) {
        for _ in 0..duration.div_duration_f64(STEP) as usize {
            for topic in self.settings.topics.iter().filter(|_| one_in(rarity)) {
                self.publish(
                    *topic,
                    &format!("key-{}", below(40)),
                    match self.kinds {
                        [only] => *only,
                        several => pick(several),
                    },
                    millis(pick(&[0, 5, 80])),
                );
            }
            self.step();
        }
    }

    fn start_several(&mut self, relays: usize) -> Vec<usize> {
        let start = |_| {
            self.wait(millis(below(1_000)));
            self.start()
        };
        (0..relays).map(start).collect()
    }

    /// Waits for the given call of a message, counted from 0, and stops the relay that makes it.
    fn stop_during(&mut self, message: usize, call: usize) {
        self.within(millis(15_000), |fleet| {
            fleet.checker.lock().callers(message).len() > call
        });
        let caller = self.checker.lock().callers(message)[call];
        let process = self.processes.iter().find(|process| process.id == caller);
        process.expect("it runs").run.context.stop.cancel();
    }
}

fn broken_replicas(fleet: &mut Fleet) {
    break_replicas(fleet);
    // Among several broken replicas, each offer is a race. A lane that loses one gets its next chance after two minutes.
    let further_chances = if fleet.checker.lock().defects.len() > 1 {
        4
    } else {
        0
    };
    fleet.within(RESCUE + millis(further_chances * 120_000), Fleet::is_empty);
}

fn break_replicas(fleet: &mut Fleet) {
    let mut relays = fleet.start_several(2 + below(3));
    // The defect is there from the start, or begins while the relay is working.
    fleet.traffic(millis(pick(&[0, 7_000])), 10);
    relays.remove(below(relays.len()));
    relays.truncate(1 + below(3));
    let defects = relays
        .into_iter()
        .map(|id| (id, pick(&[Defect::Errors, Defect::CutOff])));
    fleet.checker.lock().defects.extend(defects);
    fleet.traffic(millis(15_000), pick(&[3, 10, 60]));
}

fn new_version(fleet: &mut Fleet) {
    fleet.settings.topics.push(VERSIONED);
    fleet.start_several(1 + below(3));
    fleet.traffic(millis(8_000), 10);
    let keys: Vec<_> = (0..1 + below(8))
        .map(|_| format!("key-{}", below(40)))
        .collect();
    for key in &keys {
        fleet.publish(VERSIONED, key, Kind::Healthy, Duration::ZERO);
        fleet
            .table
            .lock()
            .rows
            .values_mut()
            .next_back()
            .expect("a row")
            .version = 2;
    }
    fleet.traffic(millis(8_000), 10);
    for process in &fleet.processes {
        let holds = |key: &String| {
            fleet.table.lock().holds(
                process.run.context.id,
                Queue::published(VERSIONED.name),
                LaneKey::of(Some(key)).lane(),
                None,
            )
        };
        assert_eq!(
            process.run.context.setup.health_state.health() != Health::Live,
            keys.iter().any(holds)
        );
    }
    fleet.settings.is_newer = true;
    fleet.start();
    fleet.traffic(millis(3_000), 10);
    fleet.within(millis(15_000), Fleet::is_empty);
}

fn interrupted_call(fleet: &mut Fleet) {
    fleet.settings.max_attempts = pick(&[2, 3, 10]);
    fleet.start_several(2);
    let mut topics = fleet.settings.topics.clone();
    topics.retain(|topic| topic.subscribers.len() == 1);
    let slow = fleet.publish(pick(&topics), "slow", Kind::Healthy, millis(2_500));
    for call in 0..4 {
        fleet.stop_during(slow, call);
        fleet.start();
        fleet.traffic(millis(2_000), 10);
    }
    fleet.within(millis(20_000), Fleet::is_empty);
    assert!(
        fleet
            .checker
            .lock()
            .calls
            .iter()
            .all(|call| !call.is_isolated)
    );
}

fn slow_shutdown(fleet: &mut Fleet) {
    fleet.settings.grace = millis(30_000);
    fleet.start_several(2 + below(3));
    fleet.traffic(millis(below(10_000)), 10);
    let slow = fleet.publish(ORDERED, "slow", Kind::Healthy, millis(10_000));
    fleet.stop_during(slow, 0);
    let lane = |key: &str| LaneKey::of(Some(key)).lane();
    for key in (0..40).map(|n| format!("key-{n}")) {
        fleet.publish(ORDERED, &key, Kind::Healthy, Duration::ZERO);
    }
    let bound = if fleet.settings.listens {
        millis(1_500)
    } else {
        HANDOVER
    };
    fleet.within(bound, |fleet| {
        fleet
            .table
            .lock()
            .rows
            .values()
            .all(|row| row.queue.topic != ORDERED.name || lane(&row.key) == lane("slow"))
    });
    fleet.within(millis(10_000) + HANDOVER, Fleet::is_empty);
}

/// Each restart comes after the lease has expired.
fn crash_loop(fleet: &mut Fleet) {
    fleet.publish(PLAIN, "poison", Kind::Poison, Duration::ZERO);
    for crashes in 0..5 {
        fleet.wait(fleet.settings.lease + 2 * STEP);
        // The first two runs are not isolated.
        if crashes >= 2 {
            for topic in &fleet.settings.topics {
                fleet.publish(*topic, "key", Kind::Healthy, millis(5));
            }
        }
        fleet.start();
        fleet.within(millis(15_000), Fleet::has_stopped);
        assert_eq!(
            fleet.table.lock().rows.len(),
            1,
            "after {crashes} crashes: {:?}",
            fleet.settings
        );
    }
}

fn drains(fleet: &mut Fleet) {
    fleet.start();
    fleet.wait(millis(2_000));
    // The drains run beside a serving relay, or alone.
    if one_in(2) {
        fleet.processes[0].run.context.stop.cancel();
        fleet.within(HANDOVER, Fleet::has_stopped);
    }
    let serving = fleet.processes.len();
    let topic = pick(&[PLAIN, ORDERED]);
    fleet.settings.mode = Mode::Drain;
    for outage in [Destination::Down, Destination::Up] {
        fleet.checker.lock().destinations.insert(topic.name, outage);
        fleet.traffic(millis(3_000), 2);
        fleet.start();
        // A postponement is an answer, after which the drain begins its trials anew.
        let bound = if fleet.kinds.contains(&POSTPONED) {
            RESCUE
        } else {
            millis(10_000)
        };
        fleet.within(bound, |fleet| fleet.processes.len() == serving);
    }
    // A drain does not wait for postponed messages.
    if fleet.kinds.contains(&POSTPONED) {
        fleet.settings.mode = Mode::Serve;
        fleet.start();
    }
    fleet.within(RESCUE, Fleet::is_empty);
}

#[test]
fn a_hanging_call_does_not_stop_a_lane_that_is_offered() {
    RANDOM.set(Some(1));
    let mut settings = Settings::usual(vec![ORDERED], true);
    settings.max_attempts = 2;
    let mut fleet = Fleet::new(settings, 2);
    fleet.wait(millis(15_000));
    fleet.checker.lock().is_hanging = true;
    let keys = (0..)
        .map(|n| format!("key-{n}"))
        .filter(|key| LaneKey::of(Some(key)).lane() == 0);
    for (key, kind) in keys.zip([Kind::Hangs, Kind::FailsOnce, Kind::Healthy]) {
        fleet.wait(millis(3_000));
        fleet.publish(ORDERED, &key, kind, Duration::ZERO);
    }
    fleet.within(HANDOVER, |fleet| fleet.table.lock().rows.len() == 1);
}

#[test]
fn a_lane_does_not_circle_among_relays_that_are_cut_off() {
    // This seed draws three such relays of four, and a topic on which the fourth is idle.
    let mut fleet = fleet(242_115_849);
    break_replicas(&mut fleet);
    fleet.within(RESCUE, Fleet::is_empty);
}

/// A broken relay can fail with a lane and pass it on between two polls of the relay that offered it.
#[test]
fn a_lane_passes_three_broken_relays_whenever_they_poll() {
    for seed in 0..20 {
        RANDOM.set(Some(seed));
        let mut fleet = Fleet::new(Settings::usual(vec![ORDERED], true), 0);
        let relays = fleet.start_several(4);
        let defects = relays[..3].iter().map(|id| (*id, Defect::Errors));
        fleet.checker.lock().defects.extend(defects);
        fleet.wait(millis(15_000));
        for _ in 0..2 {
            let key = format!("key-{}", below(40));
            fleet.publish(ORDERED, &key, Kind::Healthy, Duration::ZERO);
        }
        fleet.within(RESCUE, Fleet::is_empty);
    }
}

#[test]
fn a_lane_that_returns_to_a_cut_off_relay_leaves_it_again() {
    // The first seed draws one such relay and two with errors. The second draws three such relays, and an order group.
    for seed in [326_523_537, 326_524_650] {
        let mut fleet = fleet_with_mixed_traffic(seed);
        break_replicas(&mut fleet);
        fleet.within(RESCUE, Fleet::is_empty);
    }
}

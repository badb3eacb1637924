//! Fleets under steady traffic whose handlers commit, or succeed with some messages although their replica is broken.

use std::time::Duration;

use super::{
    RANDOM, below,
    checker::{Defect, Kind},
    first_seed,
    fleet::{Fleet, STEP},
    millis, one_in, pick,
    process::Settings,
    service::{DOOR, ORDERED, PLAIN, Topic},
};
use crate::{
    relay::Health,
    row::{
        lane::{LANES, LaneKey},
        route::Queue,
    },
};

/// A quarter of these messages succeed on a broken replica.
const PARTLY: &[Kind] = &[
    Kind::Healthy,
    Kind::Healthy,
    Kind::Healthy,
    Kind::NeedsNoWork,
];

/// Starts relays that have shared the lanes. The first `broken` of them have this defect.
fn fleet(topics: &[Topic], relays: usize, broken: usize, defect: Defect) -> Fleet {
    let mut fleet = Fleet::new(Settings::usual(topics.to_vec(), one_in(2)), relays);
    fleet.wait(millis(20_000));
    let defects = (1..=broken).map(|id| (id, defect));
    fleet.checker.lock().defects.extend(defects);
    fleet
}

impl Fleet {
    /// Publishes 20 messages a second to each topic. Each has a key of its own, so that blocked keys do not end the successes.
    fn steady_traffic(&mut self, duration: Duration, kinds: &[Kind]) {
        for _ in 0..duration.div_duration_f64(STEP) as usize {
            for topic in self.settings.topics.repeat(2) {
                let key = self.checker.lock().messages.len().to_string();
                self.publish(topic, &key, pick(kinds), millis(5));
            }
            self.step();
        }
    }

    /// Continues the traffic, and requires that the messages which wait now are delivered meanwhile.
    fn catches_up_within(&mut self, bound: Duration, kinds: &[Kind]) {
        let published = self.checker.lock().messages.len();
        self.steady_traffic(bound, kinds);
        let oldest = self
            .checker
            .lock()
            .waiting()
            .map(|(number, _)| number)
            .min();
        assert!(
            oldest.is_none_or(|oldest| oldest >= published),
            "message {oldest:?} of {published} still waits: {:?}",
            self.settings
        );
    }
}

#[test]
fn a_broken_replica_kills_no_message_of_a_handler_that_commits() {
    RANDOM.set(Some(first_seed()));
    for (relays, broken) in [(2, 1), (3, 2)] {
        let mut fleet = fleet(&[PLAIN, ORDERED], relays, broken, Defect::Errors);
        fleet.checker.lock().handlers_commit = true;
        fleet.steady_traffic(millis(10_000), &[Kind::Healthy]);
        fleet.catches_up_within(millis(30_000), &[Kind::Healthy]);
    }
}

#[test]
fn sound_replicas_that_commit_and_skip_messages_stay_live() {
    RANDOM.set(Some(first_seed()));
    let mut fleet = fleet(&[PLAIN, ORDERED], 3, 0, Defect::Errors);
    fleet.checker.lock().handlers_commit = true;
    for second in 0..30 {
        fleet.publish(
            ORDERED,
            &second.to_string(),
            Kind::NeedsNoWork,
            Duration::ZERO,
        );
        fleet.steady_traffic(millis(1_000), &[Kind::Healthy]);
        for process in &fleet.processes {
            assert_eq!(
                process.run.context.setup.health_state.health(),
                Health::Live
            );
        }
    }
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_broken_replica_that_partly_succeeds_kills_no_message() {
    RANDOM.set(Some(first_seed()));
    for (relays, broken) in [(2, 1), (3, 2)] {
        let mut fleet = fleet(&[PLAIN, ORDERED], relays, broken, Defect::Errors);
        fleet.checker.lock().handlers_commit = one_in(2);
        fleet.steady_traffic(millis(15_000), PARTLY);
        fleet.catches_up_within(millis(45_000), PARTLY);
    }
}

#[test]
fn a_replica_that_is_cut_off_and_partly_succeeds_keeps_no_message() {
    RANDOM.set(Some(first_seed()));
    let mut fleet = fleet(&[PLAIN, ORDERED], 2, 1, Defect::CutOff);
    let mostly_no_work = [
        Kind::Healthy,
        Kind::NeedsNoWork,
        Kind::NeedsNoWork,
        Kind::NeedsNoWork,
    ];
    fleet.steady_traffic(millis(2_000), &mostly_no_work);
    fleet.catches_up_within(millis(90_000), &[Kind::NeedsNoWork]);
}

#[test]
fn a_key_that_is_bad_everywhere_uses_its_attempts_and_delays_its_lane_briefly() {
    RANDOM.set(Some(first_seed()));
    for relays in [2, 3] {
        let mut fleet = fleet(&[PLAIN, ORDERED], relays, 0, Defect::Errors);
        let bad =
            [PLAIN, ORDERED].map(|topic| fleet.publish(topic, "bad", Kind::Bad, Duration::ZERO));
        let lane = |key: &str| LaneKey::of(Some(key)).lane();
        let mut keys = (0..).map(|n| format!("key-{n}"));
        let neighbour = keys.find(|key| lane(key) == lane("bad")).expect("a key");
        let began = fleet.now;
        while !fleet.is_empty() {
            assert!(
                fleet.now.since(began) < millis(180_000),
                "the bad messages still wait"
            );
            for topic in [PLAIN, ORDERED] {
                let good = fleet.publish(topic, &neighbour, Kind::Healthy, Duration::ZERO);
                fleet.within(
                    millis(if topic == PLAIN { 2_500 } else { 4_000 }),
                    |fleet| {
                        fleet
                            .checker
                            .lock()
                            .waiting()
                            .all(|(number, _)| number != good)
                    },
                );
            }
        }
        assert_eq!(
            bad.map(|message| fleet.checker.lock().callers(message).len()),
            [60, 60]
        );
    }
}

/// Each call takes longer than a poll, so the lane always has one in flight while the relay claims from it.
#[test]
fn a_message_leaves_a_broken_replica_although_its_lane_is_busy() {
    RANDOM.set(Some(first_seed()));
    let mut fleet = fleet(&[ORDERED], 2, 1, Defect::Errors);
    let queue = Queue::published(ORDERED.name);
    let broken = fleet.processes[0].run.context.id;
    let lane = (0..LANES).find(|lane| fleet.table.lock().holds(broken, queue, *lane, None));
    let keys = (0..).map(|n| format!("key-{n}"));
    let mut keys = keys.filter(|key| Some(LaneKey::of(Some(key)).lane()) == lane);
    let mut publish = |fleet: &Fleet, kind, duration| {
        fleet.publish(ORDERED, &keys.next().expect("a key"), kind, duration)
    };
    let message = publish(&fleet, Kind::Healthy, Duration::ZERO);
    for _ in 0..100 {
        publish(&fleet, Kind::NeedsNoWork, millis(2_500));
        fleet.wait(millis(400));
    }
    assert_eq!(fleet.checker.lock().callers(message).last(), Some(&2));
}

#[test]
fn the_lanes_of_an_enum_come_together_again_after_a_bad_event() {
    RANDOM.set(Some(first_seed()));
    for (relays, variant) in [(2, 0), (2, 2), (3, 1)] {
        let mut fleet = fleet(&DOOR, relays, 0, Defect::Errors);
        fleet.publish(DOOR[variant], "bad", Kind::Bad, Duration::ZERO);
        for _ in 0..900 {
            fleet.publish(
                pick(&DOOR),
                &format!("key-{}", below(100)),
                Kind::Healthy,
                millis(pick(&[5, 150])),
            );
            fleet.step();
        }
        let table = fleet.table.lock();
        let is_whole = |lane: &usize| {
            let holds = |relay| {
                DOOR.iter()
                    .all(|topic| table.holds(relay, Queue::published(topic.name), *lane, None))
            };
            fleet
                .processes
                .iter()
                .any(|process| holds(process.run.context.id))
        };
        assert_eq!(
            (0..LANES).filter(is_whole).count(),
            LANES,
            "{relays} relays, variant {variant}"
        );
    }
}

/// Publishes four events for each of 100 keys, and requires that none is claimed while the first ones wait.
fn wait_without_claims(fleet: &mut Fleet, first: Kind) {
    for key in (0..100).map(|n| format!("key-{n}")) {
        for (n, topic) in DOOR.into_iter().enumerate() {
            let kind = if n == 0 { first } else { Kind::Healthy };
            fleet.publish(topic, &key, kind, Duration::ZERO);
        }
    }
    fleet.wait(millis(15_000));
    let claimed = |fleet: &Fleet| fleet.processes[0].run.context.counters.read().claimed;
    let before = claimed(fleet);
    fleet.wait(millis(20_000));
    assert_eq!(
        (fleet.table.lock().rows.len(), claimed(fleet)),
        (400, before)
    );
}

#[test]
fn keys_behind_a_postponed_event_are_not_claimed_until_it_is_due() {
    RANDOM.set(Some(first_seed()));
    let mut fleet = fleet(&DOOR, 1, 0, Defect::Errors);
    wait_without_claims(&mut fleet, Kind::Postponed(millis(45_000)));
    fleet.within(millis(10_000 + 3_000), Fleet::is_empty);
}

#[test]
fn keys_behind_a_paused_event_are_not_claimed_until_it_is_resumed() {
    RANDOM.set(Some(first_seed()));
    let mut fleet = fleet(&DOOR, 1, 0, Defect::Errors);
    fleet.table.lock().paused.insert(DOOR[0].name);
    wait_without_claims(&mut fleet, Kind::Healthy);
    fleet.table.lock().paused.clear();
    fleet.within(millis(5_000), Fleet::is_empty);
}

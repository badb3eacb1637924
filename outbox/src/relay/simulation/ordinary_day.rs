//! Sound fleets with default settings, and with the troubles that every real one has: bad messages, calls that fail now and then,
//! unavailable keys and rolling deploys.
//!
//! The protections against broken replicas cannot tell these troubles from a defect at first, so they move lanes for them too. These tests
//! bound what the good messages pay for that. Every change to a protection has to pass them.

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
use crate::{row::lane::LANES, store::DbTime};

/// A good message is late if it waits longer for its first call. That allows for the poll that notices it, and for one move of its lane.
const LATE: Duration = millis(2_500);

/// Two minutes with ten good messages a second.
const STEPS: usize = 1_200;

#[derive(Debug, Clone, Copy)]
struct Day {
    relays: usize,
    listens: bool,
    topics: &'static [Topic],
    /// One message in eleven fails on every replica.
    has_bad_messages: bool,
    /// The first call fails for one good message in twenty.
    has_flaky_calls: bool,
    unavailable_keys: usize,
    /// About every five seconds, a further good message takes this long.
    slow_calls: Option<Duration>,
    /// Each relay is replaced, ten seconds after the previous one.
    has_deploy: bool,
}

const CALM: Day = Day {
    relays: 2,
    listens: true,
    topics: &[ORDERED],
    has_bad_messages: false,
    has_flaky_calls: false,
    unavailable_keys: 0,
    slow_calls: None,
    has_deploy: false,
};

#[derive(Debug)]
struct Cost {
    late_messages: usize,
    longest_wait: Duration,
    lane_moves: usize,
}

/// Starts relays at different points between their polls, and waits until they have divided the lanes.
fn fleet(topics: &[Topic], relays: usize, listens: bool) -> Fleet {
    let mut fleet = Fleet::new(Settings::defaults(topics.to_vec(), listens), 0);
    for _ in 0..relays {
        fleet.wait(millis(below(1_000)));
        fleet.start();
    }
    fleet.wait(millis(15_000));
    fleet.table.lock().lane_moves = 0;
    fleet
}

fn is_good(kind: Kind) -> bool {
    !matches!(kind, Kind::Bad | Kind::Unavailable)
}

fn has_delivered_good_messages(fleet: &Fleet) -> bool {
    let checker = fleet.checker.lock();
    !checker
        .waiting()
        .any(|(number, _)| is_good(checker.messages[number].kind))
}

impl Day {
    fn run(self, seed: u64) -> Cost {
        RANDOM.set(Some(seed));
        let mut fleet = fleet(self.topics, self.relays, self.listens);
        for step in 0..STEPS {
            self.publish(&fleet, step);
            if self.has_deploy && (4..4 + self.relays).contains(&(step / 100)) {
                match step % 100 {
                    0 => _ = fleet.start(),
                    30 => fleet.processes[0].run.context.stop.cancel(),
                    _ => {}
                }
            }
            fleet.step();
        }
        fleet.within(millis(30_000), has_delivered_good_messages);
        let checker = fleet.checker.lock();
        let waits = checker.delays.iter().filter_map(|((number, _), wait)| {
            is_good(checker.messages[*number].kind).then_some(*wait)
        });
        Cost {
            late_messages: waits.clone().filter(|wait| *wait > LATE).count(),
            longest_wait: waits.max().expect("there are good messages"),
            lane_moves: fleet.table.lock().lane_moves,
        }
    }

    /// The messages that fail for good have keys of their own.
    fn publish(self, fleet: &Fleet, step: usize) {
        let publish = |key: String, kind| {
            fleet.publish(pick(self.topics), &key, kind, millis(pick(&[0, 5, 80])));
        };
        let kind = if self.has_flaky_calls && one_in(20) {
            Kind::FailsOnce
        } else {
            Kind::Healthy
        };
        publish(format!("key-{}", below(200)), kind);
        if let Some(duration) = self.slow_calls.filter(|_| one_in(50)) {
            fleet.publish(
                pick(self.topics),
                &format!("slow-{step}"),
                Kind::Healthy,
                duration,
            );
        }
        if self.has_bad_messages && step.is_multiple_of(10) {
            publish(format!("bad-{step}"), Kind::Bad);
        }
        if step.is_multiple_of(20) && step / 20 < self.unavailable_keys {
            publish(format!("offline-{step}"), Kind::Unavailable);
        }
    }

    /// Requires that no good message is late, with a listener and without one.
    fn delays_nothing(self, most_lane_moves: usize) {
        for listens in [true, false] {
            let day = Self { listens, ..self };
            let cost = day.run(1);
            assert!(
                cost.late_messages == 0 && cost.lane_moves <= most_lane_moves,
                "{day:?}: {cost:?}"
            );
        }
    }
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn bad_messages_delay_no_other_key() {
    for relays in [2, 4] {
        let day = Day {
            relays,
            has_bad_messages: true,
            ..CALM
        };
        day.delays_nothing(200);
    }
}

#[test]
fn unavailable_keys_delay_no_other_key() {
    let day = Day {
        unavailable_keys: 6,
        ..CALM
    };
    day.delays_nothing(2 * LANES);
}

/// A lane that is offered has to wait for its calls.
#[test]
fn unavailable_keys_delay_no_other_key_beside_slow_calls() {
    let day = Day {
        unavailable_keys: 6,
        slow_calls: Some(millis(10_000)),
        ..CALM
    };
    day.delays_nothing(2 * LANES);
}

#[test]
fn calls_that_fail_now_and_then_move_no_lane() {
    let day = Day {
        has_flaky_calls: true,
        ..CALM
    };
    day.delays_nothing(0);
}

#[test]
fn a_rolling_deploy_moves_each_lane_about_twice() {
    let day = Day {
        has_deploy: true,
        ..CALM
    };
    day.delays_nothing(2 * LANES);
}

/// With all troubles at once, a lane can move twice in a row, and the lanes of an enum need a few polls to follow each other. How
/// often that happens depends on the seed. Usually at most 1 % of the messages are late, by up to 5 s. The bound on a single wait is that of
/// the protocol: an offer stops its lane for up to 20 s.
pub(super) fn with_all_troubles(seed: u64) {
    RANDOM.set(Some(seed));
    let day = Day {
        relays: 2 + below(3),
        listens: one_in(2),
        topics: pick(&[&[ORDERED][..], &[ORDERED, PLAIN], &DOOR]),
        has_bad_messages: true,
        has_flaky_calls: true,
        unavailable_keys: below(7),
        slow_calls: None,
        has_deploy: one_in(2),
    };
    let cost = day.run(seed);
    assert!(
        cost.late_messages <= 3 * STEPS / 100
            && cost.longest_wait <= millis(20_000) + LATE
            && cost.lane_moves <= 250 * day.topics.len(),
        "{day:?}: {cost:?}"
    );
}

/// Keeps the relays succeeding, with one message a second.
fn trickle(fleet: &mut Fleet, duration: Duration, kind: Kind) {
    for _ in 0..duration.as_secs() {
        let key = fleet.checker.lock().messages.len().to_string();
        fleet.publish(ORDERED, &key, kind, Duration::ZERO);
        fleet.wait(10 * STEP);
    }
}

#[test]
fn the_lane_of_an_unavailable_key_moves_about_once_in_two_minutes() {
    RANDOM.set(Some(first_seed()));
    let mut fleet = fleet(&[ORDERED], 2, true);
    fleet.publish(ORDERED, "offline", Kind::Unavailable, Duration::ZERO);
    trickle(&mut fleet, millis(900_000), Kind::Healthy);
    // Each offer is followed by the move of another lane, which evens the numbers out.
    let moves = fleet.table.lock().lane_moves;
    assert!((2..=24).contains(&moves), "{moves}");
}

/// The broken replicas never step back, and the bad messages make the sound one offer lanes too. It can therefore pass a lane on before a
/// good message's retry is due, and with a few seeds that happens for each of the message's offers. Such a message must survive until
/// the replicas are repaired.
pub(super) fn with_broken_replicas(seed: u64) {
    RANDOM.set(Some(seed));
    for broken in [1, 2] {
        let mut fleet = fleet(&[ORDERED], broken + 1, one_in(2));
        let defects = (1..=broken).map(|id| (id, Defect::Errors));
        fleet.checker.lock().defects.extend(defects);
        for number in 0..300 {
            let kind = match number % 10 {
                0 => Kind::Bad,
                1..5 => Kind::Healthy,
                _ => Kind::NeedsNoWork,
            };
            fleet.publish(ORDERED, &format!("key-{number}"), kind, millis(5));
            fleet.step();
        }
        let wait_for_good_messages = |fleet: &mut Fleet, duration| {
            let began = fleet.now;
            while !has_delivered_good_messages(fleet) && fleet.now.since(began) < duration {
                trickle(fleet, millis(1_000), Kind::NeedsNoWork);
                fleet.wait(millis(500));
            }
            let checker = fleet.checker.lock();
            let waiting = checker
                .waiting()
                .map(|(number, _)| checker.messages[number].kind);
            waiting.filter(|kind| *kind == Kind::Healthy).count()
        };
        let waiting = wait_for_good_messages(&mut fleet, millis(600_000));
        assert!(waiting <= 3, "{waiting} of 120 good messages still wait");
        fleet.checker.lock().defects.clear();
        // The delay after the eleventh attempt is at most 17 minutes.
        assert_eq!(wait_for_good_messages(&mut fleet, millis(1_100_000)), 0);
    }
}

/// After an outage of some keys on both replicas, one replica still cannot reach their server. Both succeed with other messages.
#[test]
fn a_key_leaves_the_one_replica_on_which_it_is_still_unavailable() {
    for cut_off in [1, 2] {
        RANDOM.set(Some(first_seed()));
        let mut fleet = fleet(&[ORDERED], 2, one_in(2));
        let keys = ["a", "b", "c"]
            .map(|key| fleet.publish(ORDERED, key, Kind::Unavailable, Duration::ZERO));
        trickle(&mut fleet, millis(20_000), Kind::NeedsNoWork);
        for number in keys {
            fleet.checker.lock().messages[number].kind = Kind::Healthy;
        }
        fleet.checker.lock().defects.insert(cut_off, Defect::CutOff);
        // Four outages of at most 30 s each, and the move.
        trickle(&mut fleet, millis(130_000), Kind::NeedsNoWork);
        let checker = fleet.checker.lock();
        assert!(
            checker.waiting().all(|(number, _)| !keys.contains(&number)),
            "replica {cut_off}"
        );
    }
}

/// After an outage of some keys on both replicas, only one replica recovers. Both succeed with other messages, and both remember the
/// keys' failures.
#[test]
fn a_key_leaves_the_one_replica_on_which_it_still_fails_after_its_tenth_attempt() {
    for broken in [1, 2] {
        RANDOM.set(Some(first_seed()));
        let mut fleet = Fleet::new(Settings::usual(vec![ORDERED], one_in(2)), 2);
        fleet.wait(millis(15_000));
        let keys =
            ["a", "b", "c"].map(|key| fleet.publish(ORDERED, key, Kind::Bad, Duration::ZERO));
        while keys
            .iter()
            .any(|message| fleet.checker.lock().callers(*message).len() < 10)
        {
            trickle(&mut fleet, millis(1_000), Kind::NeedsNoWork);
        }
        for number in keys {
            fleet.checker.lock().messages[number].kind = Kind::Healthy;
        }
        fleet.checker.lock().defects.insert(broken, Defect::Errors);
        // This is too short for the messages to use up their attempts.
        trickle(&mut fleet, millis(45_000), Kind::NeedsNoWork);
        let checker = fleet.checker.lock();
        assert!(
            checker.waiting().all(|(number, _)| !keys.contains(&number)),
            "replica {broken}"
        );
    }
}

/// A hundred keys fail on every replica for 50 minutes, which covers the first offer after the tenth attempt.
#[test]
#[ignore = "takes long; run scripts/test"]
fn late_attempts_of_bad_messages_delay_no_other_key() {
    RANDOM.set(Some(first_seed()));
    let mut fleet = fleet(&[ORDERED], 2, true);
    for number in 0..100 {
        fleet.publish(ORDERED, &format!("bad-{number}"), Kind::Bad, Duration::ZERO);
        trickle(&mut fleet, millis(1_000), Kind::Healthy);
    }
    trickle(&mut fleet, millis(600_000), Kind::Healthy);
    let early = fleet.checker.lock().messages.len();
    fleet.table.lock().lane_moves = 0;
    trickle(&mut fleet, millis(2_400_000), Kind::Healthy);
    let moves = fleet.table.lock().lane_moves;
    let checker = fleet.checker.lock();
    let later = checker
        .delays
        .iter()
        .filter(|((number, _), _)| *number >= early);
    let longest = later.map(|(_, wait)| *wait).max();
    // Each offer is followed by the move of another lane, which evens the numbers out.
    assert!(
        moves <= 250 && longest <= Some(LATE),
        "{moves}, {longest:?}"
    );
}

#[test]
fn a_bad_message_moves_its_lane_at_most_five_times_after_its_tenth_attempt() {
    for has_traffic in [true, false] {
        RANDOM.set(Some(first_seed()));
        let mut fleet = Fleet::new(Settings::usual(vec![ORDERED], true), 2);
        fleet.wait(millis(15_000));
        let bad = fleet.publish(ORDERED, "bad", Kind::Bad, Duration::ZERO);
        let moves = [10, 60].map(|attempts| {
            while fleet.checker.lock().callers(bad).len() < attempts {
                if has_traffic {
                    trickle(&mut fleet, millis(1_000), Kind::Healthy)
                } else {
                    fleet.step()
                }
                assert!(fleet.now.since(DbTime::default()) < millis(600_000));
            }
            // The move that evens the numbers out may come later, so this counts the changes of the message's relay.
            let callers = fleet.checker.lock().callers(bad);
            callers.windows(2).filter(|pair| pair[0] != pair[1]).count()
        });
        assert!(moves[0] > 0 && moves[1] <= moves[0] + 5, "{moves:?}");
    }
}

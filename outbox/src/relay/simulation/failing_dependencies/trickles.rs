//! A steady stream of hanging, refused and unavailable messages, on a table that has collected them for a day.

use std::time::Duration;

use super::{
    super::{
        checker::Kind,
        service::{FORWARDED, NARROW, ORDERED, PLAIN, Topic},
        variable,
    },
    DAY, HUNG, Retried, fleet, secs,
};

/// A steady stream of bad messages beside the good ones.
#[derive(Debug, Clone, Copy)]
struct Trickle {
    topic: Topic,
    /// The relay's slots.
    concurrency: usize,
    timeout: Duration,
    /// One message hangs in this many seconds. A tenth as many are refused, and a tenth as many unavailable.
    hangs_every: usize,
    longest_wait: Duration,
}

impl Trickle {
    /// Runs ten minutes, on a table with what a day leaves behind. For the manual's handler, the job `simulation` runs that day instead,
    /// which takes about a quarter of an hour.
    fn check(self, relays: usize) {
        let mut fleet = fleet(&[self.topic], |settings| {
            settings.concurrency = self.concurrency;
            settings.handler_timeout = self.timeout;
        });
        let every = self.hangs_every;
        let day = DAY.as_secs() as usize;
        let refused = if self.topic == FORWARDED {
            Kind::Refused
        } else {
            Kind::Bad
        };
        let is_example =
            (self.topic, self.concurrency) == (FOUR_SLOTS.topic, FOUR_SLOTS.concurrency);
        let seconds = if is_example && variable("OUTBOX_TEST_MINUTES").is_some() {
            day
        } else {
            fleet.send_many(day / every, self.topic, Kind::Hangs, Duration::ZERO);
            fleet.backdate(day / every, HUNG);
            fleet.send_many(day / every / 10, self.topic, refused, Duration::ZERO);
            fleet.backdate(
                day / every / 10,
                Retried {
                    has_hung: false,
                    ..HUNG
                },
            );
            fleet.send_many(
                day / every / 10,
                self.topic,
                Kind::Unavailable,
                Duration::ZERO,
            );
            let postponed = Retried {
                attempts: 0,
                due_within: secs(30),
                ..HUNG
            };
            fleet.backdate(day / every / 10, postponed);
            600
        };
        for _ in 0..relays {
            fleet.start();
        }
        let longest = fleet.good_traffic(self.topic, seconds, |fleet, second| {
            let kinds = [
                (every, Kind::Hangs),
                (10 * every + 1, refused),
                (10 * every + 7, Kind::Unavailable),
            ];
            for (every, kind) in kinds {
                if (second + 1) % every == 0 {
                    fleet.send(self.topic, kind, Duration::ZERO);
                }
            }
        });
        println!("{self:?} on {relays} relays: good messages waited up to {longest:?}");
        assert!(longest <= self.longest_wait, "{longest:?} for {self:?}");
    }
}

/// The manual's example of a handler with limits.
const FOUR_SLOTS: Trickle = Trickle {
    topic: NARROW,
    concurrency: 64,
    timeout: secs(30),
    hangs_every: 150,
    longest_wait: secs(10),
};

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_trickle_of_bad_messages_leaves_room_in_a_handler_with_four_slots() {
    FOUR_SLOTS.check(1);
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_trickle_of_bad_messages_leaves_room_on_three_relays() {
    let trickle = Trickle {
        timeout: secs(120),
        hangs_every: 400,
        ..FOUR_SLOTS
    };
    trickle.check(3);
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_trickle_of_bad_messages_leaves_room_in_a_handler_without_limits() {
    let trickle = Trickle {
        topic: PLAIN,
        timeout: secs(300),
        ..FOUR_SLOTS
    };
    trickle.check(1);
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_trickle_of_bad_messages_leaves_room_in_a_sink() {
    let trickle = Trickle {
        topic: FORWARDED,
        timeout: secs(120),
        ..FOUR_SLOTS
    };
    trickle.check(1);
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_trickle_of_bad_messages_leaves_room_for_other_keys() {
    let trickle = Trickle {
        topic: ORDERED,
        concurrency: 8,
        timeout: secs(120),
        hangs_every: 400,
        ..FOUR_SLOTS
    };
    trickle.check(1);
}

#[test]
fn a_trickle_of_bad_messages_takes_a_single_slot_for_a_few_timeouts() {
    let trickle = Trickle {
        concurrency: 1,
        hangs_every: 400,
        longest_wait: 5 * FOUR_SLOTS.timeout,
        ..FOUR_SLOTS
    };
    trickle.check(1);
}

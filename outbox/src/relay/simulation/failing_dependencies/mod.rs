//! Sound relays whose handlers depend on something that hangs or fails for some messages, such as one customer's server. These tests bound
//! what the other messages pay for that.

mod trickles;

use std::time::Duration;

use super::{
    RANDOM, below,
    checker::{Checker, Kind},
    first_seed,
    fleet::Fleet,
    millis,
    process::Settings,
    service::{BULK, DOOR, FORWARDED, NARROW, ORDERED, PLAIN, Topic},
};
use crate::{
    relay::Health,
    store::{DbTime, FailureText},
};

const DAY: Duration = Duration::from_hours(24);

/// A message that does not wait for a slot is called within a poll.
const AT_ONCE: Duration = millis(1_500);

const fn secs(n: usize) -> Duration {
    millis(1_000 * n)
}

/// A fleet without relays, whose clock has run for a day.
fn fleet(topics: &[Topic], change: impl FnOnce(&mut Settings)) -> Fleet {
    RANDOM.set(Some(first_seed()));
    let mut settings = Settings::defaults(topics.to_vec(), true);
    change(&mut settings);
    let mut fleet = Fleet::new(settings, 0);
    fleet.now = DbTime::default().plus(DAY);
    fleet.step();
    fleet.checker.lock().is_hanging = true;
    fleet
}

/// The past of a message that waits for a retry.
#[derive(Clone, Copy)]
struct Retried {
    attempts: u32,
    error: &'static str,
    has_hung: bool,
    /// The retry is due at a random time within this one.
    due_within: Duration,
}

const HUNG: Retried = Retried {
    attempts: 15,
    error: "timed out",
    has_hung: true,
    due_within: Duration::from_mins(40),
};

impl Fleet {
    /// Publishes a message with a key of its own.
    fn send(&self, topic: Topic, kind: Kind, duration: Duration) -> usize {
        let key = self.checker.lock().messages.len().to_string();
        self.publish(topic, &key, kind, duration)
    }

    fn send_many(&self, messages: usize, topic: Topic, kind: Kind, duration: Duration) {
        for _ in 0..messages {
            self.send(topic, kind, duration);
        }
    }

    /// Makes the newest rows look as if they had been retried for hours.
    fn backdate(&self, rows: usize, past: Retried) {
        let text = FailureText::from(past.error.to_owned()).hung(past.has_hung);
        for row in self.table.lock().rows.values_mut().rev().take(rows) {
            let due_in = past.due_within * below(1_000) as u32 / 1_000;
            let times = [self.now.minus(DAY / 2), self.now.plus(due_in)];
            row.backdate(past.attempts, &text, times);
        }
    }

    /// Publishes a good message each second, and returns the longest wait among them. A message without a call still waits.
    fn good_traffic(
        &mut self,
        topic: Topic,
        seconds: usize,
        mut each_second: impl FnMut(&Self, usize),
    ) -> Duration {
        let mut good = Vec::new();
        for second in 0..seconds {
            each_second(self, second);
            good.push((self.send(topic, Kind::Healthy, millis(20)), self.now));
            self.wait(secs(1));
        }
        let checker = self.checker.lock();
        let waits = good
            .into_iter()
            .map(|(number, sent_at)| wait_of(&checker, number).unwrap_or(self.now.since(sent_at)));
        waits.max().expect("there are good messages")
    }

    /// What the relays report as failing.
    fn troubles(&self) -> Vec<String> {
        let healths = self
            .processes
            .iter()
            .map(|process| process.run.context.setup.health_state.health());
        let troubles = healths.flat_map(|health| match health {
            Health::Degraded(troubles) => troubles,
            Health::Live | Health::Stopped => Vec::new(),
        });
        troubles.map(|trouble| trouble.doing).collect()
    }
}

fn wait_of(checker: &Checker, number: usize) -> Option<Duration> {
    checker.delays.get(&(number, String::new())).copied()
}

#[test]
fn slow_reports_of_an_outage_leave_room_although_they_use_no_attempt() {
    let mut fleet = fleet(&[NARROW], |_| {});
    fleet.start();
    let longest = fleet.good_traffic(NARROW, 600, |fleet, second| {
        if second % 15 == 0 {
            fleet.send(NARROW, Kind::Unavailable, secs(10));
        }
    });
    assert!(longest <= secs(10), "{longest:?}");
}

/// Without other answers during its call, a sink's timeout counts no attempt.
#[test]
fn timeouts_of_a_sink_leave_room_for_rare_good_messages() {
    let mut fleet = fleet(&[FORWARDED], |settings| {
        settings.concurrency = 16;
        settings.handler_timeout = secs(15);
    });
    fleet.start();
    for _ in 0..10 {
        for _ in 0..3 {
            fleet.send(FORWARDED, Kind::Hangs, Duration::ZERO);
            fleet.wait(secs(20));
        }
        let good = fleet.send(FORWARDED, Kind::Healthy, millis(20));
        fleet.within(secs(5), |fleet| {
            wait_of(&fleet.checker.lock(), good).is_some()
        });
    }
}

#[test]
fn the_hanging_retries_of_many_handlers_do_not_add_up_to_the_whole_relay() {
    let topics = [&DOOR[..], &[PLAIN, ORDERED]].concat();
    let mut fleet = fleet(&topics, |_| {});
    for topic in topics {
        fleet.send_many(30, topic, Kind::Hangs, Duration::ZERO);
    }
    fleet.backdate(
        180,
        Retried {
            due_within: secs(10),
            ..HUNG
        },
    );
    fleet.start();
    let longest = fleet.good_traffic(PLAIN, 20, |_, _| {});
    assert!(longest <= AT_ONCE, "{longest:?}");
}

#[test]
fn a_message_that_has_hung_once_does_not_wait_behind_those_that_always_hang() {
    let mut fleet = fleet(&[NARROW], |settings| settings.handler_timeout = secs(30));
    fleet.send_many(200, NARROW, Kind::Hangs, Duration::ZERO);
    fleet.backdate(
        200,
        Retried {
            due_within: secs(60),
            ..HUNG
        },
    );
    fleet.start();
    fleet.wait(secs(100));
    let unlucky = fleet.send(NARROW, Kind::FailsOnce, secs(2));
    fleet.within(secs(6), |fleet| {
        fleet.checker.lock().callers(unlucky).len() == 2
    });
}

#[test]
fn a_backlog_of_retries_that_succeed_keeps_its_speed() {
    for (topic, messages, duration) in [
        (NARROW, 200, secs(2)),
        (PLAIN, 1_500, secs(2)),
        (PLAIN, 1_500, millis(100)),
    ] {
        let [hung, other] = [true, false].map(|has_hung| {
            let mut fleet = fleet(&[topic], |_| {});
            fleet.send_many(messages, topic, Kind::Healthy, duration);
            let due_within = Duration::ZERO;
            fleet.backdate(
                messages,
                Retried {
                    has_hung,
                    due_within,
                    ..HUNG
                },
            );
            let began = fleet.now;
            fleet.start();
            fleet.within(secs(200), Fleet::is_empty);
            fleet.now.since(began)
        });
        // The allowance doubles twice, and the last put-offs have to end.
        assert!(
            hung <= other + 2 * duration + secs(1),
            "{hung:?} against {other:?} for {topic:?}"
        );
    }
}

#[test]
fn a_backlog_in_which_some_retries_still_hang_takes_all_slots_only_once() {
    let mut fleet = fleet(&[NARROW], |settings| settings.handler_timeout = secs(30));
    for _ in 0..60 {
        fleet.send_many(4, NARROW, Kind::Healthy, millis(20));
        fleet.send(NARROW, Kind::Hangs, Duration::ZERO);
    }
    fleet.backdate(
        300,
        Retried {
            due_within: secs(1),
            ..HUNG
        },
    );
    fleet.start();
    // The allowance grows to all slots only after a success, and the first retries may all hang.
    fleet.within(secs(300), |fleet| fleet.table.lock().rows.len() < 300);
    fleet.wait(secs(40));
    let longest = fleet.good_traffic(NARROW, 200, |_, _| {});
    assert!(longest <= secs(10), "{longest:?}");
}

#[test]
fn a_burst_of_hanging_first_attempts_delays_no_other_handler() {
    let cases = [
        (&[PLAIN][..], NARROW),
        (&[ORDERED], NARROW),
        (&[BULK], NARROW),
        (&[BULK], ORDERED),
        (&[PLAIN, ORDERED, FORWARDED], NARROW),
        (&DOOR, NARROW),
        (&DOOR, ORDERED),
    ];
    for (hanging, other) in cases {
        let mut fleet = fleet(&[hanging, &[other]].concat(), |_| {});
        fleet.start();
        for topic in hanging {
            fleet.send_many(400 / hanging.len(), *topic, Kind::Hangs, Duration::ZERO);
        }
        fleet.wait(secs(3));
        let longest = fleet.good_traffic(other, 10, |_, _| {});
        assert!(
            longest <= AT_ONCE,
            "{longest:?} for {other:?} beside {hanging:?}"
        );
    }
}

#[test]
fn a_slow_handler_loses_a_tenth_of_the_slots_only_if_there_are_others() {
    for (topics, calls) in [(&[PLAIN][..], 64), (&[PLAIN, NARROW], 58)] {
        let mut fleet = fleet(topics, |_| {});
        fleet.send_many(200, PLAIN, Kind::Healthy, secs(20));
        fleet.start();
        fleet.wait(secs(10));
        assert_eq!(fleet.checker.lock().calls.len(), calls);
        assert_eq!(fleet.table.lock().claimed_rows().count(), calls);
    }
}

#[test]
fn a_good_message_gets_one_of_the_next_two_trials() {
    for relays in [1, 3] {
        let mut fleet = fleet(&[NARROW], |_| {});
        for _ in 0..relays {
            fleet.start();
        }
        fleet.send_many(100, NARROW, Kind::Unavailable, millis(5));
        fleet.wait(secs(300));
        let before = fleet.checker.lock().calls.len();
        assert!(before <= relays * (8 + 17), "{before} calls in the outage");
        let good = fleet.send(NARROW, Kind::Healthy, millis(5));
        fleet.within(secs(61), |fleet| {
            wait_of(&fleet.checker.lock(), good).is_some()
        });
        let trials = fleet.checker.lock().calls.len() - before;
        assert!(trials <= 2 * relays + 8, "{trials} calls");
    }
}

#[test]
fn old_failures_make_no_replica_step_back() {
    for topic in [PLAIN, ORDERED] {
        let mut fleet = fleet(&[topic], |_| {});
        fleet.send_many(600, topic, Kind::Bad, Duration::ZERO);
        fleet.backdate(
            600,
            Retried {
                has_hung: false,
                due_within: secs(90),
                ..HUNG
            },
        );
        for _ in 0..3 {
            fleet.start();
        }
        let longest =
            fleet.good_traffic(topic, 90, |fleet, _| assert_eq!(fleet.troubles(), [""; 0]));
        assert!(longest <= secs(5), "{longest:?}");
    }
}

#[test]
fn a_blamed_message_is_called_once_for_each_attempt() {
    let mut fleet = fleet(&[FORWARDED], |_| {});
    fleet.send_many(100, FORWARDED, Kind::Refused, Duration::ZERO);
    let blamed = Retried {
        error: "the destination accepts other messages, but not this one: 404",
        has_hung: false,
        due_within: secs(5),
        ..HUNG
    };
    fleet.backdate(100, blamed);
    fleet.start();
    fleet.good_traffic(FORWARDED, 10, |_, _| {});
    let calls: usize = (0..100)
        .map(|number| fleet.checker.lock().callers(number).len())
        .sum();
    let counts = fleet.processes[0].run.context.counters.read();
    assert!(
        calls >= 100 && calls as u64 == counts.failed,
        "{calls} calls, {counts:?}"
    );
}

#[test]
fn deploys_that_kill_after_ten_seconds_make_no_dead_letter() {
    for (topic, max_attempts) in [(ORDERED, 60), (ORDERED, 3), (PLAIN, 60), (PLAIN, 3)] {
        let mut fleet = fleet(&[topic], |settings| settings.max_attempts = max_attempts);
        let long = fleet.send(topic, Kind::Healthy, secs(200));
        for deploy in 1..=14 {
            fleet.start();
            fleet.within(secs(120), |fleet| {
                fleet.checker.lock().callers(long).len() == deploy
            });
            fleet.processes[0].run.context.stop.cancel();
            fleet.wait(secs(10));
            fleet.processes.clear();
        }
        // The checker fails on a healthy message that dies.
        fleet.start();
        fleet.within(secs(320), Fleet::is_empty);
    }
}

#[test]
fn a_handler_whose_calls_all_hang_is_reported_until_one_ends() {
    for (topic, timeout) in [(PLAIN, secs(300)), (NARROW, secs(10))] {
        let mut fleet = fleet(&[PLAIN, NARROW], |settings| {
            settings.handler_timeout = timeout
        });
        fleet.start();
        fleet.good_traffic(topic, 2, |_, _| {});
        fleet.send_many(100, topic, Kind::Hangs, Duration::ZERO);
        fleet.wait(secs(25));
        assert_eq!(fleet.troubles(), [""; 0]);
        fleet.wait(secs(15));
        assert_eq!(
            fleet.troubles(),
            [format!("finishing calls of topic `{}`", topic.name)]
        );
        fleet.checker.lock().is_hanging = false;
        fleet.within(secs(5), |fleet| fleet.troubles().is_empty());
    }
}

#[test]
fn a_slow_handler_is_not_reported() {
    let mut fleet = fleet(&[NARROW], |_| {});
    fleet.start();
    for seconds in [60, 200, 100] {
        fleet.send_many(4, NARROW, Kind::Healthy, secs(seconds));
    }
    fleet.within(secs(400), |fleet| {
        assert_eq!(fleet.troubles(), [""; 0]);
        fleet.is_empty()
    });
}

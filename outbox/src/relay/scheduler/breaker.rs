//! Keeps the topics of a stuck destination from taking all of a relay's slots.
//!
//! The relay limits each forwarded topic to a quarter of its slots, and it tracks outages topic by topic. Four topics on a frozen broker
//! would therefore fill it, first with ordinary calls and then with their trials, each for a whole timeout.
//!
//! A call *hangs* if it lasts a second or more, and its topic gets no answer during the second half of that time. From then on, the calls
//! of two kinds of topics are *risky*:
//!
//! * **Stuck** topics have had a call hang, and no answer since.
//! * **Untested** topics are the sink's other topics, while the whole sink has had no answer since a call hung. Otherwise each further
//!   topic would fill the relay once more.
//!
//! A stuck topic may only have a few messages that hang its receiver, so a risky call starts as long as a quarter of the relay stays free.
//! If other work keeps the relay busy, the risky calls share one quarter. The end of both limits is kept for topics that have no risky
//! call yet, so that each gets to test its recovery. A sink can always test one of its untested topics, which may be healthy.
//!
//! The messages of any other risky call are postponed without being sent. But the trials of many topics fall due together, and after a
//! recovery, each refused topic would wait for another round. So a call first waits for room if a risky call has just had an answer, or if
//! the first one has just started. It does not wait otherwise, because waiting takes a slot too.
//!
//! A slow destination is not limited, as long as each call ends with an answer.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use super::{allowance::HANGS_AFTER, limits::part_of_a_sink};

/// How long calls wait for room after the first risky call or the last answer to one.
const PATIENCE: Duration = Duration::from_millis(500);

/// How long a call that has hung says something about later ones. A stuck topic without a call for this long has no messages left.
const FORGET_AFTER: Duration = Duration::from_mins(2);

/// The calls of all sinks of a relay.
#[derive(Debug, Default)]
pub(crate) struct Breaker {
    state: Mutex<State>,
    /// A risky call has ended.
    has_room: Notify,
}

/// A forwarded topic, and its sink.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Target {
    pub(crate) topic: &'static str,
    /// The number of the state that has the sink, and the sink's name.
    pub(crate) sink: (usize, &'static str),
}

/// The size of the relay and its unused part, in slots.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Room {
    pub(crate) size: usize,
    pub(crate) free: usize,
}

#[derive(Debug, Default)]
struct State {
    topics: BTreeMap<&'static str, Answers>,
    /// A sink is stuck if a call has hung while none of its topics got an answer.
    sinks: BTreeMap<(usize, &'static str), Answers>,
    /// The messages of all risky calls.
    risky: usize,
    /// Until when further calls wait for room.
    waits_until: Option<Instant>,
}

/// The latest answer and failure of one topic, or of a whole sink.
#[derive(Debug, Default)]
struct Answers {
    answered_at: Option<Instant>,
    /// If a call has hung since the last answer, when it ended. For a topic, each later call renews the time.
    stuck_at: Option<Instant>,
    /// The last reason for an outage that the sink has given since the last answer.
    cause: Option<String>,
    /// The risky calls of a topic, or the calls of a sink's untested topics.
    calls: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Risk {
    Stuck,
    Untested,
}

/// A call that the breaker has admitted.
#[derive(Debug, Clone, Copy)]
struct Call {
    target: Target,
    messages: usize,
    risk: Option<Risk>,
    began: Instant,
}

/// Ends its call when it is dropped.
pub(crate) struct Running<'b>(&'b Breaker, Call);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let Self(breaker, call) = *self;
        breaker.state.lock().end(call, Instant::now());
        if call.risk.is_some() {
            breaker.has_room.notify_waiters();
        }
    }
}

impl Breaker {
    /// Admits a call that already has its slot, or returns why its messages are not sent.
    pub(crate) async fn admit(
        &self,
        target: Target,
        messages: usize,
        room: impl Fn() -> Room,
    ) -> Result<Running<'_>, String> {
        loop {
            let has_room = self.has_room.notified();
            let now = Instant::now();
            let admitted = self.state.lock().admit(target, messages, room(), now);
            match admitted {
                Ok(call) => return Ok(Running(self, call)),
                Err(until) if until <= now => return Err(self.state.lock().refusal(target)),
                Err(until) => drop(timeout_at(until, has_room).await),
            }
        }
    }

    /// Records that the destination has accepted or refused a message.
    pub(crate) fn answered(&self, target: Target) {
        self.state.lock().answered(target, Instant::now());
    }

    /// Records why the destination has not taken a message.
    pub(crate) fn failed(&self, target: Target, cause: &str) {
        for answers in self.state.lock().answers(target) {
            answers.cause = Some(cause.to_owned());
        }
    }
}

impl State {
    /// Admits a call, or returns the time until which it is worth waiting for room.
    fn admit(
        &mut self,
        target: Target,
        messages: usize,
        room: Room,
        now: Instant,
    ) -> Result<Call, Instant> {
        let (risky, waits_until) = (self.risky, self.waits_until);
        let [topic, sink] = self.answers(target);
        let risk = if topic.is_stuck(now) {
            topic.stuck_at = Some(now);
            Some(Risk::Stuck)
        } else {
            sink.is_stuck(now).then_some(Risk::Untested)
        };
        if let Some(risk) = risk {
            let quarter = part_of_a_sink(room.size);
            let kept = quarter / 4;
            let extra = if topic.calls == 0 { kept } else { 0 };
            let fits = room.free + extra >= quarter + kept || risky + messages <= quarter + extra;
            let is_first = risky == 0 || (risk == Risk::Untested && sink.calls == 0);
            if !fits && !is_first {
                return Err(waits_until.unwrap_or(now));
            }
            topic.calls += 1;
            sink.calls += usize::from(risk == Risk::Untested);
            self.risky += messages;
            if is_first {
                self.waits_until = Some(now + PATIENCE);
            }
        }
        Ok(Call {
            target,
            messages,
            risk,
            began: now,
        })
    }

    fn refusal(&mut self, target: Target) -> String {
        let mut answers = self.answers(target).into_iter();
        let cause = answers.find_map(|answers| answers.cause.as_deref());
        let cause = cause.unwrap_or("a call timed out");
        format!("not sent, because the destination does not answer: {cause}")
    }

    fn answered(&mut self, target: Target, now: Instant) {
        for answers in self.answers(target) {
            *answers = Answers {
                answered_at: Some(now),
                calls: answers.calls,
                ..Answers::default()
            };
        }
    }

    fn end(&mut self, call: Call, now: Instant) {
        if let Some(risk) = call.risk {
            let [topic, sink] = self.answers(call.target);
            topic.calls -= 1;
            sink.calls -= usize::from(risk == Risk::Untested);
            if topic.answered_at >= Some(call.began) {
                self.waits_until = Some(now + PATIENCE);
            }
            self.risky -= call.messages;
        }
        let lasted = now - call.began;
        if lasted < HANGS_AFTER {
            return;
        }
        for answers in self.answers(call.target) {
            // The destination may have stalled after an answer in the first half.
            if answers.answered_at < Some(call.began + lasted / 2) {
                answers.stuck_at = Some(now);
            }
        }
    }

    /// Returns the answers of the topic, and those of its sink.
    fn answers(&mut self, target: Target) -> [&mut Answers; 2] {
        let topic = self.topics.entry(target.topic).or_default();
        [topic, self.sinks.entry(target.sink).or_default()]
    }
}

impl Answers {
    fn is_stuck(&self, now: Instant) -> bool {
        self.stuck_at.is_some_and(|at| now < at + FORGET_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);
    const FULL: Room = Room { size: 64, free: 0 };

    /// The first letter of a topic is its sink.
    fn target(topic: &'static str) -> Target {
        let sink = (0, &topic[..1]);
        Target { topic, sink }
    }

    /// Runs one call for each topic until it times out, and returns the time then.
    fn hang(state: &mut State, topics: &[&'static str], began: Instant) -> Instant {
        let admit = |topic: &&'static str| state.admit(target(topic), 1, FULL, began);
        for call in Vec::from_iter(topics.iter().map(admit)) {
            state.end(call.expect("admitted"), began + TIMEOUT);
        }
        began + TIMEOUT
    }

    /// How many of 16 calls with one message are admitted, while other work uses `busy` of 64 slots.
    fn admitted(state: &mut State, topic: &'static str, busy: usize, now: Instant) -> usize {
        let calls = (0..16).map(|_| {
            let free = 63_usize.saturating_sub(busy + state.risky);
            state.admit(target(topic), 1, Room { size: 64, free }, now)
        });
        calls.flatten().count()
    }

    #[test]
    fn a_slow_answer_or_a_quick_failure_makes_no_call_risky() {
        let (mut state, began) = (State::default(), Instant::now());
        let failing = state.admit(target("a1"), 1, FULL, began).expect("admitted");
        state.end(failing, began + HANGS_AFTER / 2);
        let slow = state.admit(target("a1"), 1, FULL, began).expect("admitted");
        state.answered(target("a1"), began + TIMEOUT);
        state.end(slow, began + TIMEOUT);
        assert_eq!(admitted(&mut state, "a1", 64, began + TIMEOUT), 16);
        assert_eq!(state.risky, 0);
    }

    #[test]
    fn the_stuck_topics_of_all_sinks_leave_a_quarter_of_an_idle_relay_and_share_one_of_a_busy_relay()
     {
        let topics = ["a1", "a2", "b1", "b2", "c1", "c2", "c3", "c4"];
        for (busy, expected) in [
            (0, [16, 16, 12, 1, 1, 1, 1, 0]),
            (64, [16, 1, 1, 1, 1, 0, 0, 0]),
        ] {
            let mut state = State::default();
            let now = hang(&mut state, &topics, Instant::now());
            assert_eq!(
                topics.map(|topic| admitted(&mut state, topic, busy, now)),
                expected
            );
        }
    }

    #[test]
    fn a_sink_without_room_tests_one_topic_and_an_answer_frees_all_but_the_stuck_ones() {
        let mut state = State::default();
        let now = hang(&mut state, &["a1", "a2"], Instant::now());
        state
            .admit(target("a1"), 64, FULL, now)
            .expect("one batch may exceed the limit");
        let topics = ["a2", "a3", "a4", "b1"];
        assert_eq!(
            topics.map(|topic| admitted(&mut state, topic, 64, now)),
            [0, 1, 0, 16]
        );
        state.answered(target("a3"), now);
        assert_eq!(
            topics.map(|topic| admitted(&mut state, topic, 64, now)),
            [0, 16, 16, 16]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_waits_for_room_only_until_the_calls_before_it_hang() {
        let breaker = Breaker::default();
        let admit = |topic| breaker.admit(target(topic), 64, || FULL);
        let now = hang(&mut breaker.state.lock(), &["a1", "a2"], Instant::now());
        tokio::time::sleep_until(now).await;
        let hanging = admit("a1").await;
        assert!(admit("a2").await.is_err());
        assert!(admit("a2").await.is_err());
        assert_eq!(now.elapsed(), PATIENCE);
        drop(hanging);

        let answered = admit("a1").await;
        let (waited, ()) = tokio::join!(admit("a2"), async {
            tokio::time::sleep(PATIENCE / 2).await;
            drop(answered);
        });
        assert!(waited.is_ok());
    }
}

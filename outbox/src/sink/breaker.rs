//! Keeps the topics of a stuck destination from taking all of a relay's slots.
//!
//! The relay limits each forwarded topic to a quarter of its slots, and it tracks outages topic by topic. Four topics on a frozen broker
//! would therefore fill it, first with ordinary calls and then with their trials, each for a whole timeout. Only the sink knows that those
//! topics share a destination, so the sinks of this project pass their calls through a [`Breaker`].
//!
//! A call *hangs* if it lasts a second or more, and its topic gets no answer during the second half of that time. The breaker then limits
//! two groups of topics, each to as many messages in flight as one topic may have calls by default.
//!
//! * **Stuck** topics have had a call hang, and no answer since. They divide their limit, so that each gets to test its recovery. A single
//!   stuck topic gets the whole limit, because it may only have a few messages that hang the receiver.
//! * **Untested** topics are all others, while the whole sink has had no answer since a call hung. Without this group, each further topic
//!   would fill the relay once more. It has its own limit, so that a healthy topic need not wait for the trials of the stuck ones.
//!
//! The messages of a call beyond the limit are reported as unavailable without being sent. But the trials of many topics fall due together,
//! and after a recovery, each refused topic would wait for another round. So a call first waits for room if the group has just had an answer,
//! or has just started its first call. It does not wait otherwise, because waiting takes a slot too.
//!
//! A slow destination is not limited, as long as each call ends with an answer.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use super::Outgoing;

/// A call that fails sooner has not kept its slot from other topics.
const HANGS_AFTER: Duration = Duration::from_secs(1);

/// How long calls wait for room after a group's first call or its last answer.
const PATIENCE: Duration = Duration::from_millis(500);

/// How long a call that has hung says something about later ones. A stuck topic without a call for this long has no messages left.
const FORGET_AFTER: Duration = Duration::from_secs(2 * 60);

/// The calls of one sink and its clones. Not part of the public API.
#[derive(Debug, Clone, Default)]
pub struct Breaker(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// A call of a [`Group`] has ended.
    has_room: Notify,
}

#[derive(Debug, Default)]
struct State {
    topics: BTreeMap<&'static str, Topic>,
    /// All topics together. The sink is stuck if a call has hung while no topic got an answer.
    sink: Answers,
    /// Indexed by [`Group`].
    groups: [Load; 2],
}

#[derive(Debug, Default)]
struct Topic {
    answers: Answers,
    /// Its messages in flight in [`Group::Stuck`].
    trials: usize,
}

/// The latest answer and failure of one topic, or of the whole sink.
#[derive(Debug, Default)]
struct Answers {
    answered_at: Option<Instant>,
    /// If a call has hung since the last answer, when it ended. For a topic, each later call renews the time.
    stuck_at: Option<Instant>,
    /// The last reason for an outage that the sink has given since the last answer.
    cause: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Group {
    Stuck,
    Untested,
}

/// The calls of a group that are in flight.
#[derive(Debug, Default)]
struct Load {
    messages: usize,
    /// Until when further calls wait for room.
    waits_until: Option<Instant>,
}

/// A call that the breaker has admitted.
#[derive(Debug, Clone, Copy)]
struct Call {
    topic: &'static str,
    messages: usize,
    group: Option<Group>,
    began: Instant,
}

/// Ends its call when it is dropped, because the relay may cancel the call.
struct Running<'b>(&'b Breaker, Call);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let Self(breaker, call) = *self;
        breaker.locked().end(call, Instant::now());
        if call.group.is_some() {
            breaker.0.has_room.notify_waiters();
        }
    }
}

impl Breaker {
    /// Passes the messages of one call to `send`, or reports them as unavailable.
    pub async fn deliver<F: Future<Output = ()>>(
        &self,
        mut messages: Vec<Outgoing>,
        send: impl FnOnce(Vec<Outgoing>) -> F,
    ) {
        let Some(first) = messages.first() else {
            return;
        };
        let (topic, limit) = (first.topic(), first.item.calls_per_topic);
        let Some(_running) = self.admit(topic, messages.len(), limit).await else {
            let why = self.locked().refusal(topic);
            return messages.into_iter().for_each(|it| it.unavailable(&why));
        };
        for message in &mut messages {
            message.breaker = Some(self.clone());
        }
        send(messages).await;
    }

    /// Waits for room, unless the calls that take it are hanging.
    async fn admit(
        &self,
        topic: &'static str,
        messages: usize,
        limit: usize,
    ) -> Option<Running<'_>> {
        loop {
            let has_room = self.0.has_room.notified();
            let now = Instant::now();
            let admitted = self.locked().admit(topic, messages, limit, now);
            match admitted {
                Ok(call) => return Some(Running(self, call)),
                Err(until) if until <= now => return None,
                Err(until) => drop(timeout_at(until, has_room).await),
            }
        }
    }

    /// Records that the destination has accepted or refused a message.
    pub(super) fn answered(&self, topic: &'static str) {
        self.locked().answered(topic, Instant::now());
    }

    /// Records why the destination has not taken a message.
    pub(super) fn failed(&self, topic: &'static str, cause: &str) {
        for answers in self.locked().answers(topic) {
            answers.cause = Some(cause.to_owned());
        }
    }

    /// No code panics while holding this lock.
    fn locked(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Admits a call, or returns the time until which it is worth waiting for room.
    fn admit(
        &mut self,
        topic: &'static str,
        messages: usize,
        limit: usize,
        now: Instant,
    ) -> Result<Call, Instant> {
        let [of_topic, of_sink] = self.answers(topic);
        let group = if of_topic.is_stuck(now) {
            of_topic.stuck_at = Some(now);
            Some(Group::Stuck)
        } else {
            of_sink.is_stuck(now).then_some(Group::Untested)
        };
        if let Some(group) = group {
            let stuck = self.topics.values().filter(|it| it.answers.is_stuck(now));
            let share = limit / stuck.count().max(1);
            let trials = &mut self.topics.entry(topic).or_default().trials;
            let load = &mut self.groups[group as usize];
            // One call is always allowed, whatever the size of its batch.
            let fits = |in_flight: usize, limit| in_flight == 0 || in_flight + messages <= limit;
            if !fits(load.messages, limit) || (group == Group::Stuck && !fits(*trials, share)) {
                return Err(load.waits_until.unwrap_or(now));
            }
            if load.messages == 0 {
                load.waits_until = Some(now + PATIENCE);
            }
            load.messages += messages;
            if group == Group::Stuck {
                *trials += messages;
            }
        }
        Ok(Call {
            topic,
            messages,
            group,
            began: now,
        })
    }

    fn refusal(&mut self, topic: &'static str) -> String {
        let cause = self
            .answers(topic)
            .into_iter()
            .find_map(|it| it.cause.as_deref());
        let cause = cause.unwrap_or("a call timed out");
        format!("not sent, because the destination does not answer: {cause}")
    }

    fn answered(&mut self, topic: &'static str, now: Instant) {
        for answers in self.answers(topic) {
            *answers = Answers {
                answered_at: Some(now),
                ..Answers::default()
            };
        }
    }

    fn end(&mut self, call: Call, now: Instant) {
        if let Some(group) = call.group {
            let topic = self.topics.entry(call.topic).or_default();
            let load = &mut self.groups[group as usize];
            load.messages -= call.messages;
            if topic.answers.answered_at >= Some(call.began) {
                load.waits_until = Some(now + PATIENCE);
            }
            if group == Group::Stuck {
                topic.trials -= call.messages;
            }
        }
        let lasted = now - call.began;
        if lasted < HANGS_AFTER {
            return;
        }
        for answers in self.answers(call.topic) {
            // The destination may have stalled after an answer in the first half.
            if answers.answered_at < Some(call.began + lasted / 2) {
                answers.stuck_at = Some(now);
            }
        }
    }

    /// Returns the answers of the topic, and those of the sink.
    fn answers(&mut self, topic: &'static str) -> [&mut Answers; 2] {
        let topic = self.topics.entry(topic).or_default();
        [&mut topic.answers, &mut self.sink]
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

    const LIMIT: usize = 16;
    const TIMEOUT: Duration = Duration::from_secs(30);

    /// Runs one call for each topic until it times out, and returns the time then.
    fn hang(state: &mut State, topics: &[&'static str], began: Instant) -> Instant {
        let admit = |topic: &&'static str| state.admit(topic, 1, LIMIT, began).expect("admitted");
        for call in Vec::from_iter(topics.iter().map(admit)) {
            state.end(call, began + TIMEOUT);
        }
        began + TIMEOUT
    }

    /// How many of 100 calls with one message are admitted.
    fn admitted(state: &mut State, topic: &'static str, now: Instant) -> usize {
        let calls = (0..100).map(|_| state.admit(topic, 1, LIMIT, now));
        calls.flatten().count()
    }

    #[test]
    fn a_slow_answer_or_a_quick_failure_limits_nothing() {
        let (mut state, began) = (State::default(), Instant::now());
        let failing = state.admit("a", 1, LIMIT, began).expect("admitted");
        state.end(failing, began + HANGS_AFTER / 2);
        let slow = state.admit("a", 1, LIMIT, began).expect("admitted");
        state.answered("a", began + TIMEOUT);
        state.end(slow, began + TIMEOUT);
        assert_eq!(admitted(&mut state, "a", began + TIMEOUT), 100);
    }

    #[test]
    fn stuck_topics_divide_one_limit_and_untested_topics_share_another() {
        let mut state = State::default();
        let now = hang(&mut state, &["a", "b"], Instant::now());
        let calls = ["a", "b", "c", "d"].map(|topic| admitted(&mut state, topic, now));
        assert_eq!(calls, [8, 8, 16, 0]);
    }

    #[test]
    fn an_answer_frees_all_but_the_other_stuck_topics() {
        let mut state = State::default();
        let now = hang(&mut state, &["a", "b"], Instant::now());
        state.answered("a", now);
        let calls = ["a", "b", "c"].map(|topic| admitted(&mut state, topic, now));
        assert_eq!(calls, [100, 16, 100]);
    }

    #[test]
    fn a_stuck_topic_without_messages_gives_up_its_part() {
        let mut state = State::default();
        let now = hang(&mut state, &["a"], Instant::now());
        let now = hang(&mut state, &["b"], now + FORGET_AFTER);
        assert_eq!(admitted(&mut state, "b", now), 16);
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_waits_for_room_only_until_the_calls_before_it_hang() {
        let breaker = Breaker::default();
        let now = hang(&mut breaker.locked(), &["a", "b"], Instant::now());
        tokio::time::sleep_until(now).await;
        let hanging = breaker.admit("a", 1, 1).await;
        assert!(breaker.admit("b", 1, 1).await.is_none());
        assert!(breaker.admit("b", 1, 1).await.is_none());
        assert_eq!(now.elapsed(), PATIENCE);
        drop(hanging);

        let answered = breaker.admit("a", 1, 1).await;
        let (waited, ()) = tokio::join!(breaker.admit("b", 1, 1), async {
            tokio::time::sleep(PATIENCE / 2).await;
            drop(answered);
        });
        assert!(waited.is_some());
    }

    #[test]
    fn only_an_answer_makes_calls_wait_for_a_group_that_is_busy() {
        let mut state = State::default();
        let first = hang(&mut state, &["a", "b", "c"], Instant::now());
        state.admit("a", 1, 2, first).expect("admitted");
        let now = first + TIMEOUT / 2;
        let second = state.admit("b", 1, 2, now).expect("admitted");
        assert_eq!(state.admit("c", 1, 2, now).err(), Some(first + PATIENCE));
        state.answered("b", now);
        state.end(second, now);
        state.admit("c", 1, 2, now).expect("admitted");
        assert_eq!(state.admit("c", 1, 2, now).err(), Some(now + PATIENCE));
    }

    #[test]
    fn one_batch_may_exceed_the_limit() {
        let mut state = State::default();
        let now = hang(&mut state, &["a"], Instant::now());
        assert!(state.admit("b", 64, LIMIT, now).is_ok());
        assert!(state.admit("c", 1, LIMIT, now).is_err());
    }
}

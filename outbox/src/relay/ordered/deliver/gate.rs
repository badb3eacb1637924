//! Checks the order of a group in the table, for the messages whose claim has not proven it.
//!
//! Any relay may hold the lanes of the group's other topics. Before such a message is delivered, this task asks the table
//! whether the other topics have an earlier message of its key. The question comes after the claim, so it sees every message that was
//! committed before this one or with it.
//!
//! If the earlier message is about to be delivered, the later one waits in memory. Otherwise it blocks its key for a while, so that it
//! takes no room from other keys. Blocking costs a write for each of the key's rows and delays it, which would be wasted on the common wait
//! of a few milliseconds. Waiting in memory alone would let a few keys behind a dead letter fill the relay.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{Notify, oneshot},
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::OrderedDeliveries;
use crate::{
    Error,
    relay::{
        Mode,
        connection::{Connection, until_stopped, with_session},
        deliver::{Deliveries, leased::Leased},
        setup::subscribed::GROUP_LIST_AGE,
        state::{context::RunContext, places::Places},
        status::health::Operation,
    },
    row::{lane::LaneKey, route::Queue},
    store::{DbTime, Earlier, Position, Verdict},
};

/// How long a message waits in memory for an earlier one that is due, but that this relay does not have in flight.
const PATIENCE: Duration = Duration::from_secs(2);

/// The same, if the message has already waited in vain for that earlier one.
const LESS_PATIENCE: Duration = Duration::from_millis(100);

/// The shortest and the longest time for which a message blocks its key before it is checked again.
const FIRST_BLOCK: Duration = Duration::from_secs(1);
pub(in crate::relay::ordered) const LONGEST_BLOCK: Duration = Duration::from_secs(5);

/// Long enough for a poll to find that the key waits for a dead letter. The key is then no longer claimed.
const UNTIL_LISTED: Duration = Duration::from_secs(4);

/// The shortest and the longest time between two checks for a message that waits in memory.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_millis(64);

/// Upper limit on the keys of one statement.
pub(in crate::relay::ordered) const KEYS: usize = 500;

/// Upper limit on the earlier messages that are remembered as stuck.
const STUCK: usize = 100_000;

/// The messages that wait for their check.
#[derive(Default)]
pub(crate) struct Gate {
    pub(in crate::relay::ordered) places: Arc<Places>,
    asked: Mutex<Vec<Question>>,
    has_questions: Notify,
    is_stalled: AtomicBool,
    /// The topic and the lane of the unclaimed message for which the earliest question waits.
    awaited: Mutex<Option<(String, usize)>>,
    /// Signals that the gate has become stalled.
    pub(in crate::relay::ordered) stalled: Notify,
}

struct Question {
    /// The index in `Setup::ordered`.
    topic: usize,
    key: String,
    position: Position,
    /// The answer must cover the key's messages up to this due time.
    until: DbTime,
    answer: oneshot::Sender<Answer>,
    /// The earlier message that the last check found, and since when it has been waiting.
    waits_for: Option<(Uuid, Instant)>,
    /// The topic of that message, if this relay has not claimed it.
    stalled_on: Option<String>,
    pause: Duration,
    check_at: Instant,
}

impl Question {
    /// Postpones the next check if the message waits for one of these.
    fn keeps_waiting(&mut self, in_flight: &HashSet<Uuid>, now: Instant) -> bool {
        let Some((id, _)) = self.waits_for.filter(|(id, _)| in_flight.contains(id)) else {
            return false;
        };
        self.stalled_on = None;
        self.check_later(id, now, now);
        true
    }

    fn check_later(&mut self, earlier: Uuid, since: Instant, now: Instant) {
        self.waits_for = Some((earlier, since));
        self.check_at = now + self.pause;
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
    }
}

/// The result of a check.
#[derive(Debug, Clone, Copy)]
enum Answer {
    /// The message may be delivered. So may the key's other messages that were claimed before the question, up to this position.
    Before(Option<Position>),
    /// The message must block its key for this long.
    Block(Duration),
    /// The earlier message is a dead letter.
    Dead,
    /// The earlier message is in a paused topic.
    Paused,
}

impl Gate {
    /// Waits until the other topics of the group have no earlier message of this key, or until waiting is not worth it.
    async fn ask(&self, topic: usize, key: String, position: Position, until: DbTime) -> Answer {
        let (answer, answered) = oneshot::channel();
        self.asked.lock().push(Question {
            topic,
            key,
            position,
            until,
            answer,
            waits_for: None,
            stalled_on: None,
            pause: FIRST_PAUSE,
            check_at: Instant::now(),
        });
        self.has_questions.notify_one();
        answered.await.unwrap_or(Answer::Block(FIRST_BLOCK))
    }

    /// Whether a message waits in memory for one that this relay has not claimed. The waiting messages may be using all of the room
    /// that the claim needs.
    pub(in crate::relay::ordered) fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    /// Whether the earliest waiting message needs one from this lane, which may then exceed the budget in bytes. One lane is enough for
    /// progress, and keeps the excess at one message for each topic.
    pub(in crate::relay::ordered) fn awaits(&self, topic: &str, lane: usize) -> bool {
        self.awaited
            .lock()
            .as_ref()
            .is_some_and(|awaited| (&*awaited.0, awaited.1) == (topic, lane))
    }
}

/// What the last check of the order group has shown about the key's next rows.
#[derive(Default)]
pub(in crate::relay::ordered) struct Cleared {
    /// How many of them were claimed before that check.
    rows: usize,
    /// The position of the key's first message in the other topics.
    before: Option<Position>,
}

impl Cleared {
    /// How many rows after the next one a check covers.
    const MOST_COVERED: usize = 32;

    /// Waits for the earlier messages that the key has in the group's other topics. Returns a verdict if the row cannot be delivered.
    pub(in crate::relay::ordered) async fn check(
        &mut self,
        ordered: &OrderedDeliveries,
        topic: usize,
        key: LaneKey,
        leased: &mut Leased,
    ) -> Option<Verdict> {
        let Deliveries { run, in_flight, .. } = &*ordered.deliveries;
        let row = &leased.row;
        let position = (row.due_at, leased.seq, row.id);
        if self.rows > 0 && self.before.is_none_or(|before| position < before) {
            self.rows -= 1;
            return None;
        }
        let checked = async {
            if let Some(place) = &leased.place
                && place.wait(in_flight).await
            {
                return (0, Answer::Before(None));
            }
            let (rows, until) = ordered.topics[topic].waiting_behind(key, row, Self::MOST_COVERED);
            let text = row.key.clone().unwrap_or_default();
            let _urgent = in_flight.urge_settles();
            (rows, ordered.gate.ask(topic, text, position, until).await)
        };
        let (rows, answer) = tokio::select! {
            biased;
            checked = checked => checked,
            () = run.stop.cancelled() => return Some(leased.release()),
            () = leased.lease.over() => return Some(leased.release()),
        };
        let delay = match answer {
            Answer::Before(before) => {
                *self = Self { rows, before };
                return None;
            }
            Answer::Block(delay) => delay,
            Answer::Dead => UNTIL_LISTED,
            Answer::Paused => {
                let text = row.key.clone().unwrap_or_default();
                ordered.topics[topic].add_behind_pause(key, text, row.due_at);
                LONGEST_BLOCK
            }
        };
        if run.mode == Mode::Drain {
            let may_follow = matches!(answer, Answer::Block(_));
            ordered.topics[topic].leave_blocked(key, may_follow);
        }
        leased.waits_in_group = true;
        let why = String::new();
        Some(Verdict::Postpone { delay, why })
    }
}

/// Answers the gate's questions until `done` is cancelled. It sends no statement unless a topic is in a group.
pub(in crate::relay) async fn run(run: &RunContext, gate: &Gate, done: &CancellationToken) {
    let mut checker = Checker {
        run,
        gate,
        connection: run.connection(run.setup.config.store_timeout),
        queues: HashMap::new(),
        stuck: HashMap::new(),
    };
    until_stopped(done, checker.serve()).await;
    checker.connection.close().await;
}

struct Checker<'r> {
    run: &'r RunContext,
    gate: &'r Gate,
    connection: Connection,
    /// For each topic, the queues of the group's other topics, and when they were read.
    queues: HashMap<usize, (Vec<Queue<String>>, Instant)>,
    /// The earlier messages that were waited for in vain, each with the time for which the key was then blocked.
    stuck: HashMap<Uuid, Duration>,
}

impl Checker<'_> {
    async fn serve(&mut self) {
        let gate = self.gate;
        let mut open = Vec::<Question>::new();
        loop {
            match open.iter().map(|question| question.check_at).min() {
                Some(at) => drop(tokio::time::timeout_at(at, gate.has_questions.notified()).await),
                None => gate.has_questions.notified().await,
            }
            // The keys of one claim arrive in quick succession.
            tokio::task::yield_now().await;
            open.append(&mut gate.asked.lock());
            open.retain(|question| !question.answer.is_closed());
            let now = Instant::now();
            let mut due: Vec<_> = open
                .extract_if(.., |question| question.check_at <= now)
                .collect();
            // The table has no news while this relay still has the earlier message in flight.
            if due.iter().any(|question| question.waits_for.is_some()) {
                let in_flight = self.gate.places.advancing();
                open.extend(due.extract_if(.., |question| question.keeps_waiting(&in_flight, now)));
            }
            while let Some(topic) = due.first().map(|question| question.topic) {
                let of_topic = due.extract_if(.., |question| question.topic == topic);
                let of_topic: Vec<_> = of_topic.take(KEYS).collect();
                open.extend(self.check(topic, of_topic).await);
            }
            let earliest = open.iter().min_by_key(|question| question.position);
            *gate.awaited.lock() = earliest.and_then(|question| {
                Some((
                    question.stalled_on.clone()?,
                    LaneKey::of(Some(&question.key)).lane(),
                ))
            });
            let is_stalled = open.iter().any(|question| question.stalled_on.is_some());
            gate.is_stalled.store(is_stalled, Ordering::Relaxed);
            if is_stalled {
                gate.stalled.notify_one();
            }
        }
    }

    /// Answers these questions of one topic, and returns those that have to wait.
    async fn check(&mut self, topic: usize, questions: Vec<Question>) -> Vec<Question> {
        // Read first, because a message that is settled during the query is still in its result.
        let in_flight = self.gate.places.advancing();
        let found = self.earlier(topic, &questions).await;
        let health = &self.run.setup.health_state;
        health.note(Operation::CheckingGroups, found.as_ref().map(drop));
        // Without a result, the questions are dropped, which blocks their keys for a while.
        let Ok(found) = found else {
            return Vec::new();
        };
        let found: HashMap<_, _> = found
            .iter()
            .map(|earlier| (&*earlier.key, earlier))
            .collect();
        let mut open = Vec::new();
        for mut question in questions {
            let answer = match found.get(&*question.key) {
                Some(earlier) if earlier.position < question.position => {
                    if earlier.is_paused {
                        Some(Answer::Paused)
                    } else if earlier.is_dead {
                        Some(Answer::Dead)
                    } else {
                        self.wait(&mut question, earlier, &in_flight)
                            .map(Answer::Block)
                    }
                }
                later => Some(Answer::Before(later.map(|later| later.position))),
            };
            match answer {
                Some(answer) => drop(question.answer.send(answer)),
                None => open.push(question),
            }
        }
        open
    }

    async fn earlier(
        &mut self,
        topic: usize,
        questions: &[Question],
    ) -> Result<Vec<Earlier>, Error> {
        if self
            .queues
            .get(&topic)
            .is_none_or(|(_, at)| at.elapsed() >= GROUP_LIST_AGE)
        {
            let queue = self.run.setup.ordered[topic].queue;
            let queues = with_session!(
                self.connection,
                "listing the topics of a group",
                |session| session.group_queues(queue)
            )?;
            self.queues.insert(topic, (queues, Instant::now()));
        }
        let queues = &self.queues[&topic].0;
        let keys: Vec<_> = questions.iter().map(|question| &*question.key).collect();
        let until = questions.iter().map(|question| question.until).max();
        with_session!(
            self.connection,
            "checking the order of a group",
            |session| session.earlier(queues, &keys, until.unwrap_or_default())
        )
    }

    /// Returns for how long the message must block its key, or `None` if it keeps waiting in memory.
    fn wait(
        &mut self,
        question: &mut Question,
        earlier: &Earlier,
        in_flight: &HashSet<Uuid>,
    ) -> Option<Duration> {
        // Both messages become due together, and then follow each other without another delay.
        if earlier.retry_in > LESS_PATIENCE {
            return Some(earlier.retry_in.min(LONGEST_BLOCK));
        }
        let id = earlier.id();
        let now = Instant::now();
        let is_stalled = !in_flight.contains(&id);
        question.stalled_on = is_stalled.then(|| earlier.queue.topic.clone());
        let since = match question.waits_for {
            Some((known, since)) if known == id && is_stalled => since,
            _ => now,
        };
        let blocked = self.stuck.get(&id).copied();
        if now - since >= blocked.map_or(PATIENCE, |_| LESS_PATIENCE) {
            if self.stuck.len() >= STUCK {
                self.stuck.clear();
            }
            let block = blocked.map_or(FIRST_BLOCK, |last| (last * 2).min(LONGEST_BLOCK));
            self.stuck.insert(id, block);
            return Some(match self.run.mode {
                Mode::Serve => block,
                // A drain waits for no blocked key, and decides by itself when to return to this one.
                Mode::Drain => Duration::ZERO,
            });
        }
        question.check_later(id, since, now);
        None
    }
}

//! Delivers the messages of an ordered topic: those of one key one after the other, those of different keys side by side.
//!
//! A message that fails goes into its key's line in the table, first, and what this relay has in hand of that key goes
//! behind it. See [`lane`](crate::lane).

use std::{
    collections::{HashMap, HashSet, VecDeque, hash_map::Entry},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Instant,
};

use foldhash::fast::RandomState;

use super::gather::{Gathered, joined};
use crate::{
    lane::{LANES, LaneKey},
    relay::{
        Run,
        deliver::{
            handle::{End, attempt},
            in_flight::{InFlight, locked},
            leased::Leased,
            side_by_side::{Job, SideBySide},
        },
        served::Ordered,
    },
    router::Work,
    store::{self, Claimed, DbTime, Place, Verdict},
};

/// What a relay has in hand of one ordered topic.
pub(crate) struct Hand<S: 'static> {
    keys: Mutex<Keys<S>>,
    /// Whether `Keys::ending` is set, to be read without the lock.
    is_ending: AtomicBool,
    counts: Arc<Counts>,
    pub(crate) gathered: Gathered<S>,
}

/// A claimed row of an ordered topic.
pub(crate) struct InOrder<S: 'static> {
    pub(crate) leased: Box<Leased<S>>,
    pub(crate) claimed_at: Instant,
}

impl<S: 'static> InOrder<S> {
    /// Puts it back to its place, as if it had not been claimed.
    pub(crate) fn release(self) {
        let release = self.leased.release();
        self.leased.settle(release);
    }
}

/// A row whose claims have ended so often without a word is given up: it may be what ends its process.
const CRASHES: u32 = 3;

struct Keys<S: 'static> {
    /// Rows that wait for the one before them. A key that stands here is being delivered, or is about to be.
    waiting: HashMap<LaneKey, VecDeque<InOrder<S>>, RandomState>,
    /// Keys that have a line in the table.
    held_up: HashMap<LaneKey, HeldUp>,
    /// All that waits goes back to its place, and nothing is claimed before the hand is empty.
    ending: Option<Ending>,
}

/// Until when a key is held up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeldUp {
    Until(Instant),
    /// A dead letter stands first.
    ByDeadLetter,
}

/// What is to be claimed from lines.
#[derive(Debug, Default)]
pub(crate) struct Due {
    pub(crate) keys: Vec<LaneKey>,
    /// The turn of another one comes when its rows have left.
    pub(crate) is_busy: bool,
    pub(crate) next: Option<Instant>,
}

/// Why all goes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    /// The handler lacks what it needs.
    Unavailable,
    /// A lease was lost, or a lane: what was in hand may stand in the table as claimed, and has to be restored.
    Lost,
}

/// How many rows of each lane are in flight, and how many it is done with.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    of_lanes: [AtomicUsize; LANES],
    done: [AtomicU64; LANES],
}

/// One row of them, from its claim until its outcome is in the table.
#[derive(Debug)]
pub(crate) struct InHand {
    counts: Arc<Counts>,
    pub(crate) key: LaneKey,
    pub(crate) due_at: DbTime,
}

impl InHand {
    /// Whether it is of this topic.
    pub(crate) fn is_of(&self, counts: &Arc<Counts>) -> bool {
        Arc::ptr_eq(&self.counts, counts)
    }
}

impl Drop for InHand {
    fn drop(&mut self) {
        let lane = self.key.lane();
        self.counts.of_lanes[lane].fetch_sub(1, Ordering::Release);
        self.counts.done[lane].fetch_add(1, Ordering::Relaxed);
    }
}

impl<S: 'static> Default for Hand<S> {
    fn default() -> Self {
        Self {
            keys: Mutex::new(Keys {
                waiting: HashMap::default(),
                held_up: HashMap::new(),
                ending: None,
            }),
            is_ending: AtomicBool::new(false),
            counts: Arc::default(),
            gathered: Gathered::default(),
        }
    }
}

impl<S: 'static> Hand<S> {
    fn keys(&self) -> MutexGuard<'_, Keys<S>> {
        locked(&self.keys)
    }

    /// Counts a row that was claimed.
    pub(crate) fn take(&self, key: LaneKey, row: &Claimed) -> InHand {
        self.counts.of_lanes[key.lane()].fetch_add(1, Ordering::Relaxed);
        InHand {
            counts: Arc::clone(&self.counts),
            key,
            due_at: row.due_at,
        }
    }

    /// The keys with rows in flight.
    pub(crate) fn busy(&self, in_flight: &InFlight) -> HashSet<LaneKey> {
        let mut keys = HashSet::new();
        in_flight.each_of(&self.counts, |_, row| {
            keys.insert(row.key);
        });
        keys
    }

    /// The rows in flight of these lanes.
    pub(crate) fn rows_of(&self, in_flight: &InFlight, places: &[Place]) -> store::Hand {
        let mut of_lanes = [const { Vec::new() }; LANES];
        let (mut watermarks, mut from_watermarks) = ([None; LANES], Vec::new());
        for place in places {
            watermarks[place.number] = Some(place.watermark.unwrap_or_default());
        }
        in_flight.each_of(&self.counts, |id, row| {
            of_lanes[row.key.lane()].push(id);
            if watermarks[row.key.lane()].is_some_and(|watermark| row.due_at >= watermark) {
                from_watermarks.push(id);
            }
        });
        let mut rows = Vec::new();
        let of_places = places.iter().map(|place| {
            let first = rows.len();
            rows.append(&mut of_lanes[place.number]);
            first..rows.len()
        });
        let of_places = of_places.collect();
        store::Hand {
            rows,
            of_places,
            from_watermarks,
        }
    }

    /// When the last row in flight of each lane was due.
    pub(crate) fn last_due(&self, in_flight: &InFlight) -> [Option<DbTime>; LANES] {
        let mut last = [None; LANES];
        in_flight.each_of(&self.counts, |_, row| {
            let of_lane = &mut last[row.key.lane()];
            *of_lane = (*of_lane).max(Some(row.due_at));
        });
        last
    }

    /// How many rows of a lane are in flight, and how many have been before.
    pub(crate) fn of_lane(&self, number: usize) -> (usize, u64) {
        let in_flight = self.counts.of_lanes[number].load(Ordering::Acquire);
        (in_flight, self.counts.done[number].load(Ordering::Relaxed))
    }

    pub(crate) fn is_empty(&self) -> bool {
        (0..LANES).all(|lane| self.of_lane(lane).0 == 0)
    }

    pub(crate) fn ending(&self) -> Option<Ending> {
        self.keys().ending
    }

    /// All goes back to its place.
    pub(crate) fn end(&self, why: Ending) {
        let mut keys = self.keys();
        keys.ending = keys.ending.max(Some(why));
        self.is_ending.store(true, Ordering::Release);
    }

    /// The hand is empty, and begins anew.
    pub(crate) fn begin(&self) {
        let mut keys = self.keys();
        if keys.ending.take() == Some(Ending::Lost) {
            keys.held_up.clear();
        }
        self.is_ending.store(false, Ordering::Release);
    }

    /// Takes over what the table says of keys that are held up. `known` are the keys of which it can say all: they had
    /// nothing in flight before it was asked.
    pub(crate) fn found(&self, lines: &HashMap<LaneKey, HeldUp>, known: impl Fn(&LaneKey) -> bool) {
        let mut keys = self.keys();
        keys.held_up
            .retain(|key, _| !known(key) || lines.contains_key(key));
        for (key, held_up) in lines {
            if known(key) || !keys.held_up.contains_key(key) {
                keys.held_up.insert(*key, *held_up);
            }
        }
    }

    /// The keys that are held up.
    pub(crate) fn held_up(&self) -> HashSet<LaneKey> {
        self.keys().held_up.keys().copied().collect()
    }

    /// The held-up keys whose turn it is, with those that still have rows in flight, and when the next one's is.
    pub(crate) fn due(&self, in_flight: &InFlight, now: Instant) -> Due {
        let mut due = Due::default();
        let keys = self.keys();
        if keys.held_up.is_empty() {
            return due;
        }
        let busy = self.busy(in_flight);
        for (key, held_up) in &keys.held_up {
            match held_up {
                HeldUp::Until(at) if *at > now => {
                    due.next = Some(due.next.map_or(*at, |next| next.min(*at)));
                }
                HeldUp::Until(_) if busy.contains(key) => due.is_busy = true,
                HeldUp::Until(_) => due.keys.push(*key),
                HeldUp::ByDeadLetter => {}
            }
        }
        due
    }

    /// The next row of a key, which is the `first` one if there is such, unless its delivery is over.
    fn next(&self, key: LaneKey, first: Option<InOrder<S>>) -> Option<InOrder<S>> {
        if first.is_some() && !self.is_ending.load(Ordering::Acquire) {
            return first;
        }
        let (next, back) = {
            let mut keys = self.keys();
            let ending = keys.ending.is_some();
            let Entry::Occupied(mut waiting) = keys.waiting.entry(key) else {
                return first;
            };
            match first.or_else(|| waiting.get_mut().pop_front()) {
                Some(next) if !ending => (Some(next), VecDeque::new()),
                first => {
                    let mut back = waiting.remove();
                    if let Some(first) = first {
                        back.push_front(first);
                    }
                    (None, back)
                }
            }
        };
        back.into_iter().for_each(InOrder::release);
        next
    }

    /// Holds up a key; returns what this relay has of it.
    fn hold_up(&self, key: LaneKey, until: HeldUp) -> VecDeque<InOrder<S>> {
        let mut keys = self.keys();
        keys.held_up.insert(key, until);
        keys.waiting.remove(&key).unwrap_or_default()
    }
}

/// A key whose messages are to be delivered, and the first of them.
pub(crate) struct OfKey<S: 'static> {
    topic: usize,
    key: LaneKey,
    first: InOrder<S>,
}

impl<S: Send + Sync + 'static> Job for OfKey<S> {
    fn run(self) -> impl Future<Output = ()> + Send {
        deliver(self.topic, self.key, self.first)
    }
}

/// Takes in what a claim has brought, in its order; `before` are the keys whose turn comes first. From a line it is delivered;
/// from a lane it goes into the line of its key if there is one.
pub(crate) fn add<S: Send + Sync + 'static>(
    run: &Arc<Run<S>>,
    topic: usize,
    before: &Arc<SideBySide<OfKey<S>>>,
    rows: Vec<(LaneKey, InOrder<S>)>,
    from_line: bool,
) {
    let (ordered, hand) = (&run.setup.ordered[topic], &run.hands[topic]);
    let (mut new, mut behind) = (Vec::with_capacity(rows.len()), Vec::new());
    let mut keys = hand.keys();
    if keys.ending.is_some() {
        drop(keys);
        return rows.into_iter().for_each(|(_, row)| row.release());
    }
    for (key, row) in rows {
        if !from_line && keys.held_up.contains_key(&key) {
            behind.push((key, row));
            continue;
        }
        match keys.waiting.entry(key) {
            Entry::Occupied(mut waiting) => waiting.get_mut().push_back(row),
            Entry::Vacant(none) => {
                none.insert(VecDeque::new());
                new.push(OfKey {
                    topic,
                    key,
                    first: row,
                });
            }
        }
    }
    drop(keys);
    for (key, row) in behind {
        put_behind(ordered, key, [row]);
    }
    before.add(new);
}

fn put_behind<S: 'static>(
    ordered: &Ordered,
    key: LaneKey,
    rows: impl IntoIterator<Item = InOrder<S>>,
) {
    let line = key.line(ordered.topic);
    for InOrder { leased, .. } in rows {
        let verdict = Verdict::Behind {
            line: line.clone(),
            attempts: leased.row.attempts.saturating_sub(1),
        };
        leased.settle(verdict);
    }
}

/// Delivers what waits of one key, until one fails or nothing is left.
async fn deliver<S: Send + Sync + 'static>(topic: usize, key: LaneKey, first: InOrder<S>) {
    let run = Arc::clone(&first.leased.run);
    let (ordered, hand) = (&run.setup.ordered[topic], &run.hands[topic]);
    let at_work = AtWork { hand, key };
    let mut first = Some(first);
    while let Some(next) = hand.next(key, first.take()) {
        let InOrder {
            mut leased,
            claimed_at,
        } = next;
        let work = run.setup.served[leased.route].work;
        let judged = match (leased.crashes, work) {
            (crashes @ CRASHES.., _) => {
                let text = format!(
                    "gave up: {crashes} relays that had it ended without a word, the last ones with no other"
                );
                Some((leased, Verdict::Dead { text: text.into() }))
            }
            (_, Work::Many(callee)) => joined(&run, topic, leased, callee, claimed_at).await,
            (_, Work::One(start)) => match attempt(&mut leased, start, claimed_at).await {
                End::Verdict(verdict) => Some((leased, verdict)),
                End::LeaseLost => None,
                End::Abandoned => {
                    leased.abandon();
                    None
                }
            },
        };
        // If its lease is over, the relay begins the topic anew.
        let Some((leased, verdict)) = judged else {
            continue;
        };
        let (verdict, held_up) = match verdict {
            Verdict::Retry { delay, text } => {
                let until = Instant::now().checked_add(delay);
                let until = until.map_or(HeldUp::ByDeadLetter, HeldUp::Until);
                let line = key.line(ordered.topic);
                (Verdict::HeldUp { line, delay, text }, Some(until))
            }
            Verdict::Dead { text } if !ordered.passes => {
                let line = key.line(ordered.topic);
                (
                    Verdict::DeadInLine { line, text },
                    Some(HeldUp::ByDeadLetter),
                )
            }
            Verdict::Dead { text } => {
                // It may have failed before, and come from the line of its key: there it would hold up the next ones.
                let line = ordered.lanes[key.lane()].to_owned();
                (Verdict::DeadInLine { line, text }, None)
            }
            Verdict::Postpone { .. } | Verdict::Release { .. } => {
                // It keeps its place, and so do all behind it.
                hand.end(Ending::Unavailable);
                (leased.release(), None)
            }
            done => (done, None),
        };
        let Some(until) = held_up else {
            leased.settle(verdict);
            continue;
        };
        if !leased.lease.is_in_tx() {
            let behind = hand.hold_up(key, until);
            leased.settle(verdict);
            put_behind(ordered, key, behind);
            break;
        }
        // Whether the transaction of its own handler has committed, only the table knows.
        if leased.settle_unless_committed(verdict).await == Some(false) {
            put_behind(ordered, key, hand.hold_up(key, until));
            break;
        }
    }
    // Nothing waits any more; what comes now has a delivery of its own.
    std::mem::forget(at_work);
}

/// The delivery of a key. If it panics, or is dropped with its runtime, what waits counts as lost.
struct AtWork<'h, S: 'static> {
    hand: &'h Hand<S>,
    key: LaneKey,
}

impl<S: 'static> Drop for AtWork<'_, S> {
    fn drop(&mut self) {
        let lost = self.hand.keys().waiting.remove(&self.key);
        drop(lost);
    }
}

//! Delivers the messages of an ordered topic: sequentially within a key, and concurrently across keys.
//!
//! A message that fails becomes the head of its key's queue in the table (a `line` in the code). The key's other in-flight messages
//! are moved into the queue behind it. See [`lane`](crate::lane).

use std::{
    collections::{HashMap, HashSet, VecDeque, hash_map::Entry},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Instant,
};

use foldhash::fast::RandomState;

use super::{
    gather::{Gathered, joined},
    group::Cleared,
};
use crate::{
    lane::{LANES, LaneKey},
    relay::{
        Mode, Run,
        deliver::{
            handle::{End, attempt},
            in_flight::{InFlight, locked},
            leased::Leased,
            side_by_side::{Job, SideBySide},
        },
    },
    router::Work,
    store::{self, Claimed, DbTime, Place, Verdict},
};

/// The in-flight rows and blocked keys that a relay has for one ordered topic.
pub(crate) struct Hand {
    keys: Mutex<Keys>,
    /// Mirrors whether `Keys::ending` is set, so that it can be read without the lock.
    is_ending: AtomicBool,
    counts: Arc<Counts>,
    pub(crate) gathered: Gathered,
}

/// A claimed row of an ordered topic.
pub(crate) struct InOrder {
    pub(crate) leased: Box<Leased>,
    pub(crate) claimed_at: Instant,
}

impl InOrder {
    /// Releases the row. It keeps its position in the order, as if it had not been claimed.
    pub(crate) fn release(self) {
        let release = self.leased.release();
        self.leased.settle(release);
    }
}

struct Keys {
    /// For each key, the rows that are waiting for their predecessor. A key has an entry while its delivery is running or about to
    /// start.
    waiting: HashMap<LaneKey, VecDeque<InOrder>, RandomState>,
    /// The blocked keys, each of which has a queue in the table.
    held_up: HashMap<LaneKey, HeldUp>,
    /// The keys that a drain has blocked because of their order group. It does not claim them again: waiting counts no attempt, so
    /// keys that become due in turn could keep the drain running forever.
    left_blocked: HashSet<LaneKey>,
    /// While this is set, waiting rows are released, and nothing is claimed until the topic has no rows in flight.
    ending: Option<Ending>,
}

/// How long a key stays blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeldUp {
    Until(Instant),
    /// The first message in the key's queue is a dead letter.
    ByDeadLetter,
}

/// The blocked keys whose queues are ready to be claimed from.
#[derive(Debug, Default)]
pub(crate) struct Due {
    pub(crate) keys: Vec<LaneKey>,
    /// Another key is due, but has to wait until none of its rows are in flight.
    pub(crate) is_busy: bool,
    pub(crate) next: Option<Instant>,
}

/// The reason why a topic's waiting rows are all being released.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    /// The handler is unavailable.
    Unavailable,
    /// A lease or a lane was lost. Rows that were in flight may still be marked as claimed in the table, so the lanes must be
    /// restored.
    Lost,
}

/// For each lane, the number of rows in flight and the number of rows finished.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    of_lanes: [AtomicUsize; LANES],
    done: [AtomicU64; LANES],
}

/// Counts one row as in flight in its lane, from its claim until its outcome is recorded.
#[derive(Debug)]
pub(crate) struct InHand {
    counts: Arc<Counts>,
    pub(crate) key: LaneKey,
    pub(crate) due_at: DbTime,
}

impl InHand {
    /// Whether this row belongs to the topic that owns `counts`.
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

impl Default for Hand {
    fn default() -> Self {
        Self {
            keys: Mutex::new(Keys {
                waiting: HashMap::default(),
                held_up: HashMap::new(),
                left_blocked: HashSet::new(),
                ending: None,
            }),
            is_ending: AtomicBool::new(false),
            counts: Arc::default(),
            gathered: Gathered::default(),
        }
    }
}

impl Hand {
    fn keys(&self) -> MutexGuard<'_, Keys> {
        locked(&self.keys)
    }

    /// Counts a claimed row as in flight.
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

    /// The in-flight rows of these lanes.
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

    /// For each lane, the latest due time among its in-flight rows.
    pub(crate) fn last_due(&self, in_flight: &InFlight) -> [Option<DbTime>; LANES] {
        let mut last = [None; LANES];
        in_flight.each_of(&self.counts, |_, row| {
            let of_lane = &mut last[row.key.lane()];
            *of_lane = (*of_lane).max(Some(row.due_at));
        });
        last
    }

    /// Returns how many rows of a lane are in flight, and how many have finished.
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

    /// Starts releasing all waiting rows, and suspends claiming.
    pub(crate) fn end(&self, why: Ending) {
        let mut keys = self.keys();
        keys.ending = keys.ending.max(Some(why));
        self.is_ending.store(true, Ordering::Release);
    }

    /// Allows claiming again. The caller has checked that no rows are in flight.
    pub(crate) fn begin(&self) {
        let mut keys = self.keys();
        if keys.ending.take() == Some(Ending::Lost) {
            keys.held_up.clear();
        }
        self.is_ending.store(false, Ordering::Release);
    }

    /// Updates the blocked keys from the table. The table is authoritative only for keys that are `known`, which had no rows in flight
    /// before the query was sent.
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

    /// The blocked keys.
    pub(crate) fn held_up(&self) -> HashSet<LaneKey> {
        self.keys().held_up.keys().copied().collect()
    }

    /// Returns the blocked keys that are due for a retry, whether any due key still has rows in flight, and when the next key is due.
    pub(crate) fn due(&self, in_flight: &InFlight, now: Instant) -> Due {
        let mut due = Due::default();
        let keys = self.keys();
        if keys.held_up.is_empty() {
            return due;
        }
        let busy = self.busy(in_flight);
        for (key, held_up) in &keys.held_up {
            match held_up {
                _ if keys.left_blocked.contains(key) => {}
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

    /// Returns the key's next row, which is `first` if that is given. Returns `None` and ends the key's delivery if no row is waiting
    /// or the topic's rows are being released.
    fn next(&self, key: LaneKey, first: Option<InOrder>) -> Option<InOrder> {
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

    /// Counts up to `most` rows that wait for `row` in this relay. Also returns the latest due time among them and `row`.
    pub(super) fn ahead(&self, key: LaneKey, row: &Claimed, most: usize) -> (usize, DbTime) {
        let keys = self.keys();
        let waiting = keys.waiting.get(&key).into_iter().flatten().take(most);
        // Different keys can have the same hash.
        let waiting = waiting
            .map(|next| &next.leased.row)
            .take_while(|next| next.key == row.key);
        waiting.fold((0, row.due_at), |(rows, until), next| {
            (rows + 1, until.max(next.due_at))
        })
    }

    /// Blocks a key, and returns its rows that are waiting in this relay.
    fn hold_up(&self, key: LaneKey, until: HeldUp) -> VecDeque<InOrder> {
        let mut keys = self.keys();
        keys.held_up.insert(key, until);
        keys.waiting.remove(&key).unwrap_or_default()
    }
}

/// The job of delivering one key's messages, starting with `first`.
pub(crate) struct OfKey {
    topic: usize,
    key: LaneKey,
    first: InOrder,
}

impl Job for OfKey {
    fn run(self) -> impl Future<Output = ()> + Send {
        deliver(self.topic, self.key, self.first)
    }
}

/// Queues the rows of a claim for delivery, in order. `before` holds the keys that were queued earlier. Rows claimed from a key's
/// queue (`from_line`) are delivered. A row claimed from a lane is moved to its key's queue instead if the key is blocked.
pub(crate) fn add(
    run: &Arc<Run>,
    topic: usize,
    before: &Arc<SideBySide<OfKey>>,
    rows: Vec<(LaneKey, InOrder)>,
    from_line: bool,
) {
    let hand = &run.hands[topic];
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
        put_behind(key, [row]);
    }
    before.add(new);
}

fn put_behind(key: LaneKey, rows: impl IntoIterator<Item = InOrder>) {
    for InOrder { leased, .. } in rows {
        let verdict = Verdict::Behind {
            key,
            attempts: leased.row.attempts.saturating_sub(1),
            delay: None,
        };
        leased.settle(verdict);
    }
}

/// Delivers the waiting rows of one key until one fails or none are left.
async fn deliver(topic: usize, key: LaneKey, first: InOrder) {
    let run = Arc::clone(&first.leased.run);
    let (ordered, hand) = (&run.setup.ordered[topic], &run.hands[topic]);
    let at_work = AtWork { hand, key };
    let mut first = Some(first);
    let is_grouped = run.setup.subscribed.is_grouped(ordered.queue.topic);
    let mut cleared = Cleared::default();
    while let Some(next) = hand.next(key, first.take()) {
        let InOrder {
            mut leased,
            claimed_at,
        } = next;
        let work = run.setup.served[leased.route].work;
        let held_back = match is_grouped {
            true => Box::pin(cleared.check(topic, key, &mut leased)).await,
            false => None,
        };
        let judged = match (held_back, work) {
            (Some(verdict), _) => Some((leased, verdict)),
            (None, Work::Many(callee)) => joined(&run, topic, leased, callee, claimed_at).await,
            (None, Work::One(start)) => match attempt(&mut leased, start, claimed_at).await {
                End::Verdict(verdict) => Some((leased, verdict)),
                End::LeaseLost => None,
                End::Abandoned => {
                    leased.abandon();
                    None
                }
            },
        };
        // If the lease was lost, the relay restarts the topic.
        let Some((leased, verdict)) = judged else {
            continue;
        };
        let (verdict, held_up) = match verdict {
            Verdict::Retry { delay, text } => {
                let until = Instant::now().checked_add(delay);
                let until = until.map_or(HeldUp::ByDeadLetter, HeldUp::Until);
                (Verdict::HeldUp { key, delay, text }, Some(until))
            }
            Verdict::Dead { text } if !ordered.passes => (
                Verdict::DeadInLine {
                    blocks: Some(key),
                    text,
                },
                Some(HeldUp::ByDeadLetter),
            ),
            Verdict::Dead { text } => {
                // The message may have failed before and come from its key's queue, where it would block later messages. Store it in
                // the lane.
                (Verdict::DeadInLine { blocks: None, text }, None)
            }
            Verdict::Postpone { delay, .. } => {
                // Block the key for that time, so that the next trial takes another key. Only this one may be failing.
                let verdict = Verdict::Behind {
                    key,
                    attempts: leased.row.attempts.saturating_sub(1),
                    delay: Some(delay),
                };
                (verdict, Some(HeldUp::Until(Instant::now() + delay)))
            }
            Verdict::Release { .. } => {
                // The message keeps its position, and so do all messages behind it.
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
            if leased.waits_in_group && run.mode == Mode::Drain {
                hand.keys().left_blocked.insert(key);
            }
            let mut behind = hand.hold_up(key, until);
            for row in &mut behind {
                row.leased.waits_in_group = leased.waits_in_group;
            }
            leased.settle(verdict);
            put_behind(key, behind);
            break;
        }
        // Only the table shows whether the handler's own transaction committed.
        if leased.settle_unless_committed(verdict).await == Some(false) {
            put_behind(key, hand.hold_up(key, until));
            break;
        }
    }
    // The key's entry is already removed, and a row that arrives later starts a new delivery. The guard must not remove that one's
    // entry.
    std::mem::forget(at_work);
}

/// Guards the delivery of a key. If the delivery panics or is dropped with its runtime, the key's waiting rows count as lost.
struct AtWork<'h> {
    hand: &'h Hand,
    key: LaneKey,
}

impl Drop for AtWork<'_> {
    fn drop(&mut self) {
        let lost = self.hand.keys().waiting.remove(&self.key);
        drop(lost);
    }
}

//! The keys of an ordered topic: their rows that wait in this relay, and which of them are blocked.

use std::{
    collections::{HashMap, HashSet, VecDeque, hash_map::Entry},
    sync::{Arc, OnceLock},
};

use foldhash::fast::RandomState;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use uuid::Uuid;

use super::batches::Gathered;
use crate::{
    relay::{
        deliver::leased::Leased,
        state::{in_flight::InFlight, lanes::LaneStates},
    },
    row::lane::{LANES, LaneKey},
    store::{self, Claimed, DbTime, Scan, Verdict},
};

/// The in-flight rows and blocked keys that a relay has for one ordered topic.
pub(crate) struct TopicState {
    keys: Mutex<Keys>,
    /// The index of its order group among those of the relay.
    pub(in crate::relay::ordered) group: OnceLock<usize>,
    pub(crate) lanes: Arc<LaneStates>,
    pub(crate) gathered: Gathered,
}

/// A claimed row of an ordered topic.
pub(crate) struct InOrder {
    pub(crate) leased: Box<Leased>,
    pub(crate) claimed_at: Instant,
    /// The message may be a poison message, and was not claimed for an isolated run.
    pub(crate) needs_isolation: bool,
}

impl InOrder {
    /// Moves the row to the queue of its blocked key.
    fn move_to_queue(self, key: LaneKey) {
        let attempts = self.leased.row.attempts.saturating_sub(1);
        self.leased.settle(Verdict::Behind {
            key,
            attempts,
            delay: None,
        });
    }

    /// Releases the row. It keeps its position in the order, as if it had not been claimed.
    pub(crate) fn release(self) {
        let release = self.leased.release();
        self.leased.settle(release);
    }
}

#[derive(Default)]
struct Keys {
    /// For each key, the rows that are waiting for their predecessor. A key has an entry while its delivery is running or about to
    /// start.
    waiting: HashMap<LaneKey, VecDeque<InOrder>, RandomState>,
    /// The blocked keys, each of which has a queue in the table.
    blocked: HashMap<LaneKey, Blocked>,
    /// The keys that a drain has blocked because of their order group or a postponement. It does not claim them when they are due: waiting
    /// counts no attempt, so keys that become due one after another could keep the drain running forever. The value is true if the key
    /// waits for a message that the drain may still deliver.
    left_blocked: HashMap<LaneKey, bool>,
    /// The blocked keys that have a long wait for a message in another topic of the group. They are not claimed.
    behind_predecessors: HashSet<LaneKey>,
    /// The blocked keys that the gate has found behind a paused topic, with their texts and the due times of their first messages.
    behind_pauses: HashMap<LaneKey, (String, DbTime)>,
    /// The blocked keys whose first message needs an isolated run.
    suspects: HashSet<LaneKey>,
    /// Suspects whose isolated run ended with a postponement. Their rows still show the crashes, but they are not isolated again.
    cleared: HashMap<LaneKey, Uuid>,
    /// A key was postponed, for a trial or an isolated run, since the last call of `forget_postponed`.
    has_postponed: bool,
}

/// How long a key stays blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Blocked {
    Until(Instant),
    /// The first message in the key's queue is a dead letter.
    ByDeadLetter,
}

/// The blocked keys whose queues are ready to be claimed from.
#[derive(Debug, Default)]
pub(crate) struct Due {
    pub(crate) keys: Vec<LaneKey>,
    /// Like `keys`, but their first message needs an isolated run.
    pub(crate) suspects: Vec<LaneKey>,
    /// Another key is due, but has to wait until none of its rows are in flight.
    pub(crate) is_busy: bool,
    pub(crate) next: Option<Instant>,
}

impl Due {
    pub(in crate::relay::ordered) fn has_any(&self) -> bool {
        self.is_busy || !self.keys.is_empty() || !self.suspects.is_empty()
    }
}

impl TopicState {
    pub(in crate::relay::ordered) fn new(lanes: &Arc<LaneStates>) -> Self {
        Self {
            keys: Mutex::default(),
            group: OnceLock::new(),
            lanes: Arc::clone(lanes),
            gathered: Gathered::default(),
        }
    }

    pub(in crate::relay::ordered) fn group(&self) -> Option<usize> {
        self.group.get().copied()
    }

    fn keys(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock()
    }

    /// The keys with rows in flight.
    pub(crate) fn busy(&self, in_flight: &InFlight) -> HashSet<LaneKey> {
        let mut keys = HashSet::new();
        in_flight.each_of(&self.lanes, |_, row| {
            keys.insert(row.key);
        });
        keys
    }

    /// The in-flight rows of these lanes.
    pub(crate) fn rows_of(&self, in_flight: &InFlight, scans: &[Scan]) -> store::InFlightRows {
        let mut of_lanes = [const { Vec::new() }; LANES];
        let mut watermarks = [None; LANES];
        let mut from_watermarks = Vec::new();
        for scan in scans {
            watermarks[scan.number] = Some(scan.watermark.unwrap_or_default());
        }
        in_flight.each_of(&self.lanes, |id, row| {
            of_lanes[row.key.lane()].push(id);
            if watermarks[row.key.lane()].is_some_and(|watermark| row.due_at >= watermark) {
                from_watermarks.push(id);
            }
        });
        let mut rows = Vec::new();
        let of_scans = scans.iter().map(|scan| {
            let first = rows.len();
            rows.append(&mut of_lanes[scan.number]);
            first..rows.len()
        });
        let of_scans: Vec<_> = of_scans.collect();
        store::InFlightRows {
            rows,
            of_scans,
            from_watermarks,
        }
    }

    /// For each lane, the latest due time among its in-flight rows.
    pub(crate) fn last_due(&self, in_flight: &InFlight) -> [Option<DbTime>; LANES] {
        let mut last = [None; LANES];
        in_flight.each_of(&self.lanes, |_, row| {
            let of_lane = &mut last[row.key.lane()];
            *of_lane = (*of_lane).max(Some(row.due_at));
        });
        last
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lanes.total() == 0
    }

    /// Updates the blocked keys from the table. The table is authoritative only for keys that are `known`, which had no rows in flight
    /// before the query was sent.
    pub(crate) fn found(
        &self,
        blocked_keys: &HashMap<LaneKey, Blocked>,
        known: impl Fn(&LaneKey) -> bool,
    ) {
        let mut keys = self.keys();
        keys.blocked
            .retain(|key, _| !known(key) || blocked_keys.contains_key(key));
        keys.suspects
            .retain(|key| !known(key) || blocked_keys.contains_key(key));
        keys.cleared
            .retain(|key, _| !known(key) || blocked_keys.contains_key(key));
        for (key, blocked) in blocked_keys {
            if known(key) || !keys.blocked.contains_key(key) {
                keys.blocked.insert(*key, *blocked);
            }
        }
    }

    pub(in crate::relay::ordered) fn is_blocked(&self, key: LaneKey) -> bool {
        self.keys().blocked.contains_key(&key)
    }

    pub(in crate::relay::ordered) fn has_blocked_keys(&self) -> bool {
        !self.keys().blocked.is_empty()
    }

    /// The blocked keys.
    pub(crate) fn blocked(&self) -> HashSet<LaneKey> {
        self.keys().blocked.keys().copied().collect()
    }

    /// The blocked keys whose first message is no dead letter.
    pub(in crate::relay::ordered) fn pending_keys(&self) -> Vec<LaneKey> {
        let keys = self.keys();
        let pending = keys
            .blocked
            .iter()
            .filter(|(_, blocked)| **blocked != Blocked::ByDeadLetter);
        pending.map(|(key, _)| *key).collect()
    }

    pub(in crate::relay::ordered) fn add_behind_pause(
        &self,
        key: LaneKey,
        text: String,
        due_at: DbTime,
    ) {
        self.keys().behind_pauses.insert(key, (text, due_at));
    }

    pub(in crate::relay::ordered) fn behind_pauses(&self) -> Vec<(String, DbTime)> {
        self.keys().behind_pauses.values().cloned().collect()
    }

    /// Sets the keys that are not claimed. Any other key is checked by the gate again when it is due.
    pub(in crate::relay::ordered) fn set_behind_predecessors(&self, waiting: HashSet<LaneKey>) {
        let keys = &mut *self.keys();
        let now = Instant::now();
        keys.behind_pauses
            .retain(|key, _| match keys.blocked.get(key) {
                // The gate may have added the key during the search.
                Some(Blocked::Until(at)) => *at > now || waiting.contains(key),
                _ => false,
            });
        keys.behind_predecessors = waiting;
    }

    /// Returns the blocked keys that are due for a retry, whether any due key still has rows in flight, and when the next key is due.
    pub(crate) fn due(&self, in_flight: &InFlight, now: Instant) -> Due {
        let mut due = Due::default();
        let keys = self.keys();
        if keys.blocked.is_empty() {
            return due;
        }
        let busy = self.busy(in_flight);
        for (key, blocked) in &keys.blocked {
            match blocked {
                _ if keys.left_blocked.contains_key(key)
                    || keys.behind_predecessors.contains(key) => {}
                Blocked::Until(at) if *at > now => {
                    due.next = Some(due.next.map_or(*at, |next| next.min(*at)));
                }
                Blocked::Until(_) if busy.contains(key) => due.is_busy = true,
                Blocked::Until(_) if keys.suspects.contains(key) => due.suspects.push(*key),
                Blocked::Until(_) => due.keys.push(*key),
                Blocked::ByDeadLetter => {}
            }
        }
        due
    }

    /// Queues the rows of a claim, and returns the first row of each key whose delivery has to be started. A row that was claimed from a
    /// lane is moved to its key's queue instead if the key is blocked.
    pub(crate) fn add(
        &self,
        rows: Vec<(LaneKey, InOrder)>,
        from_queue: bool,
    ) -> Vec<(LaneKey, InOrder)> {
        let mut keys = self.keys();
        let mut first = Vec::with_capacity(rows.len());
        for (key, row) in rows {
            if self.lanes.stopped(key.lane()).is_some() {
                row.release();
            } else if !from_queue && keys.blocked.contains_key(&key) {
                row.move_to_queue(key);
            } else {
                match keys.waiting.entry(key) {
                    Entry::Occupied(mut waiting) => waiting.get_mut().push_back(row),
                    Entry::Vacant(none) => {
                        none.insert(VecDeque::new());
                        first.push((key, row));
                    }
                }
            }
        }
        first
    }

    /// Returns the key's next row, which is `first` if that is given. Returns `None` and ends the key's delivery if no row is waiting
    /// or the lane is stopped.
    pub(crate) fn next(&self, key: LaneKey, first: Option<InOrder>) -> Option<InOrder> {
        let is_stopped = || self.lanes.stopped(key.lane()).is_some();
        if first.is_some() && !is_stopped() {
            return first;
        }
        let mut keys = self.keys();
        let Entry::Occupied(mut waiting) = keys.waiting.entry(key) else {
            return first;
        };
        match first.or_else(|| waiting.get_mut().pop_front()) {
            Some(next) if !is_stopped() => Some(next),
            next => {
                next.into_iter()
                    .chain(waiting.remove())
                    .for_each(InOrder::release);
                None
            }
        }
    }

    /// Counts up to `most` rows that wait for `row` in this relay. Also returns the latest due time among them and `row`.
    pub(in crate::relay::ordered) fn waiting_behind(
        &self,
        key: LaneKey,
        row: &Claimed,
        most: usize,
    ) -> (usize, DbTime) {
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

    /// Blocks a key and ends its delivery. Settles the message that blocks it, unless that is done, and moves the others behind it.
    pub(crate) fn block(
        &self,
        key: LaneKey,
        until: Blocked,
        first: Option<(Box<Leased>, Verdict)>,
    ) {
        // The outcomes are queued under the lock. Otherwise `add` could queue a later row's outcome first, and a crash could leave that
        // row at the head of the key's queue.
        let mut keys = self.keys();
        keys.blocked.insert(key, until);
        let waiting = keys.waiting.remove(&key).unwrap_or_default();
        let waits_in_group = first
            .as_ref()
            .is_some_and(|(leased, _)| leased.waits_in_group);
        if let Some((leased, verdict)) = first {
            leased.settle(verdict);
        }
        for mut row in waiting {
            row.leased.waits_in_group = waits_in_group;
            row.move_to_queue(key);
        }
    }

    /// Ends the key's delivery. Its waiting rows count as lost.
    pub(in crate::relay::ordered) fn abandon(&self, key: LaneKey) {
        self.keys().waiting.remove(&key);
    }

    pub(in crate::relay::ordered) fn leave_blocked(&self, key: LaneKey, may_follow: bool) {
        self.keys().left_blocked.insert(key, may_follow);
    }

    /// Lets a drain claim the keys again whose earlier messages it may have delivered meanwhile. Returns their number.
    pub(in crate::relay::ordered) fn return_to_followers(&self) -> usize {
        let left_blocked = &mut self.keys().left_blocked;
        left_blocked.extract_if(|_, may_follow| *may_follow).count()
    }

    pub(in crate::relay::ordered) fn add_suspect(&self, key: LaneKey) {
        self.keys().suspects.insert(key);
    }

    pub(in crate::relay::ordered) fn note_postponed(&self) {
        self.keys().has_postponed = true;
    }

    pub(in crate::relay::ordered) fn clear_suspect(&self, key: LaneKey, message: Uuid) {
        self.keys().cleared.insert(key, message);
    }

    pub(in crate::relay::ordered) fn is_cleared(&self, key: LaneKey, message: Uuid) -> bool {
        self.keys().cleared.get(&key) == Some(&message)
    }

    pub(in crate::relay::ordered) fn remove_suspect(&self, key: LaneKey) {
        self.keys().suspects.remove(&key);
    }

    /// Whether a drain has nothing left to wait for in this topic.
    pub(in crate::relay::ordered) fn is_drained(&self) -> bool {
        self.is_empty() && !self.lanes.is_any_stopped() && !self.keys().has_postponed
    }

    /// Call this before a round. If nothing is in flight, the round will see all postponed keys.
    pub(in crate::relay::ordered) fn forget_postponed(&self) {
        let mut keys = self.keys();
        keys.has_postponed &= !self.is_empty();
    }
}

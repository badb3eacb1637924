//! Keeps each key's order among the rows of a group that this relay has in flight.
//!
//! A group's claim can *prove* that all earlier messages of a key are settled or in flight. The row then waits only for those in flight.
//! If one of them ends without a success, it is back in the table, so the proof is void and the row needs the gate's check.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use foldhash::fast::RandomState;
use parking_lot::Mutex;
use tokio::sync::Notify;
use uuid::Uuid;

use super::in_flight::InFlight;
use crate::{row::lane::LaneKey, store::Position};

/// Failures are remembered for classes of keys, because a key's entry ends with its last row.
const CLASSES: u64 = 1_021;

/// The places of all rows in flight whose topics are in a group.
#[derive(Debug, Default)]
pub(crate) struct Places(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// By group and key, in the order of their claims.
    keys: HashMap<(usize, LaneKey), Vec<Entry>, RandomState>,
    /// A counter that orders the claimed rows and the failures.
    clock: u64,
    /// The time of the last failure in each class. It is empty before the first one.
    failed_at: Vec<u64>,
}

#[derive(Debug)]
struct Entry {
    claimed_at: u64,
    topic: usize,
    position: Position,
    /// The row was committed late, and waits behind a row of its topic that comes after it. That row may in turn wait for rows of other
    /// topics, so those must not wait for this one indefinitely.
    is_late: bool,
    waiters: Vec<Arc<Notify>>,
}

/// What a claim has shown about a row.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Proof {
    /// The value of [`Places::now`] before the claim was prepared.
    pub(crate) since: u64,
    /// Another relay may be serving other topics of the group.
    pub(crate) is_split: bool,
}

/// One row's place. Its successors continue when it is dropped.
#[derive(Debug)]
pub(crate) struct Place {
    places: Arc<Places>,
    key: (usize, LaneKey),
    pub(crate) topic: usize,
    claimed_at: u64,
    proof: Option<Proof>,
    has_failed: AtomicBool,
}

impl Places {
    pub(crate) fn now(&self) -> u64 {
        self.0.lock().clock
    }

    /// Adds a row. The rows of one claim must be added in due order.
    pub(crate) fn add(
        self: &Arc<Self>,
        key: (usize, LaneKey),
        topic: usize,
        position: Position,
        proof: Option<Proof>,
    ) -> Arc<Place> {
        let mut state = self.0.lock();
        state.clock += 1;
        let claimed_at = state.clock;
        let rows = state.keys.entry(key).or_default();
        let is_late = rows
            .iter()
            .any(|row| row.topic == topic && row.position > position);
        rows.push(Entry {
            claimed_at,
            topic,
            position,
            is_late,
            waiters: Vec::new(),
        });
        Arc::new(Place {
            places: Arc::clone(self),
            key,
            topic,
            claimed_at,
            proof,
            has_failed: AtomicBool::new(false),
        })
    }

    /// The ids of the rows that are certain to leave without help from a later message.
    pub(crate) fn advancing(&self) -> HashSet<Uuid> {
        let state = self.0.lock();
        let rows = state.keys.values().flatten();
        rows.filter(|row| !row.is_late)
            .map(|row| row.position.2)
            .collect()
    }
}

impl Place {
    /// Records that the row will not be settled as a success.
    pub(crate) fn fail(&self) {
        self.has_failed.store(true, Ordering::Release);
    }

    /// Whether another relay may be waiting for the row's outcome.
    pub(crate) fn concerns_others(&self) -> bool {
        self.proof.is_none_or(|proof| proof.is_split)
    }

    /// Waits until the key's earlier messages in other topics are settled. Returns false if only the table can tell.
    pub(crate) async fn wait(&self, in_flight: &InFlight) -> bool {
        loop {
            let has_left = {
                let State {
                    keys, failed_at, ..
                } = &mut *self.places.0.lock();
                let failed_at = failed_at.get(self.class()).copied().unwrap_or_default();
                let is_proven = self.proof.is_some_and(|proof| failed_at <= proof.since);
                let Some(rows) = keys.get_mut(&self.key).filter(|_| is_proven) else {
                    return false;
                };
                let own = rows.partition_point(|row| row.claimed_at < self.claimed_at);
                let topic = rows[own].topic;
                let position = rows[own].position;
                match rows[..own]
                    .iter_mut()
                    .rfind(|row| row.topic != topic && row.position < position)
                {
                    None => return true,
                    Some(earlier) if earlier.is_late => return false,
                    Some(earlier) => {
                        let has_left = Arc::new(Notify::new());
                        earlier.waiters.push(Arc::clone(&has_left));
                        has_left
                    }
                }
            };
            let _urgent = in_flight.urge_settles();
            has_left.notified().await;
        }
    }

    fn class(&self) -> usize {
        (self.key.1.column().cast_unsigned() % CLASSES) as usize
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let state = &mut *self.places.0.lock();
        if self.has_failed.load(Ordering::Acquire) {
            state.clock += 1;
            state.failed_at.resize(CLASSES as usize, 0);
            state.failed_at[self.class()] = state.clock;
        }
        if let Some(rows) = state.keys.get_mut(&self.key) {
            let own = rows.partition_point(|row| row.claimed_at < self.claimed_at);
            rows.remove(own)
                .waiters
                .iter()
                .for_each(|waiter| waiter.notify_one());
            if rows.is_empty() {
                state.keys.remove(&self.key);
            }
        }
    }
}

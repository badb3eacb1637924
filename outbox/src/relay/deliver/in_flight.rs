//! The rows that this relay has claimed and not yet settled, with their leases.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use slab::Slab;
use tokio::sync::{Notify, watch};
use uuid::Uuid;

use super::limits::Place;
use crate::{
    lease::Lease,
    relay::ordered::deliver::{Counts, InHand},
    store::LeaseId,
};

/// All leases of one relay. A row is in this set from its claim until its settle is acknowledged or its lease is lost. The task that
/// removes a row also updates the counters for it, so no row is counted twice.
#[derive(Debug)]
pub(crate) struct InFlight {
    /// The capacity, in rows of full weight.
    size: usize,
    /// The capacity in use, in units of `1 / PARTS` of a row.
    filled: AtomicU64,
    leases: Mutex<Leases>,
    /// Notified whenever a row is removed.
    left: Notify,
    /// Has one receiver for each task that is waiting for a row to be removed.
    waiting: watch::Sender<()>,
    began_to_wait: Notify,
}

/// A handle to an in-flight row. The index is reused after the row is removed, so lookups also compare the lease id.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ticket {
    pub(crate) lease: LeaseId,
    pub(crate) index: usize,
}

/// A slab keeps the rows of a claim adjacent in memory. A hash table would cause a cache miss for each row.
#[derive(Debug, Default)]
struct Leases(Slab<Held>);

impl Leases {
    fn get(&mut self, ticket: Ticket) -> Option<&mut Held> {
        let held = self.0.get_mut(ticket.index);
        held.filter(|held| held.id == ticket.lease)
    }

    fn remove(&mut self, ticket: Ticket) -> Option<Held> {
        self.get(ticket)?;
        self.0.try_remove(ticket.index)
    }
}

#[derive(Debug)]
struct Held {
    id: LeaseId,
    lease: Lease,
    /// The deadline that is stored in the table, or an earlier time.
    written: Instant,
    attempt: u32,
    parts: u64,
    /// Guards that count the row against its handler's limit and its lane while it is in flight.
    place: (Place, Option<InHand>),
}

/// The weight of a full row. A row with a fast handler weighs less, so more such rows fit.
const PARTS: u64 = 10_000;

impl InFlight {
    pub(crate) fn new(size: usize) -> Self {
        Self {
            size,
            filled: AtomicU64::new(0),
            leases: Mutex::default(),
            left: Notify::new(),
            waiting: watch::Sender::default(),
            began_to_wait: Notify::new(),
        }
    }

    /// Adds a row with its attempt number. `filling` is the number of such rows that would fill the relay.
    pub(crate) fn add(
        &self,
        id: LeaseId,
        attempt: u32,
        lease: Lease,
        filling: usize,
        place: (Place, Option<InHand>),
    ) -> Ticket {
        let parts = self.parts(filling);
        self.filled.fetch_add(parts, Ordering::Relaxed);
        let index = locked(&self.leases).0.insert(Held {
            id,
            written: lease.deadline(),
            attempt,
            lease,
            parts,
            place,
        });
        Ticket { lease: id, index }
    }

    /// Removes a row. Returns its attempt number, or `None` if it had already been removed.
    pub(crate) fn remove(&self, id: Ticket) -> Option<u32> {
        self.remove_all([id])[0]
    }

    /// Removes rows. Returns the attempt number of each, or `None` for a row that had already been removed.
    pub(crate) fn remove_all(&self, ids: impl IntoIterator<Item = Ticket>) -> Vec<Option<u32>> {
        let (mut leases, mut parts) = (locked(&self.leases), 0);
        let attempts = ids.into_iter().map(|id| {
            let held = leases.remove(id)?;
            parts += held.parts;
            Some(held.attempt)
        });
        let attempts = attempts.collect();
        drop(leases);
        if parts > 0 {
            self.filled.fetch_sub(parts, Ordering::Relaxed);
            self.left.notify_waiters();
        }
        attempts
    }

    /// Calls `tell` for each in-flight row of an ordered topic.
    pub(crate) fn each_of(&self, topic: &Arc<Counts>, mut tell: impl FnMut(Uuid, &InHand)) {
        for (_, held) in &locked(&self.leases).0 {
            if let Some(in_hand) = &held.place.1
                && in_hand.is_of(topic)
            {
                tell(held.id.message, in_hand);
            }
        }
    }

    /// The ids of all rows.
    pub(crate) fn ids(&self) -> std::collections::HashSet<Uuid> {
        let leases = locked(&self.leases);
        leases.0.iter().map(|(_, held)| held.id.message).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn len(&self) -> usize {
        locked(&self.leases).0.len()
    }

    /// Waits until no outcome is waiting to be recorded.
    pub(crate) async fn settled(&self) {
        let settling = || {
            locked(&self.leases)
                .0
                .iter()
                .any(|(_, held)| held.lease.is_settling())
        };
        while settling() {
            self.left(settling).await;
        }
    }

    pub(crate) fn size(&self) -> usize {
        self.size
    }

    fn parts(&self, filling: usize) -> u64 {
        (self.size as u64 * PARTS / filling as u64).max(1)
    }

    /// How many more rows fit, given that `filling` such rows would fill the relay.
    pub(crate) fn free(&self, filling: usize) -> usize {
        let parts = self.size as u64 * PARTS;
        let free = parts.saturating_sub(self.filled.load(Ordering::Relaxed));
        usize::try_from(free / self.parts(filling)).unwrap_or(usize::MAX)
    }

    /// Whether half of the capacity is free, which makes a claim worth its round trip.
    pub(crate) fn half_free(&self) -> bool {
        self.free(self.size) * 2 >= self.size
    }

    /// Waits until a row is removed, if `wait` returns true. `wait` is called after subscribing to removals, so none is missed.
    pub(crate) async fn left(&self, wait: impl Fn() -> bool) {
        let left = self.left.notified();
        tokio::pin!(left);
        left.as_mut().enable();
        if wait() {
            let _waiting = self.waiting.subscribe();
            self.began_to_wait.notify_waiters();
            left.await;
        }
    }

    /// Completes as soon as a task is waiting for a row to be removed.
    pub(crate) async fn awaited(&self) {
        // It receives `notify_waiters` from the moment it is created.
        let began = self.began_to_wait.notified();
        if self.waiting.receiver_count() == 0 {
            began.await;
        }
    }

    /// The leases whose deadline comes before `until`.
    pub(crate) fn ending_before(&self, until: Instant) -> Vec<Ticket> {
        let leases = locked(&self.leases);
        leases
            .0
            .iter()
            .filter(|(_, held)| held.lease.deadline() < until)
            .map(|(index, held)| Ticket {
                lease: held.id,
                index,
            })
            .collect()
    }

    /// Returns, for each of these rows, whether its lease is still valid at `now`.
    pub(crate) fn hold(&self, ids: impl Iterator<Item = Ticket>, now: Instant) -> Vec<bool> {
        let mut leases = locked(&self.leases);
        let is_held = |id| {
            leases
                .get(id)
                .is_some_and(|held| held.lease.deadline() > now)
        };
        ids.map(is_held).collect()
    }

    /// Extends a row's lease to `deadline`.
    pub(crate) fn extend(&self, id: Ticket, deadline: Instant) {
        if let Some(held) = locked(&self.leases).get(id) {
            held.written = deadline;
            held.lease.extend(deadline);
        }
    }

    /// Extends a lease locally when it can't be renewed because another connection has locked the whole database. That lock also keeps
    /// other relays from reclaiming the row. `life` is the length of a lease.
    ///
    /// The extension is limited: to one lease past the stored deadline on the first attempt, two on the second, four on the third, and
    /// so on. A hanging handler is therefore still stopped, while a handler whose own transaction holds the lock eventually gets
    /// enough time.
    pub(crate) fn keep(&self, id: Ticket, life: Duration) {
        if let Some(held) = locked(&self.leases).get(id) {
            let longer = life.saturating_mul(1 << held.attempt.saturating_sub(1).min(16));
            let end = held.written.checked_add(longer).unwrap_or(held.written);
            held.lease.extend(end.min(Instant::now() + life / 2));
        }
    }

    /// Handles a row that a renewal found locked. If the row is being settled, by this relay or in its handler's transaction, that
    /// settle holds the lock. The lock excludes other relays even better than a lease, so the lease counts as renewed. The fencing
    /// token still decides whether the settle succeeds.
    pub(crate) fn extend_settling(&self, id: Ticket, deadline: Instant) {
        let settling = locked(&self.leases)
            .get(id)
            .is_some_and(|held| held.lease.is_settling() || held.lease.is_in_tx());
        if settling {
            self.extend(id, deadline);
        }
    }

    /// Handles a row that a renewal did not find under its fencing token. The lease is lost, with two exceptions. If this relay is
    /// settling the row, that settle explains its absence. If the handler settled the row in its own transaction, that transaction may
    /// have committed, and the handler may continue until `deadline`.
    pub(crate) fn taken(&self, id: Ticket, deadline: Instant) {
        if self.is_in_tx(id) {
            return self.extend(id, deadline);
        }
        if let Some(held) = locked(&self.leases).get(id)
            && !held.lease.is_settling()
        {
            held.lease.take();
        }
    }

    /// Whether the handler has settled the row in its own transaction.
    pub(crate) fn is_in_tx(&self, id: Ticket) -> bool {
        let mut leases = locked(&self.leases);
        leases.get(id).is_some_and(|held| held.lease.is_in_tx())
    }
}

/// No code panics while holding one of these locks.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

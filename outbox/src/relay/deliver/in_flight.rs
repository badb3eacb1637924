//! The rows that this relay has claimed and not yet settled, with their leases.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use slab::Slab;
use tokio::sync::Notify;
use uuid::Uuid;

use super::limits::Place;
use crate::{
    lease::Lease,
    relay::ordered::deliver::{Counts, InHand},
    store::LeaseId,
};

/// All leases of one relay. A row is in here from its claim until its settle is acknowledged, or
/// its lease is lost; the task that takes it out is the one to count it.
#[derive(Debug)]
pub(crate) struct InFlight {
    /// How many rows fill it.
    size: usize,
    /// How much of it is filled, in parts of a row.
    filled: AtomicU64,
    leases: Mutex<Leases>,
    /// Told whenever a row leaves.
    left: Notify,
}

/// Finds a row in flight. Once that has left, its index is another one's.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ticket {
    pub(crate) lease: LeaseId,
    pub(crate) index: usize,
}

/// The rows of a claim stand side by side, where a hash table would miss the processor's cache for each.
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
    /// The deadline that stands in the table, or an earlier one.
    written: Instant,
    attempt: u32,
    parts: u64,
    /// Counts for its handler's limit, and for its lane, as long as the row is in here.
    place: (Place, Option<InHand>),
}

/// A row that is dealt with fast fills less than a whole row's place.
const PARTS: u64 = 10_000;

impl InFlight {
    pub(crate) fn new(size: usize) -> Self {
        Self {
            size,
            filled: AtomicU64::new(0),
            leases: Mutex::default(),
            left: Notify::new(),
        }
    }

    /// Takes a row in, at this attempt. `filling` such rows fill the relay.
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

    /// Takes a row out; returns its attempt, or `None` if it was out already.
    pub(crate) fn remove(&self, id: Ticket) -> Option<u32> {
        self.remove_all([id])[0]
    }

    /// Takes rows out; returns the attempt of each, or `None` if it was out already.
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

    /// Goes through the rows of an ordered topic.
    pub(crate) fn each_of(&self, topic: &Arc<Counts>, mut tell: impl FnMut(Uuid, &InHand)) {
        for (_, held) in &locked(&self.leases).0 {
            if let Some(in_hand) = &held.place.1
                && in_hand.is_of(topic)
            {
                tell(held.id.message, in_hand);
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn len(&self) -> usize {
        locked(&self.leases).0.len()
    }

    /// Waits until no outcome is on its way any more.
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

    /// How many more rows fit, if `filling` such rows fill the relay.
    pub(crate) fn free(&self, filling: usize) -> usize {
        let parts = self.size as u64 * PARTS;
        let free = parts.saturating_sub(self.filled.load(Ordering::Relaxed));
        usize::try_from(free / self.parts(filling)).unwrap_or(usize::MAX)
    }

    /// Whether half of the room is free, so that a claim is worth its round trip.
    pub(crate) fn half_free(&self) -> bool {
        self.free(self.size) * 2 >= self.size
    }

    /// Waits until a row leaves, if `wait` says so. It is asked once this listens, so that no row leaves unnoticed.
    pub(crate) async fn left(&self, wait: impl Fn() -> bool) {
        let left = self.left.notified();
        tokio::pin!(left);
        left.as_mut().enable();
        if wait() {
            left.await;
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

    /// Whether the leases of these rows are still good at `now`.
    pub(crate) fn hold(&self, ids: impl Iterator<Item = Ticket>, now: Instant) -> Vec<bool> {
        let mut leases = locked(&self.leases);
        let is_held = |id| {
            leases
                .get(id)
                .is_some_and(|held| held.lease.deadline() > now)
        };
        ids.map(is_held).collect()
    }

    /// Moves a deadline on.
    pub(crate) fn extend(&self, id: Ticket, deadline: Instant) {
        if let Some(held) = locked(&self.leases).get(id) {
            held.written = deadline;
            held.lease.extend(deadline);
        }
    }

    /// Keeps a lease of this length that can't be moved, because another connection has the whole database locked, a while longer:
    /// no other relay can reclaim the row. It ends all the same, one lease after its deadline at the first attempt, two at
    /// the second, four at the third and so on. So a handler that hangs ends, and one whose own transaction holds the
    /// database has the time for it at last.
    pub(crate) fn keep(&self, id: Ticket, life: Duration) {
        if let Some(held) = locked(&self.leases).get(id) {
            let longer = life.saturating_mul(1 << held.attempt.saturating_sub(1).min(16));
            let end = held.written.checked_add(longer).unwrap_or(held.written);
            held.lease.extend(end.min(Instant::now() + life / 2));
        }
    }

    /// A renewal found the row locked. While its own settle is under way, or a transaction in which its handler has settled
    /// it, that is what holds the lock, which keeps others off better than a lease: it counts as renewed. The token still
    /// decides.
    pub(crate) fn extend_settling(&self, id: Ticket, deadline: Instant) {
        let settling = locked(&self.leases)
            .get(id)
            .is_some_and(|held| held.lease.is_settling() || held.lease.is_in_tx());
        if settling {
            self.extend(id, deadline);
        }
    }

    /// A renewal did not find the row under this token any more. While its own settle is under way, that is what took it. A
    /// handler that has settled it in its own transaction may have committed, and may go on until `deadline`.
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

    /// Whether its handler has settled the row in a transaction of its own.
    pub(crate) fn is_in_tx(&self, id: Ticket) -> bool {
        let mut leases = locked(&self.leases);
        leases.get(id).is_some_and(|held| held.lease.is_in_tx())
    }
}

/// No code panics while holding one of these locks.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

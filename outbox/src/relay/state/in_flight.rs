//! The rows that this relay has claimed and not yet settled, with their leases.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use slab::Slab;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use uuid::Uuid;

use super::lanes::{LaneSlot, LaneStates};
use crate::{
    handler::lease::Lease,
    relay::scheduler::{capacity::Capacity, limits::HandlerSlot, memory::HeldBytes},
    store::{LeaseId, Settlement},
};

/// All leases of one relay. A row is in this set from its claim until its settle is acknowledged or its lease is lost. The task that
/// removes a row also updates the counters for it, so no row is counted twice.
#[derive(Debug)]
pub(crate) struct InFlight {
    /// The capacity, in rows of full weight.
    size: usize,
    /// The weight of all rows.
    used: AtomicU64,
    /// The number of rows of unordered topics.
    unordered: AtomicUsize,
    leases: Mutex<Leases>,
    /// Notified whenever a row is removed.
    left: Notify,
    /// Has one receiver for each task that is waiting for a row to be removed.
    waiting: watch::Sender<()>,
    began_to_wait: Notify,
    /// The lanes of each ordered topic.
    lanes: Vec<Arc<LaneStates>>,
    /// Whether the table may show leases as expired although this relay still holds them.
    pub(crate) renews_late: AtomicBool,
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

impl Ticket {
    pub(crate) fn of(settlement: &Settlement) -> Self {
        Self {
            lease: settlement.lease,
            index: settlement.index,
        }
    }
}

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
    weight: u64,
    is_parked: bool,
    is_isolated: bool,
    /// Counts the row against its handler's limit.
    slot: Option<HandlerSlot>,
    bytes: Option<HeldBytes>,
    lane: Option<LaneSlot>,
}

impl InFlight {
    pub(crate) fn new(size: usize, ordered_topics: usize) -> Self {
        Self {
            size,
            used: AtomicU64::new(0),
            unordered: AtomicUsize::new(0),
            leases: Mutex::default(),
            left: Notify::new(),
            waiting: watch::Sender::default(),
            began_to_wait: Notify::new(),
            lanes: (0..ordered_topics).map(|_| Arc::default()).collect(),
            renews_late: AtomicBool::new(false),
        }
    }

    /// The lanes of the ordered topic with this index in `Setup::ordered`.
    pub(crate) fn lanes(&self, topic: usize) -> &Arc<LaneStates> {
        &self.lanes[topic]
    }

    /// Adds a row with its attempt number. `prefetch` is the number of such rows that would fill the relay.
    pub(crate) fn add(
        &self,
        id: LeaseId,
        attempt: u32,
        lease: Lease,
        prefetch: usize,
        (slot, bytes): (HandlerSlot, HeldBytes),
        lane: Option<LaneSlot>,
    ) -> Ticket {
        let weight = self.capacity().weight(prefetch);
        self.used.fetch_add(weight, Ordering::Relaxed);
        self.unordered
            .fetch_add(usize::from(lane.is_none()), Ordering::Relaxed);
        let index = self.leases.lock().0.insert(Held {
            id,
            written: lease.deadline(),
            attempt,
            lease,
            weight,
            is_parked: false,
            is_isolated: false,
            slot: Some(slot),
            bytes: Some(bytes),
            lane,
        });
        Ticket { lease: id, index }
    }

    /// Removes a row. Returns its attempt number, or `None` if it had already been removed.
    pub(crate) fn remove(&self, id: Ticket) -> Option<u32> {
        self.remove_all([id])[0]
    }

    /// Removes rows. Returns the attempt number of each, or `None` for a row that had already been removed.
    pub(crate) fn remove_all(&self, ids: impl IntoIterator<Item = Ticket>) -> Vec<Option<u32>> {
        let mut leases = self.leases.lock();
        let mut weight = 0;
        let mut unordered = 0;
        let attempts = ids.into_iter().map(|id| {
            let held = leases.remove(id)?;
            weight += held.weight;
            unordered += usize::from(held.lane.is_none());
            Some(held.attempt)
        });
        let attempts: Vec<_> = attempts.collect();
        self.used.fetch_sub(weight, Ordering::Relaxed);
        self.unordered.fetch_sub(unordered, Ordering::Relaxed);
        drop(leases);
        self.left.notify_waiters();
        attempts
    }

    /// Removes a row whose outcome will not be recorded, after stopping its lane. Returns false if it had already been removed.
    pub(crate) fn lose(&self, id: Ticket) -> bool {
        if let Some(Held {
            lane: Some(lane), ..
        }) = self.leases.lock().get(id)
        {
            lane.lose();
        }
        self.remove(id).is_some()
    }

    /// Records that a row's outcome has to wait. An ordered row then frees its capacity, because its lane limits the number of such rows.
    pub(crate) fn park(&self, id: Ticket) {
        if let Some(held) = self.leases.lock().get(id) {
            held.is_parked = true;
            held.bytes = None;
            if held.lane.is_some() {
                self.used
                    .fetch_sub(std::mem::take(&mut held.weight), Ordering::Relaxed);
                held.slot = None;
            }
        }
        self.left.notify_waiters();
    }

    /// Records that the only row that is not parked is having an isolated run.
    pub(crate) fn mark_isolated(&self) {
        for (_, held) in &mut self.leases.lock().0 {
            if !held.is_parked {
                held.is_isolated = true;
            }
        }
    }

    /// Whether the outcome of an isolated run is still to be recorded. Another crash could then dead-letter that message.
    pub(crate) fn has_isolated(&self) -> bool {
        let leases = self.leases.lock();
        !leases.0.is_empty() && leases.0.iter().any(|(_, held)| held.is_isolated)
    }

    /// Whether no row is in flight, apart from those with parked outcomes.
    pub(crate) fn is_idle(&self) -> bool {
        let leases = self.leases.lock();
        leases.0.is_empty() || leases.0.iter().all(|(_, held)| held.is_parked)
    }

    /// Visits each in-flight row of an ordered topic.
    pub(crate) fn each_of(&self, topic: &Arc<LaneStates>, mut visit: impl FnMut(Uuid, &LaneSlot)) {
        self.each_ordered(|id, slot| {
            if slot.is_of(topic) {
                visit(id, slot);
            }
        });
    }

    /// Visits the in-flight rows of all ordered topics.
    pub(crate) fn each_ordered(&self, mut visit: impl FnMut(Uuid, &LaneSlot)) {
        for (_, held) in &self.leases.lock().0 {
            if let Some(slot) = &held.lane {
                visit(held.id.message, slot);
            }
        }
    }

    /// Whether the row is in an order group in which another relay may be waiting for it.
    pub(crate) fn concerns_others(&self, id: Ticket) -> bool {
        let mut leases = self.leases.lock();
        let place = leases
            .get(id)
            .and_then(|held| held.lane.as_ref()?.place.as_ref());
        place.is_some_and(|place| place.concerns_others())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn len(&self) -> usize {
        self.leases.lock().0.len()
    }

    /// Waits until no row is in flight.
    pub(crate) async fn emptied(&self) {
        while !self.is_empty() {
            self.left(|| !self.is_empty()).await;
        }
    }

    /// Waits until no outcome is waiting to be recorded.
    pub(crate) async fn settled(&self) {
        let settling = || {
            self.leases
                .lock()
                .0
                .iter()
                .any(|(_, held)| held.lease.is_settling())
        };
        while settling() {
            self.left(settling).await;
        }
    }

    pub(crate) fn capacity(&self) -> Capacity {
        Capacity {
            size: self.size,
            used: self.used.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn unordered(&self) -> usize {
        self.unordered.load(Ordering::Relaxed)
    }

    /// Completes at the first removal after this call, even if it is polled later.
    pub(crate) fn next_removal(&self) -> impl Future<Output = ()> {
        let left = self.left.notified();
        async {
            let _urgent = self.urge_settles();
            left.await;
        }
    }

    /// Keeps outcomes from waiting for a larger batch, until the result is dropped.
    pub(crate) fn urge_settles(&self) -> watch::Receiver<()> {
        let waiting = self.waiting.subscribe();
        self.began_to_wait.notify_waiters();
        waiting
    }

    /// Waits until a row is removed, if `wait` returns true. `wait` is called after subscribing to removals, so none is missed.
    pub(crate) async fn left(&self, wait: impl Fn() -> bool) {
        let removed = self.next_removal();
        if wait() {
            removed.await;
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

    /// The leases whose stored deadline comes before `until`.
    pub(crate) fn ending_before(&self, until: Instant) -> Vec<Ticket> {
        let leases = self.leases.lock();
        leases
            .0
            .iter()
            .filter(|(_, held)| held.written < until)
            .map(|(index, held)| Ticket {
                lease: held.id,
                index,
            })
            .collect()
    }

    /// Returns, for each of these rows, whether its lease is still valid at `now`.
    pub(crate) fn hold(&self, ids: impl Iterator<Item = Ticket>, now: Instant) -> Vec<bool> {
        let mut leases = self.leases.lock();
        let is_held = |id| {
            leases
                .get(id)
                .is_some_and(|held| held.lease.deadline() > now)
        };
        ids.map(is_held).collect()
    }

    /// Extends a row's lease to `deadline`.
    pub(crate) fn extend(&self, id: Ticket, deadline: Instant) {
        if let Some(held) = self.leases.lock().get(id) {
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
        if let Some(held) = self.leases.lock().get(id) {
            let longer = life.saturating_mul(1 << held.attempt.saturating_sub(1).min(16));
            let end = held.written.checked_add(longer).unwrap_or(held.written);
            held.lease.extend(end.min(Instant::now() + life / 2));
        }
    }

    /// Handles a row that a renewal found locked. If the row is being settled, by this relay or in its handler's transaction, that
    /// settle holds the lock. The lock excludes other relays even better than a lease, so the handler may continue. The fencing
    /// token still decides whether the settle succeeds.
    ///
    /// The table keeps the earlier deadline, which applies again if the settle is rolled back. The row therefore stays due for renewal.
    pub(crate) fn extend_settling(&self, id: Ticket, deadline: Instant) {
        if let Some(held) = self.leases.lock().get(id)
            && (held.lease.is_settling() || held.lease.is_in_tx())
        {
            held.lease.extend(deadline);
        }
    }

    /// Handles a row that a renewal did not find under its fencing token. The lease is lost, with two exceptions. If this relay is
    /// settling the row, that settle explains its absence. If the handler settled the row in its own transaction, that transaction may
    /// have committed, and the handler may continue until `deadline`.
    pub(crate) fn taken(&self, id: Ticket, deadline: Instant) {
        if self.is_in_tx(id) {
            return self.extend(id, deadline);
        }
        if let Some(held) = self.leases.lock().get(id)
            && !held.lease.is_settling()
        {
            held.lease.take();
        }
    }

    /// Whether the handler has settled the row in its own transaction.
    pub(crate) fn is_in_tx(&self, id: Ticket) -> bool {
        let mut leases = self.leases.lock();
        leases.get(id).is_some_and(|held| held.lease.is_in_tx())
    }
}

//! For each lane of an ordered topic, how many rows are in flight, and whether its deliveries are stopped.

use std::sync::{
    Arc,
    atomic::{AtomicU8, AtomicU64, AtomicUsize, Ordering},
};

use super::places::Place;
use crate::{
    relay::scheduler::memory::QueueBudget,
    row::lane::{LANES, LaneKey},
    store::DbTime,
};

#[derive(Debug, Default)]
pub(crate) struct LaneStates {
    in_flight: [AtomicUsize; LANES],
    finished: [AtomicU64; LANES],
    /// A [`Stop`], or 0.
    stops: [AtomicU8; LANES],
}

/// Why a lane's waiting rows are being released. Nothing is claimed from the lane until it has no rows in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    /// A row was released, and the rows behind it must not overtake it.
    Released = 1,
    /// A lease or the lane was lost. Rows may still be marked as claimed in the table, so the lane must be recovered.
    Lost = 2,
}

/// Counts one row as in flight in its lane, from its claim until its outcome is recorded.
#[derive(Debug)]
pub(crate) struct LaneSlot {
    lanes: Arc<LaneStates>,
    pub(crate) key: LaneKey,
    pub(crate) due_at: DbTime,
    /// Set if the topic is in an order group.
    pub(crate) place: Option<Arc<Place>>,
    /// Set if the row was claimed by its group.
    group: Option<Arc<GroupLoad>>,
}

/// The rows and bytes that a group's claims have in flight. They are limited like those of one topic.
#[derive(Debug)]
pub(crate) struct GroupLoad {
    pub(crate) lanes: LaneStates,
    pub(crate) budget: Arc<QueueBudget>,
}

impl LaneStates {
    pub(crate) fn add(self: &Arc<Self>, key: LaneKey, due_at: DbTime) -> LaneSlot {
        self.in_flight[key.lane()].fetch_add(1, Ordering::Relaxed);
        LaneSlot {
            lanes: Arc::clone(self),
            key,
            due_at,
            place: None,
            group: None,
        }
    }

    fn remove(&self, lane: usize) {
        self.in_flight[lane].fetch_sub(1, Ordering::Release);
        self.finished[lane].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn in_flight(&self, lane: usize) -> usize {
        self.in_flight[lane].load(Ordering::Acquire)
    }

    pub(crate) fn total(&self) -> usize {
        (0..LANES).map(|lane| self.in_flight(lane)).sum()
    }

    pub(crate) fn finished(&self, lane: usize) -> u64 {
        self.finished[lane].load(Ordering::Relaxed)
    }

    pub(crate) fn stop(&self, lane: usize, why: Stop) {
        self.stops[lane].fetch_max(why as u8, Ordering::AcqRel);
    }

    pub(crate) fn stopped(&self, lane: usize) -> Option<Stop> {
        Stop::of(self.stops[lane].load(Ordering::Acquire))
    }

    pub(crate) fn is_any_stopped(&self) -> bool {
        (0..LANES).any(|lane| self.stopped(lane).is_some())
    }

    pub(crate) fn can_resume(&self, lane: usize) -> bool {
        self.stopped(lane).is_some() && self.in_flight(lane) == 0
    }

    /// Ends the lane's stop if it has no rows in flight, and returns the reason for it.
    pub(crate) fn resume(&self, lane: usize) -> Option<Stop> {
        Stop::of(
            self.can_resume(lane)
                .then(|| self.stops[lane].swap(0, Ordering::AcqRel))?,
        )
    }
}

impl Stop {
    fn of(number: u8) -> Option<Self> {
        [Self::Released, Self::Lost]
            .into_iter()
            .find(|stop| *stop as u8 == number)
    }
}

impl LaneSlot {
    pub(crate) fn is_of(&self, topic: &Arc<LaneStates>) -> bool {
        Arc::ptr_eq(&self.lanes, topic)
    }

    pub(crate) fn count_in(&mut self, group: &Arc<GroupLoad>) {
        group.lanes.in_flight[self.key.lane()].fetch_add(1, Ordering::Relaxed);
        self.group = Some(Arc::clone(group));
    }

    /// The budget for the row's bytes, unless it is that of its topic.
    pub(crate) fn budget(&self) -> Option<&Arc<QueueBudget>> {
        self.group.as_ref().map(|group| &group.budget)
    }

    pub(crate) fn lose(&self) {
        if let Some(place) = &self.place {
            place.fail();
        }
        self.lanes.stop(self.key.lane(), Stop::Lost);
    }
}

impl Drop for LaneSlot {
    fn drop(&mut self) {
        self.lanes.remove(self.key.lane());
        if let Some(group) = &self.group {
            group.lanes.remove(self.key.lane());
        }
    }
}

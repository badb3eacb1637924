//! Decides whether this relay answers a notification about an unordered route.
//!
//! The database's time is cut into *shifts*, which go in rotation to the listening relays that serve the route. Nothing is agreed: each relay
//! derives its shifts from the register. If two relays disagree, a shift has two of them or none, and a later probe takes what is left.

use std::time::Duration;

use tokio::time::Instant;

use crate::store::DbTime;

/// A prime, so that a publisher with a round period does not always meet the same relay.
const SHIFT_MICROS: i64 = 317_000;

/// A relay also answers for this long after its shift, because a notification does not reach all relays at the same moment.
const OVERLAP: Duration = Duration::from_millis(5);

/// A probe that ends this soon after the relay's shift may be its answer to a notification.
const SLOW_PROBE: Duration = Duration::from_millis(50);

/// A relay probes at most this long after it has left a message to another one.
pub(crate) const SECOND_LOOK: Duration = Duration::from_secs(1);

/// A relay's place in the rotation of one route.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Place {
    /// `None` if it takes no shifts.
    pub(crate) position: Option<usize>,
    /// The number of other relays that take shifts.
    pub(crate) others: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Shifts {
    /// By the index of the route. Without a place, the relay always answers.
    pub(crate) places: Vec<Place>,
    /// The same moment by the database's clock and by the process's.
    pub(crate) clock: Option<(DbTime, Instant)>,
}

impl Shifts {
    /// Whether this relay is on shift for the route or, without one, for any route.
    pub(crate) fn answers(&self, route: Option<usize>) -> bool {
        let Some(now) = self.clock.map(|(time, at)| time.plus(at.elapsed())) else {
            return true;
        };
        let routes = route.map_or(0..self.places.len().max(1), |route| route..route + 1);
        routes
            .into_iter()
            .any(|route| self.is_own(route, now) || self.is_own(route, now.minus(OVERLAP)))
    }

    /// Whether the relay leaves any notifications to others.
    pub(crate) fn leaves_any(&self) -> bool {
        self.places.iter().any(|place| place.others > 0)
    }

    /// Whether another relay is responsible for a row that a probe has found at `now`.
    pub(crate) fn leaves(&self, route: usize, due_at: DbTime, now: DbTime) -> bool {
        let times = [due_at, now.minus(SLOW_PROBE), now];
        !times.into_iter().any(|time| self.is_own(route, time)) && !self.answers(Some(route))
    }

    fn is_own(&self, route: usize, time: DbTime) -> bool {
        self.places
            .get(route)
            .is_none_or(|&Place { position, others }| {
                let shift = (time.micros() / SHIFT_MICROS).rem_euclid(others as i64 + 1);
                others == 0 || position == Some(shift as usize)
            })
    }
}

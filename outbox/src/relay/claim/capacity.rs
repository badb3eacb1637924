//! Decides how many rows a claim asks for, and when the relay has room for them.

use std::time::Instant;

use super::{Claimer, Found, Step};
use crate::Error;

/// The smallest part of the free capacity that a route gets when several routes are due. A smaller claim would not be worth its round
/// trip.
pub(super) const MIN_SHARE: usize = 16;

/// The capacity that is available to one claim.
pub(super) struct Room {
    /// How many rows of this route would fill the relay if it held no other rows.
    pub(super) filling: usize,
    /// The row limit of one statement.
    pub(super) rows: usize,
    /// The same without the limit on a statement's size.
    pub(super) free: usize,
}

impl Claimer<'_> {
    /// Whether the relay should claim. To keep claims large, it waits until half of its capacity is free or no handler is running.
    pub(super) fn has_room(&self) -> bool {
        let run = self.run;
        if self.isolation.holds() {
            return run.in_flight.is_empty();
        }
        let nothing_runs = run.slots.available_permits() == run.setup.config.concurrency;
        run.in_flight.half_free() || (nothing_runs && run.in_flight.free(run.in_flight.size()) > 0)
    }

    /// Waits until a row leaves the in-flight set. While claiming is suspended ahead of an isolated run, also checks at each poll
    /// whether the message that needs the run is still there.
    pub(super) async fn wait_for_room(&mut self) -> Result<Step, Error> {
        let run = self.run;
        let ceased = self.isolation.holds() && !self.isolation.runs();
        let poll = async {
            match ceased {
                true => tokio::time::sleep(run.setup.config.poll_interval).await,
                false => std::future::pending().await,
            }
        };
        tokio::select! {
            () = run.stop.cancelled() => {}
            () = run.in_flight.left(|| !self.has_room()) => {}
            () = poll => {
                self.isolation.give_way();
                return self.probe().await.map(|_| Step::Again);
            }
        }
        Ok(Step::Again)
    }

    /// Returns how many rows to claim. Due routes divide the free capacity among themselves, but a reclaim may use all of it.
    pub(super) fn room(&mut self, found: Found, allowance: usize) -> Room {
        let (filling, least) = match found {
            Found::Due(route) => (self.filling(route), MIN_SHARE),
            Found::Expired(_) => (self.run.in_flight.size(), usize::MAX),
        };
        let free = self.run.in_flight.free(filling);
        let rows = (free / (self.round.left() + 1)).max(least);
        Room {
            filling,
            rows: rows.min(free).min(self.max_rows).min(allowance),
            free: rows.min(free).min(allowance),
        }
    }

    /// How many rows of this route the handler's limits allow the relay to claim.
    pub(super) fn allowance(&self, route: usize) -> usize {
        self.run.setup.served[route].allowance()
    }

    fn filling(&mut self, route: usize) -> usize {
        let limiter = &self.run.setup.served[route].limiter;
        match self.prefetch.get_mut(route) {
            Some(prefetch) => {
                let rows = prefetch.rows(limiter.done(), Instant::now());
                limiter.follow(prefetch.pace());
                limiter.filling(rows)
            }
            None => self.run.in_flight.size(),
        }
    }
}

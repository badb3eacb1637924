//! Claims from several *quiet* routes, which have no known backlog, in one statement. That saves a commit for each further route.

use std::{sync::Arc, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

use super::Claimer;
use crate::{
    Error,
    relay::{
        Mode,
        connection::with_session,
        scheduler::{
            claim_size::{CLAIM_BATCH, RouteClaim, SMALLEST_PART},
            isolation::{Claimant, Request},
            round_robin::Found,
        },
    },
    store::{Claim, Fault},
};

/// How long routes are claimed separately after a failure, which does not say which route caused it.
const APART_FOR: Duration = Duration::from_secs(10);

impl Claimer<'_> {
    /// Claims from the next routes of the round, if several of them are quiet. Returns false if the next route needs its own claim.
    pub(super) async fn claim_together(&mut self) -> Result<bool, Error> {
        let routes = self.quiet_routes();
        if routes.len() < 2 {
            return Ok(false);
        }
        let Some(_permit) = self
            .admission
            .permits
            .ask(Claimant::Unordered, Request::Due)
        else {
            return Ok(false);
        };
        let token = Uuid::new_v4();
        let mut claims = Vec::new();
        let mut prefetches = Vec::new();
        let mut reservations = Vec::new();
        for &route in &routes {
            let handler = self.admission.load_of(route);
            let inputs = RouteClaim {
                routes_in_statement: routes.len(),
                ..self.inputs(Found::Due(route), handler, self.round.left())
            };
            let (claim, reserved) = self.request(route, &inputs);
            claims.push(Claim { token, ..claim });
            reservations.push(reserved);
            prefetches.push(inputs.prefetch);
        }
        let sent = Instant::now();
        let claimed = with_session!(self.connection, "claiming messages", |session| session
            .claim_together(&claims));
        let of_routes = match claimed {
            Ok(of_routes) => of_routes,
            Err(error) => {
                self.apart_until = Instant::now() + APART_FOR;
                return match self.connection.fault(&error) {
                    Fault::Connection => Err(error),
                    _ => Ok(false),
                };
            }
        };
        for (n, rows) in of_routes.into_iter().enumerate() {
            self.round.next();
            self.round.served(Found::Due(routes[n]), rows.len());
            self.accept_due(routes[n], rows, prefetches[n], &claims[n], sent);
        }
        // As after any small claim, the handlers go first.
        tokio::task::yield_now().await;
        Ok(true)
    }

    /// The routes at the start of the round that can share a claim. Each gets at least `SMALLEST_PART` rows, which must fit the capacity.
    fn quiet_routes(&self) -> Vec<usize> {
        let setup = &self.run.setup;
        let mut routes = Vec::<usize>::new();
        let may_share = self.round.left() > 1
            && self.run.mode == Mode::Serve
            && setup.store.has_merged_claims()
            && self.max_rows == CLAIM_BATCH
            && self.apart_until <= Instant::now();
        if !may_share {
            return routes;
        }
        let capacity = self.admission.in_flight.capacity();
        let most = capacity.free(capacity.size).min(CLAIM_BATCH) / SMALLEST_PART;
        for route in self
            .round
            .next_due()
            .take(most.min(self.admission.slots.free()))
        {
            let served = &setup.served[route];
            // Routes of one handler would each use its whole limit.
            let has_same_limits =
                |other: &usize| Arc::ptr_eq(&setup.served[*other].limiter, &served.limiter);
            let is_quiet = !self.backlogs.has(route)
                && !self.refused.has(Found::Due(route))
                && served.linger.is_zero()
                && self.admission.wants_rows(route)
                && !served.availability.is_unavailable();
            if !is_quiet || routes.iter().any(has_same_limits) {
                break;
            }
            routes.push(route);
        }
        routes
    }
}

//! Claims from a backlog on two connections at once.
//!
//! A claim costs Postgres about three times as much as its settle, and a session uses one processor. With fast handlers, the claiming
//! session therefore limits the throughput. The second claim is like another relay's: it has its own token, skips locked rows, and moves
//! no watermark. The relay holds no more rows than with one connection.

use tokio::time::Instant;

use super::Claimer;
use crate::{
    Error,
    relay::{
        connection::with_session,
        scheduler::claim_size::{CLAIM_BATCH, RouteClaim, claim_size},
    },
};

/// Smaller claims are not worth a second statement.
pub(super) const WORTH_SPLITTING: usize = 500;

impl Claimer<'_> {
    /// Claims due rows, on one connection or two, and returns how many it claimed.
    pub(super) async fn claim_due(
        &mut self,
        route: usize,
        inputs: &RouteClaim,
    ) -> Result<usize, Error> {
        let run = self.run;
        let setup = &self.run.setup;
        let prefetch = inputs.prefetch;
        let splits = self.has_large_backlog
            && claim_size(inputs) >= WORTH_SPLITTING
            && self.max_rows == CLAIM_BATCH
            && setup.store.has_parallel_claims()
            && run
                .sessions
                .as_ref()
                .is_some_and(|sessions| sessions.has_spares())
            && setup.config.concurrency > 1;
        if !splits {
            return self
                .claim(route, self.request(route, inputs), prefetch)
                .await;
        }
        let mut connection = run.connection(setup.config.store_timeout);
        let half = RouteClaim {
            statements: 2,
            ..*inputs
        };
        let [first, (claim, _reserved)] = [(); 2].map(|()| self.request(route, &half));
        let starter = self.starter;
        let mut is_cut = false;
        // Each claim starts its own rows, so that their leases are renewed even if the other claim hangs.
        let second = async {
            let sent = Instant::now();
            let rows = with_session!(connection, "claiming messages", |session| session
                .claim(&claim))?;
            is_cut = claim.is_cut(&rows);
            Ok::<_, Error>(starter.start(route, rows, prefetch, &claim, sent))
        };
        let (first, second) = tokio::join!(self.claim(route, first, prefetch), second);
        if is_cut {
            // The first claim may have skipped a row that the second locked but did not take.
            self.watermarks.reset();
        }
        // The caller resets the watermarks after any error. The first claim may have skipped rows that the second rolled back.
        Ok(first? + second?)
    }
}

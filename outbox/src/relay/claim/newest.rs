//! Claims the newest untried messages for every second trial of an outage.
//!
//! An outage may concern only some messages, such as those of one customer. If each trial took the oldest message, a good one would wait
//! for a trial of every bad one before it, up to 30 s each. Trials alternate, because the newest messages may be the bad ones. A message
//! that has been tried is left out, or the last trial's own message would be the newest.

use super::Claimer;
use crate::{
    Error,
    relay::{
        Mode,
        connection::with_session,
        scheduler::{claim_size::RouteClaim, round_robin::Found},
    },
    store::Listing,
};

impl Claimer<'_> {
    /// Decides whether the route's next claim is a trial for its newest messages.
    pub(super) fn is_newest_next(&mut self, route: usize) -> bool {
        // Only a probe or an ordinary claim checks for a pause.
        self.run.setup.served[route].availability.is_unavailable()
            && self.run.mode == Mode::Serve
            && !self.unprobed.is_current
            && !self.oldest_goes_next.remove(&route)
    }

    /// Claims the newest untried messages, or the oldest ones if all have been tried. Returns how many it claimed.
    pub(super) async fn claim_newest(
        &mut self,
        route: usize,
        inputs: &RouteClaim,
    ) -> Result<usize, Error> {
        self.oldest_goes_next.insert(route);
        self.unprobed.require_probe();
        let (claim, reserved) = self.request(route, inputs);
        let mut ids = with_session!(self.connection, "claiming messages", |session| session
            .list(&claim, Listing::NewestUntried))?;
        ids.truncate(self.largest_rows_in(&claim));
        let found = Found::Due(route);
        match self
            .take_listed(found, &claim, &ids, inputs.prefetch, false)
            .await?
        {
            0 => self.claim(route, (claim, reserved), inputs.prefetch).await,
            claimed => Ok(claimed),
        }
    }
}

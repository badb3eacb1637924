//! Claims by a list of ids. They find the row that makes the database reject a claim, the newest rows for a trial, and a row that
//! stays locked.

use async_trait::async_trait;
use uuid::Uuid;

use crate::{
    lifecycle::Retry,
    store::{Claim, Reclaimed},
};

/// Which rows of a route to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing {
    /// Those that a claim would take, in its order.
    Due,
    /// Those that a reclaim would take, in its order.
    Expired,
    /// The due rows that have never been tried, newest first. Only the newest 10,000 due rows are searched.
    NewestUntried,
}

/// The kind of row for whose lock a relay waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Awaited {
    Due,
    /// A message that waits for the call of the one that it has superseded.
    Follower,
    /// A message that waits for its fan-out.
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        allow(dead_code, reason = "SQLite has no row locks")
    )]
    Published,
}

/// The operations with which a relay chooses the rows of a claim itself.
#[async_trait]
pub(crate) trait ListedClaims {
    /// Returns the ids of up to `claim.limit` rows. Watermarks are ignored, and no column is read that could be unreadable.
    async fn list(&mut self, claim: &Claim, listing: Listing) -> Result<Vec<Uuid>, sqlx::Error>;

    /// Claims or reclaims these rows, which must be either all due or all expired. The rows are chosen by `ids` alone, not by the
    /// route or the limits of `claim`.
    async fn claim_listed(
        &mut self,
        claim: &Claim,
        ids: &[Uuid],
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error>;

    /// Waits for the lock on the route's oldest row, and claims that row. Only stores with [row locks](crate::store::Store::has_row_locks)
    /// implement this.
    async fn claim_locked(
        &mut self,
        _claim: &Claim,
        _awaited: Awaited,
        _retry: &Retry,
    ) -> Result<Reclaimed, sqlx::Error> {
        Ok(Reclaimed::default())
    }
}

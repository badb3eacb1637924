//! Claims by a list of ids, used when the database rejects a claim without naming the row that caused the error.

use async_trait::async_trait;
use uuid::Uuid;

use super::{Claim, Reclaimed};
use crate::lifecycle::Retry;

/// The operations with which a relay finds the row that makes a claim fail.
#[async_trait]
pub(crate) trait ListedClaims {
    /// Returns the ids of the rows that a claim would take, or that a reclaim would take if `expired` is true. The ids are in claim
    /// order, and watermarks are ignored. No other column is read.
    async fn list(&mut self, claim: &Claim, expired: bool) -> Result<Vec<Uuid>, sqlx::Error>;

    /// Claims or reclaims these rows, which must be either all due or all expired. The rows are chosen by `ids` alone, not by the
    /// route or the limits of `claim`.
    async fn claim_listed(
        &mut self,
        claim: &Claim,
        ids: &[Uuid],
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error>;
}

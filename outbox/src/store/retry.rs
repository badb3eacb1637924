//! Retries an operation after a deadlock or a lock timeout on MySQL. Each attempt is a separate transaction, so a failed attempt
//! has changed nothing.

use std::time::{Duration, Instant};

use super::fault::LostRace;
use crate::meter;

/// The attempts of one operation.
pub(super) struct Attempts {
    began: Instant,
    patience: Duration,
    deadlocks: u32,
}

/// The operation fails after this many consecutive deadlocks.
const MAX_DEADLOCKS: u32 = 10;

const PAUSE: Duration = Duration::from_millis(5);

impl Attempts {
    /// `patience` is how long to keep retrying while another transaction has the rows locked.
    pub(super) fn new(patience: Duration) -> Self {
        Self {
            began: Instant::now(),
            patience,
            deadlocks: 0,
        }
    }

    /// Whether to retry an operation that failed with this error. Sleeps briefly before it returns true.
    pub(super) async fn again(&mut self, operation: &'static str, error: &sqlx::Error) -> bool {
        let again = match LostRace::of(error) {
            None => false,
            Some(LostRace::Deadlock) => {
                self.deadlocks += 1;
                self.deadlocks < MAX_DEADLOCKS
            }
            Some(LostRace::Lock) => self.began.elapsed() < self.patience,
        };
        if again {
            meter::repeated(operation);
            tokio::time::sleep(PAUSE).await;
        }
        again
    }
}

/// Runs an operation, and retries it after a deadlock or a lock timeout, within the limits of `Attempts`:
/// `retry!(patience, "settle", settle(session, batch))`.
macro_rules! retry {
    ($patience:expr, $name:literal, $operation:expr) => {{
        let mut attempts = crate::store::retry::Attempts::new($patience);
        loop {
            match $operation.await {
                Err(error) if attempts.again($name, &error).await => {}
                done => break done,
            }
        }
    }};
}
pub(super) use retry;

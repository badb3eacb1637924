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

/// How many deadlocks in a row are bad luck.
const MAX_DEADLOCKS: u32 = 10;

const PAUSE: Duration = Duration::from_millis(5);

impl Attempts {
    /// `patience` is for rows that another transaction has locked.
    pub(super) fn new(patience: Duration) -> Self {
        Self {
            began: Instant::now(),
            patience,
            deadlocks: 0,
        }
    }

    /// Whether to run an operation again that has ended like this.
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

/// Runs an operation until it ends otherwise than by a lost race, or there is no point in it:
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

//! Retries an operation after a deadlock or a lock timeout on MySQL. Each attempt is a separate transaction, so a failed attempt
//! has changed nothing.
//!
//! A publisher with a taken dedup key locks the key's index entry and then its row, and a relay that deletes the row does the reverse. The
//! server would end that deadlock by aborting the application's transaction. So on MariaDB, such a write first *gives way*: it fails at
//! once if it would have to wait, which releases the row. After a moment it waits after all, because under constant repeats it would never
//! get its turn. MySQL cannot set a lock timeout of zero.

use std::time::{Duration, Instant};

use super::fault::LostRace;
use crate::meter;

/// The attempts of one operation.
pub(super) struct Attempts {
    began: Instant,
    patience: Duration,
    deadlocks: u32,
    gives_way_until: Instant,
    /// When the current attempt began, if it gives way.
    giving_way_since: Option<Instant>,
}

/// The operation fails after this many consecutive deadlocks.
const MAX_DEADLOCKS: u32 = 10;

const PAUSE: Duration = Duration::from_millis(5);

const GIVES_WAY_FOR: Duration = Duration::from_millis(100);

/// The server measures lock timeouts in whole seconds.
const SHORTEST_WAIT: Duration = Duration::from_secs(1);

/// Makes the statement that follows give way.
pub(super) const GIVE_WAY: &str = "/*M! SET STATEMENT innodb_lock_wait_timeout = 0 FOR */ ";

impl Attempts {
    /// `patience` is how long to keep retrying while another transaction has the rows locked.
    pub(super) fn new(patience: Duration) -> Self {
        Self {
            began: Instant::now(),
            patience,
            deadlocks: 0,
            gives_way_until: Instant::now() + GIVES_WAY_FOR,
            giving_way_since: None,
        }
    }

    /// Whether the next attempt gives way.
    pub(super) fn gives_way(&mut self) -> bool {
        self.giving_way_since = Some(Instant::now()).filter(|now| *now < self.gives_way_until);
        self.giving_way_since.is_some()
    }

    /// Whether to retry an operation that failed with this error. Sleeps briefly before it returns true.
    pub(super) async fn again(&mut self, operation: &'static str, error: &sqlx::Error) -> bool {
        let again = match LostRace::of(error) {
            None => false,
            Some(LostRace::Deadlock) => {
                self.deadlocks += 1;
                self.deadlocks < MAX_DEADLOCKS
            }
            Some(LostRace::Lock) => match self.giving_way_since {
                Some(since) if since.elapsed() < SHORTEST_WAIT => true,
                since => {
                    if since.is_some() {
                        // The attempt has waited for another lock, before it came to its writes.
                        self.gives_way_until = Instant::now() + GIVES_WAY_FOR;
                    }
                    self.began.elapsed() < self.patience
                }
            },
        };
        if again {
            meter::repeated(operation);
            tokio::time::sleep(PAUSE).await;
        }
        again
    }
}

/// Runs an operation, and retries it after a deadlock or a lock timeout, within the limits of `Attempts`:
/// `retry!(patience, "settle", settle(session, batch))`. With `gives_way => operation`, the operation learns whether to give way.
macro_rules! retry {
    (@ $patience:expr, $name:literal, $operation:expr $(, $gives_way:ident)?) => {{
        let mut attempts = crate::store::retry::Attempts::new($patience);
        loop {
            $(let $gives_way = attempts.gives_way();)?
            match $operation.await {
                Err(error) if attempts.again($name, &error).await => {}
                done => break done,
            }
        }
    }};
    ($patience:expr, $name:literal, $gives_way:ident => $operation:expr) => {
        retry!(@ $patience, $name, $operation, $gives_way)
    };
    ($patience:expr, $name:literal, $operation:expr) => {
        retry!(@ $patience, $name, $operation)
    };
}
pub(super) use retry;

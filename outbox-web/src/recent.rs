//! A short-lived cache for a query result.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::sync::Mutex;

/// A cached query result. Many people may have the page open, and each browser refreshes every few seconds. So only one query
/// runs at a time, and its result is cached long enough to keep the database busy at most a tenth of the time.
pub(crate) struct Recent<T>(Mutex<Option<Answer<T>>>);

struct Answer<T> {
    value: Arc<T>,
    fresh_until: Instant,
}

/// How long a result is cached, as a multiple of the query's duration.
const REST: u32 = 9;

/// Maximum time that a result is cached.
const OLDEST: Duration = Duration::from_secs(5);

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> Recent<T> {
    /// Returns the cached result if it is fresh, and runs `ask` otherwise.
    pub(crate) async fn get<E>(
        &self,
        ask: impl AsyncFnOnce() -> Result<T, E>,
    ) -> Result<Arc<T>, E> {
        let mut last = self.0.lock().await;
        if let Some(answer) = &*last
            && Instant::now() < answer.fresh_until
        {
            return Ok(Arc::clone(&answer.value));
        }
        let began = Instant::now();
        let value = Arc::new(ask().await?);
        *last = Some(Answer {
            value: Arc::clone(&value),
            fresh_until: Instant::now() + (began.elapsed() * REST).min(OLDEST),
        });
        Ok(value)
    }

    /// Clears the cache.
    pub(crate) async fn forget(&self) {
        *self.0.lock().await = None;
    }
}

//! Bulk operations: chunked and rate-limited, with an optional limit and a dry run.

use std::{
    fmt,
    future::{Future, IntoFuture},
    pin::Pin,
    time::{Duration, Instant},
};

use futures_util::future::BoxFuture;

use crate::{
    Error,
    operator::{
        Plan,
        retention::{CHUNK, Step, rest},
    },
    store::{DbTime, Entry, Store},
};

/// An operation on many messages. It starts when you await it, and returns the number of messages changed.
///
/// The operation works in chunks of at most 200 messages, each in its own transaction. After each chunk it sleeps three times as
/// long as the chunk took, so that it has little effect on publishers and relays. It skips messages that another transaction has
/// locked.
///
/// If the operation fails or is dropped, completed chunks stay committed and no chunk is partly applied. Repeat the call to
/// process the rest.
///
/// To ask a person first, show them the operation's [`plan`](Self::plan).
///
/// # Errors
///
/// [`Error::is_connection`] or [`Error::is_timeout`] if the database is unreachable or too slow, [`Error::is_schema_mismatch`] if
/// the tables are missing, and [`Error::is_retryable`] if a chunk repeatedly conflicts with other transactions.
#[must_use = "a bulk operation does nothing unless you `.await` it"]
pub struct Bulk {
    pub(super) work: Result<Box<dyn Work>, Error>,
    pub(super) limit: Option<u64>,
    pub(super) plan: Option<Plan>,
    resumption: Resumption,
    per_second: Option<u32>,
    dry_run: bool,
    progress: Option<OnProgress>,
}

type OnProgress = Box<dyn FnMut(u64) + Send>;

/// How often an interrupted operation continues, and after which delay.
#[derive(Clone, Copy, Default)]
struct Resumption {
    times: u32,
    delay: Duration,
}

/// The operation that a [`Bulk`] runs. Its methods, and the functions that box it, are `#[inline]`, so that only a program
/// that uses an operation compiles it.
pub(crate) trait Work: Send {
    /// Counts the messages that would be changed, up to `limit`.
    fn count(&mut self, limit: Option<u64>) -> BoxFuture<'_, Result<u64, Error>>;

    /// Changes the next chunk of at most `limit` messages.
    fn step(&mut self, limit: u64) -> BoxFuture<'_, Result<Step, Error>>;

    /// `None` for an operation that a [`Plan`] cannot restrict.
    fn scope(&mut self) -> Option<Scope<'_>> {
        None
    }

    /// Releases any resources, such as a connection.
    fn end(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// The parts of an operation that a [`Plan`] needs.
pub(crate) struct Scope<'w> {
    pub(super) store: &'w dyn Store,
    /// The time as of which messages are selected. If it is not set, the operation reads the clock when it starts.
    pub(super) as_of: &'w mut Option<DbTime>,
    pub(super) entry: &'w mut Entry,
}

/// Maximum number of tries for a chunk that conflicts with other transactions.
const TRIES: u32 = 5;

impl Bulk {
    pub(crate) fn new(work: Result<Box<dyn Work>, Error>, limit: Option<u64>) -> Self {
        Self {
            work,
            limit,
            plan: None,
            resumption: Resumption::default(),
            per_second: None,
            dry_run: false,
            progress: None,
        }
    }

    /// Changes at most this many messages. Default: no limit.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let letters = outbox::Outbox::default().dead_letters(pool);
    /// letters.redrive_all().limit(10).await?; // try a few first, to check that the fix works
    /// # Ok(())
    /// # }
    /// ```
    pub fn limit(mut self, messages: u64) -> Self {
        self.limit = Some(messages);
        self
    }

    /// Changes at most this many messages per second; 0 is treated as 1.
    ///
    /// The default for redrives, retries and replays is 2,000, because the relays and the services that their handlers call have to
    /// keep up. Other operations have no rate limit by default. Whatever the rate, the operation works at most a quarter of the time,
    /// so a rate above what it reaches in that time has no effect.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let letters = outbox::Outbox::default().dead_letters(pool);
    /// letters.redrive_all().per_second(50).await?; // the most that the downstream service accepts
    /// # Ok(())
    /// # }
    /// ```
    pub fn per_second(mut self, messages: u32) -> Self {
        self.per_second = Some(messages.max(1));
        self
    }

    /// Counts the messages that would be changed, without changing them. Default: `false`.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let letters = outbox::Outbox::default().dead_letters(pool).topic("orders.placed");
    /// println!("would redrive {}", letters.redrive_all().dry_run(true).await?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn dry_run(mut self, dry_run: bool) -> Self {
        self.dry_run = dry_run;
        self
    }

    /// Sets a callback that runs after each chunk and receives the number of messages changed so far.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let letters = outbox::Outbox::default().dead_letters(pool);
    /// letters.redrive_all().on_progress(|redriven| println!("{redriven} so far")).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn on_progress(mut self, tell: impl FnMut(u64) + Send + 'static) -> Self {
        self.progress = Some(Box::new(tell));
        self
    }

    /// Continues after an error up to this many `times`, each after `delay`, for an operation that runs in the background. An error
    /// before the first change still ends the operation. Default: never.
    ///
    /// The returned number omits a chunk whose commit was not acknowledged. The journal's number includes it.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let letters = outbox::Outbox::default().dead_letters(pool);
    /// letters.redrive_all().resume(10, std::time::Duration::from_secs(5)).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn resume(mut self, times: u32, delay: Duration) -> Self {
        self.resumption = Resumption { times, delay };
        self
    }

    async fn run(self) -> Result<u64, Error> {
        let mut work = self.work?;
        let mut limit = self.limit;
        if let Some(plan) = self.plan.filter(|_| work.scope().is_some()) {
            work.fix_time(Some(plan.at)).await?;
            limit = limit.into_iter().chain(plan.limit()).min();
        }
        if self.dry_run {
            let counted = work.count(limit).await;
            work.end().await;
            return counted;
        }
        let throttle = Throttle {
            began: Instant::now(),
            per_second: self.per_second,
        };
        let changed = change(&mut *work, limit, &throttle, self.resumption, self.progress).await;
        work.end().await;
        changed
    }
}

async fn change(
    work: &mut dyn Work,
    limit: Option<u64>,
    throttle: &Throttle,
    mut resumption: Resumption,
    mut progress: Option<OnProgress>,
) -> Result<u64, Error> {
    let mut changed = 0;
    loop {
        let left = limit.map_or(u64::MAX, |limit| limit - changed);
        if left == 0 {
            return Ok(changed);
        }
        let began = Instant::now();
        let step = match tried(work, throttle.chunk().min(left)).await {
            Err(error) if changed > 0 && resumption.times > 0 => {
                let Some(scope) = work.scope() else {
                    return Err(error);
                };
                // The chunk may have been committed, together with its part of the journal entry.
                scope.entry.next();
                tracing::warn!(%error, changed, "a bulk operation was interrupted, and will continue");
                resumption.times -= 1;
                tokio::time::sleep(resumption.delay).await;
                continue;
            }
            step => step?,
        };
        changed += step.changed;
        if let Some(tell) = &mut progress {
            tell(changed);
        }
        if step.over {
            return Ok(changed);
        }
        tokio::time::sleep(throttle.rest(changed, began.elapsed())).await;
    }
}

async fn tried(work: &mut dyn Work, limit: u64) -> Result<Step, Error> {
    let mut tries = 1;
    loop {
        match work.step(limit).await {
            Err(error) if error.is_retryable() && tries < TRIES => {
                tokio::time::sleep(Duration::from_millis(50) * tries).await;
                tries += 1;
            }
            result => return result,
        }
    }
}

struct Throttle {
    began: Instant,
    per_second: Option<u32>,
}

impl Throttle {
    /// The chunk size. A low rate uses small chunks, four per second.
    fn chunk(&self) -> u64 {
        self.per_second
            .map_or(CHUNK, |rate| u64::from(rate / 4).clamp(1, CHUNK))
    }

    /// How long to sleep after a chunk, given how long the chunk `took`.
    fn rest(&self, changed: u64, took: Duration) -> Duration {
        let Some(rate) = self.per_second else {
            return rest(took);
        };
        #[expect(clippy::cast_precision_loss, reason = "the rate need not be exact")]
        let due = Duration::from_secs_f64(changed as f64 / f64::from(rate));
        due.saturating_sub(self.began.elapsed()).max(rest(took))
    }
}

impl IntoFuture for Bulk {
    type Output = Result<u64, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Result<u64, Error>> + Send>>;

    // Inlined, so that only a program that awaits this future compiles it.
    #[inline]
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl fmt::Debug for Bulk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bulk")
            .field("limit", &self.limit)
            .field("plan", &self.plan)
            .field("per_second", &self.per_second)
            .field("dry_run", &self.dry_run)
            .finish_non_exhaustive()
    }
}

//! Tries a router's message types on the stored messages, without claiming or changing any of them.

mod readers;
mod report;
mod tally;

use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
};

pub use self::report::{RehearsalGroup, RehearsalReport};
use self::{readers::Readers, tally::Tally};
use super::support::{dropped, error_text::ErrorTexts};
use crate::{
    DatabasePool, Error, Outbox, Router,
    error::Context as _,
    router::AnyEntry,
    store::{self, Handle, Uses},
};

/// A [rehearsal](crate::docs::rehearsal) that starts when you await it. Created by [`Router::rehearse`].
#[must_use = "a rehearsal does nothing unless you `.await` it"]
pub struct Rehearsal {
    pool: Handle,
    entries: Vec<AnyEntry>,
    outbox: Option<Outbox>,
    tenants: Vec<String>,
    error_texts: ErrorTexts,
    progress: Option<Box<dyn FnMut(u64) + Send>>,
}

impl<S: 'static> Router<S> {
    /// Decodes, validates and converts every undelivered message as a relay with this router would, and reports the messages that
    /// would fail. It calls no handler or sink, and writes nothing. See [Rehearsal](crate::docs::rehearsal).
    ///
    /// # Errors
    ///
    /// Messages that would fail are part of the report, and are not an error. Awaiting the rehearsal returns
    /// [`Error::is_connection`] if the database is unreachable, [`Error::is_schema_mismatch`] if the tables are missing or need a
    /// migration, and [`Error::is_config`] if row-level security hides the tables from the role.
    pub fn rehearse(&self, pool: &impl DatabasePool) -> Rehearsal {
        Rehearsal {
            pool: pool.handle(),
            entries: self.entries(),
            outbox: None,
            tenants: Vec::new(),
            error_texts: ErrorTexts::default(),
            progress: None,
        }
    }
}

impl Rehearsal {
    /// Sets the outbox to read, whose seal opens sealed payloads. Default: `Outbox::default()`.
    pub fn outbox(mut self, outbox: &Outbox) -> Self {
        self.outbox = Some(outbox.clone());
        self
    }

    /// Accepts messages with tenants for this topic. Call it if your relay calls [`RelayBuilder::tenants`](crate::relay::RelayBuilder::tenants).
    pub fn tenants(mut self, topic: impl Into<String>) -> Self {
        self.tenants.push(topic.into());
        self
    }

    /// Masks each reason before it enters the report, like [`RelayBuilder::error_text`](crate::relay::RelayBuilder::error_text). Use it if
    /// your own `Deserialize`, validation or `encode` functions quote values in their errors.
    pub fn error_text(mut self, mask: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.error_texts = ErrorTexts::masked_by(mask);
        self
    }

    /// Calls `report` after each chunk of messages, with the number of messages so far.
    pub fn on_progress(mut self, report: impl FnMut(u64) + Send + 'static) -> Self {
        self.progress = Some(Box::new(report));
        self
    }

    async fn run(mut self) -> Result<RehearsalReport, Error> {
        const READING: &str = "reading the stored messages for a rehearsal";
        let outbox = self.outbox.unwrap_or_default();
        let store = self.pool.reach(outbox.prepared())?;
        // Tables that row-level security hides would look empty, and pass.
        store.check_access(Uses::default()).await?;
        store::check_format(&*store).await?;

        let readers = Readers::new(&self.entries, &outbox, &self.tenants);
        let mut tally = Tally::new(self.error_texts);
        let mut scan = store.admin().scan_payloads().await.context(READING)?;
        while let Some(rows) = scan.next_chunk().await.context(READING)? {
            for row in &rows {
                tally.add(row, readers.examine(row));
            }
            if let Some(progress) = self.progress.as_mut().filter(|_| !rows.is_empty()) {
                caught(|| progress(tally.messages()));
            }
        }
        Ok(tally.into_report())
    }
}

/// Runs user code, and returns `None` if it panics. The panic's text is discarded, because it may quote a payload.
fn caught<T>(call: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(call)).map_err(dropped).ok()
}

impl IntoFuture for Rehearsal {
    type Output = Result<RehearsalReport, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    // Inlined, so that only a program that awaits this future compiles it.
    #[inline]
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl fmt::Debug for Rehearsal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rehearsal")
            .field("outbox", &self.outbox)
            .finish_non_exhaustive()
    }
}

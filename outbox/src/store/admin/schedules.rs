//! Reads and advances the progress of schedules.
//!
//! Each schedule has a row in `outbox_duties`, which no relay holds. All ticks up to its `held_until` have been processed. Older
//! relays leave these rows alone, because they look up rows of that table by name.

use std::collections::HashMap;

use super::Access;
use crate::{
    Error,
    store::{DbTime, Envelope, Session, by_text, retry::retry},
};

impl dyn Session + '_ {
    /// Reads how far these schedules have advanced.
    pub(crate) async fn last_ticks(
        &mut self,
        schedules: &[&str],
    ) -> Result<LastTicks, sqlx::Error> {
        retry!(self.patience(), "schedule", self.try_last_ticks(schedules))
    }

    /// Advances a schedule, and publishes its messages in the same transaction.
    pub(crate) async fn tick(&mut self, next: &NextTick<'_>) -> Result<Ticked, sqlx::Error> {
        retry!(self.patience(), "schedule", self.try_tick(next))
    }

    async fn try_last_ticks(&mut self, schedules: &[&str]) -> Result<LastTicks, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let ticks = by_text::last_ticks(&tx.outbox.clone(), &mut tx.on(), schedules).await;
        tx.end(ticks).await
    }

    async fn try_tick(&mut self, next: &NextTick<'_>) -> Result<Ticked, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        match by_text::tick(&tx.outbox.clone(), tx.on(), next).await {
            // The messages were rejected, or another relay advanced the schedule first.
            Ok(ticked @ (Ok(false) | Err(_))) => tx.finish(false).await.map(|()| ticked),
            ticked => tx.end(ticked).await,
        }
    }
}

/// The stored progress of schedules.
#[derive(Debug)]
pub(crate) struct LastTicks {
    pub(crate) now: DbTime,
    /// The time in every schedule's row, by the row's name. A requested row that is missing is created with `now`.
    pub(crate) last: HashMap<String, DbTime>,
}

/// A step of a schedule, with the messages that it publishes.
#[derive(Debug)]
pub(crate) struct NextTick<'a> {
    pub(crate) schedule: &'a str,
    /// The schedule's progress, as this relay last read it.
    pub(crate) from: DbTime,
    pub(crate) to: DbTime,
    pub(crate) messages: &'a [Envelope],
}

/// Whether the messages were published. It is `Ok(false)` if another relay advanced the schedule first, and an error if the messages
/// were rejected.
pub(crate) type Ticked = Result<bool, Error>;

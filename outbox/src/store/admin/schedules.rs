//! How far each schedule is, and how it moves on.
//!
//! It stands among the duties of relays: `held_until` says until when all ticks are dealt with, and nobody holds it. Relays that know of no schedules leave
//! such rows alone, as they ask for duties by their names.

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
            // The messages were refused, or another relay was first.
            Ok(ticked @ (Ok(false) | Err(_))) => tx.finish(false).await.map(|()| ticked),
            ticked => tx.end(ticked).await,
        }
    }
}

/// What the database knows of schedules.
#[derive(Debug)]
pub(crate) struct LastTicks {
    pub(crate) now: DbTime,
    /// The time in each row of any schedule, by the row's name. A row that was asked for and is missing is created with `now`.
    pub(crate) last: HashMap<String, DbTime>,
}

/// A step of a schedule, with the messages that it publishes.
#[derive(Debug)]
pub(crate) struct NextTick<'a> {
    pub(crate) schedule: &'a str,
    /// How far the schedule is, as this relay knows it.
    pub(crate) from: DbTime,
    pub(crate) to: DbTime,
    pub(crate) messages: &'a [Envelope],
}

/// Whether the messages were published. They were not if another relay has made a step since, or if they are refused.
pub(crate) type Ticked = Result<bool, Error>;

//! Reads and advances the progress of schedules. Each pattern of a topic has one row in `outbox_schedules`.

use super::{
    Access, Executor,
    statement::{File, Statement, Value, sql_file},
};
use crate::{
    Error,
    store::{DbTime, Envelope, Session, insert, retry::retry, row::Columns as _},
};

const SQL: &File = sql_file!("schedules");

/// The primary key of a schedule's row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ScheduleId {
    pub(crate) topic: String,
    /// The hash of the topic, the pattern and the time zone, as 16 hexadecimal digits.
    pub(crate) pattern_hash: String,
}

impl ScheduleId {
    /// A statement with this key as its first two parameters.
    fn statement(&self, name: &'static str) -> Statement {
        SQL.statement(name)
            .bind(&*self.topic)
            .bind(&*self.pattern_hash)
    }
}

/// The stored progress of all schedules, including those of other relays.
#[derive(Debug, Default)]
pub(crate) struct LastTicks {
    pub(crate) now: DbTime,
    pub(crate) all: Vec<Progress>,
}

impl LastTicks {
    /// The time up to which this schedule's ticks have been processed.
    pub(crate) fn of(&self, schedule: &ScheduleId) -> Option<DbTime> {
        self.row(schedule).map(|own| own.last_tick)
    }

    pub(crate) fn row(&self, schedule: &ScheduleId) -> Option<&Progress> {
        self.all.iter().find(|stored| stored.id == *schedule)
    }
}

/// The row of a schedule.
#[derive(Debug)]
pub(crate) struct Progress {
    pub(crate) id: ScheduleId,
    /// All ticks up to this time have been processed.
    pub(crate) last_tick: DbTime,
    /// When the pattern was added, or was restored after another pattern had replaced it.
    pub(crate) enabled_at: Option<DbTime>,
}

/// A step of a schedule, with the messages that it publishes.
#[derive(Debug)]
pub(crate) struct NextTick<'a> {
    pub(crate) schedule: &'a ScheduleId,
    /// The schedule's progress, as this relay last read it.
    pub(crate) from: DbTime,
    pub(crate) to: DbTime,
    pub(crate) messages: &'a [Envelope],
}

/// Whether the messages were published. It is `Ok(false)` if another relay advanced the schedule first, and an error if the messages
/// were rejected.
pub(crate) type Ticked = Result<bool, Error>;

impl dyn Session + '_ {
    /// Reads how far all schedules have advanced. Any of `own` that has no row yet starts now.
    pub(crate) async fn last_ticks(
        &mut self,
        own: &[&ScheduleId],
    ) -> Result<LastTicks, sqlx::Error> {
        retry!(self.patience(), "schedule", self.try_last_ticks(own))
    }

    /// Records that a pattern was restored at this time.
    pub(crate) async fn enable_schedule(
        &mut self,
        schedule: &ScheduleId,
        at: DbTime,
    ) -> Result<(), sqlx::Error> {
        retry!(self.patience(), "schedule", self.try_enable(schedule, at))
    }

    /// Advances a schedule, and publishes its messages in the same transaction.
    pub(crate) async fn tick(&mut self, next: &NextTick<'_>) -> Result<Ticked, sqlx::Error> {
        retry!(self.patience(), "schedule", self.try_tick(next))
    }

    async fn try_last_ticks(&mut self, own: &[&ScheduleId]) -> Result<LastTicks, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let ticks = last_ticks(&mut tx, own).await;
        tx.end(ticks).await
    }

    async fn try_enable(&mut self, schedule: &ScheduleId, at: DbTime) -> Result<(), sqlx::Error> {
        let db = self.executor(Access::Write).await?;
        let enable = schedule.statement("enable").bind(at);
        db.only(enable).await.map(drop)
    }

    async fn try_tick(&mut self, next: &NextTick<'_>) -> Result<Ticked, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        match tick(&mut tx, next).await {
            // The messages were rejected, or another relay advanced the schedule first.
            Ok(ticked @ (Ok(false) | Err(_))) => tx.finish(false).await.map(|()| ticked),
            ticked => tx.end(ticked).await,
        }
    }
}

async fn last_ticks(tx: &mut Executor<'_>, own: &[&ScheduleId]) -> Result<LastTicks, sqlx::Error> {
    let mut ticks = LastTicks::default();
    for row in tx.rows(SQL.statement("list")).await? {
        ticks.now = row.time(0)?;
        if let Some(topic) = row.maybe_text(1)? {
            let pattern_hash = row.text(2)?;
            ticks.all.push(Progress {
                id: ScheduleId {
                    topic,
                    pattern_hash,
                },
                last_tick: row.time(3)?,
                enabled_at: row.maybe_time(4)?,
            });
        }
    }
    let mut new = own.to_vec();
    new.retain(|schedule| ticks.of(schedule).is_none());
    // Sorted, so that relays that start together insert the rows in the same order and cannot deadlock.
    new.sort_by(|one, other| one.pattern_hash.cmp(&other.pattern_hash));
    for schedule in new {
        tx.change(schedule.statement("start").bind(ticks.now))
            .await?;
        ticks.all.push(Progress {
            id: schedule.clone(),
            last_tick: ticks.now,
            enabled_at: Some(ticks.now),
        });
    }
    Ok(ticks)
}

async fn tick(tx: &mut Executor<'_>, next: &NextTick<'_>) -> Result<Ticked, sqlx::Error> {
    let [from, to] = [next.from, next.to].map(|time| Value::Since(Some(time)));
    let advance = next.schedule.statement("tick").bind(from).bind(to);
    if tx.change(advance).await? == 0 {
        return Ok(Ok(false));
    }
    if next.messages.is_empty() {
        return Ok(Ok(true));
    }
    let outbox = tx.outbox.clone();
    match insert(&outbox, tx.on(), next.messages).await {
        Ok(_) => Ok(Ok(true)),
        // Return a database error as the outer error, so that the caller can decide whether to retry.
        Err(error) => error.into_driver().map_or_else(|error| Ok(Err(error)), Err),
    }
}

//! The loop of an open reader: wait for room, read, store, acknowledge.

use std::{collections::VecDeque, time::Duration};

use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    Interruption,
    caught_up::CaughtUp,
    guarded,
    progress::{Idle, Progress},
    report,
    writer::{Failure, Pending, Writer},
};
use crate::{
    error::Kind,
    meter,
    relay::{
        builder::sources::Plan,
        connection::with_session,
        scheduler::backoff::Backoff,
        state::{context::RunContext, wake::Wake},
        status::{health::Operation, sources::SourceState},
    },
    source::{UNROUTED, erased::AnyReader},
    store::Backlog,
};

/// Upper limit on the records of one batch.
const BATCH: u64 = 1_000;

/// How many ids one statement forgets, and how many such statements run between two batches.
const PURGE_CHUNK: u64 = 2_000;
const PURGE_CHUNKS: usize = 50;
const PURGE_INTERVAL: Duration = Duration::from_mins(1);

/// How long redriven records are converted before the reader is served again.
const RECONVERT_FOR: Duration = Duration::from_secs(1);

/// A source is stalled if its broker withholds records for this many leases.
const STALL_LEASES: u32 = 4;

/// How often an exclusive source records that it has caught up.
const CAUGHT_UP_INTERVAL: Duration = Duration::from_mins(1);

pub(super) struct Reading<'r, 't> {
    run: &'t RunContext,
    wake: &'t Wake,
    plan: &'t Plan,
    writer: &'r mut Writer<'t>,
    reader: &'r mut dyn AnyReader,
    progress: &'r mut Progress,
    /// The last count, with the number of records that had been read before it.
    counted: Option<(Backlog, u64)>,
    /// Counting reads all rows of the backlog, so it may take only a small part of the time.
    next_count: Instant,
    next_upkeep: Instant,
    next_purge: Instant,
    caught_up: CaughtUp,
    next_caught_up: Instant,
    /// The dead letters that are still to be converted.
    redriven: VecDeque<Uuid>,
}

impl<'r, 't> Reading<'r, 't> {
    pub(super) fn new(
        run: &'t RunContext,
        wake: &'t Wake,
        plan: &'t Plan,
        writer: &'r mut Writer<'t>,
        reader: &'r mut dyn AnyReader,
        progress: &'r mut Progress,
    ) -> Self {
        let now = Instant::now();
        Self {
            run,
            wake,
            plan,
            writer,
            reader,
            progress,
            counted: None,
            next_count: now,
            next_upkeep: now,
            next_purge: now,
            caught_up: CaughtUp::default(),
            next_caught_up: now,
            redriven: VecDeque::new(),
        }
    }

    /// Reads until the reader fails or is fenced. A failure of the database leaves the reader open, so that it keeps its place.
    pub(super) async fn run(mut self, reopening: &mut Backoff) -> Result<!, Interruption> {
        let mut waits = Backoff::starting_at(Duration::from_millis(20));
        loop {
            let is_upkeep_due = Instant::now() >= self.next_upkeep;
            if is_upkeep_due {
                self.measure_lag().await?;
                self.record_gaps(&mut waits).await?;
            }
            if (is_upkeep_due || self.room() == 0)
                && let Err(failure) = Box::pin(self.upkeep()).await
            {
                // Nothing is read until the database works again.
                self.counted = None;
                self.failed(failure, &mut waits).await?;
                continue;
            }
            if !self.redriven.is_empty() {
                // Nothing is read meanwhile, so that newer records do not overtake these.
                match Box::pin(self.reconvert()).await {
                    Ok(()) => guarded(self.reader.keep_alive()).await?,
                    Err(failure) => self.failed(failure, &mut waits).await?,
                }
                continue;
            }
            let room = self.room();
            if room == 0 {
                self.report_full();
                self.wait(&mut waits).await?;
                continue;
            }
            let records = guarded(self.reader.read(room.min(BATCH) as usize)).await?;
            self.record_gaps(&mut waits).await?;
            if records.is_empty() {
                // A reader that returns at once must not keep a processor busy.
                sleep(Duration::from_millis(1)).await;
                let patience = STALL_LEASES * self.run.setup.config.lease;
                match self.progress.idle(patience) {
                    Idle::Healthy => {}
                    Idle::Unproven => continue,
                    Idle::Stalled(reason) => {
                        report(self.run, self.plan, SourceState::Failing, Some(reason));
                        if self.progress.replaces_reader(patience) {
                            return Err(Interruption::Stalled);
                        }
                        continue;
                    }
                }
            } else {
                let mut pending = Pending::of(records);
                while let Err(failure) = Box::pin(self.writer.store(&mut pending)).await {
                    self.failed(failure, &mut waits).await?;
                }
                self.report_gap();
                self.wake.look();
                guarded(self.reader.ack()).await?;
                self.progress.stored();
            }
            report(self.run, self.plan, SourceState::Reading, None);
            reopening.reset();
            waits.reset();
        }
    }

    async fn measure_lag(&mut self) -> Result<(), Interruption> {
        let lag = guarded(self.reader.lag()).await?;
        match &lag {
            Ok(lag) => {
                self.caught_up.observe(*lag, self.writer.records);
                self.progress.observe(
                    lag.filter(|_| !self.plan.source.delays_records),
                    self.writer.records,
                );
            }
            Err(error) => {
                self.progress.unmeasured(error.to_string());
                tracing::debug!(source = self.plan.name, "the lag is unknown: {error}")
            }
        }
        self.plan.status.set_lag(lag.unwrap_or_default());
        let interval = 5 * self.run.setup.config.poll_interval;
        self.next_upkeep =
            Instant::now() + interval.clamp(Duration::from_millis(500), Duration::from_secs(5));
        Ok(())
    }

    /// Records the reader's gaps. This comes before the acknowledgement, after which no reader could find them again.
    async fn record_gaps(&mut self, waits: &mut Backoff) -> Result<(), Interruption> {
        let source = self.plan.name;
        self.progress
            .gaps
            .extend(guarded(self.reader.take_gaps()).await?);
        while let Some(gap) = self.progress.gaps.first() {
            // A value that the database refuses would stop the source.
            let description = self
                .run
                .setup
                .error_texts
                .of(&gap.description)
                .replace(|c: char| !c.is_ascii(), "?");
            let lost = gap.records.unwrap_or(0).min(1 << 40);
            let recorded = with_session!(self.writer.connection, "recording a gap", |session| {
                session.record_gap(source, lost, &description)
            });
            if let Err(error) = recorded {
                self.failed(error.into(), waits).await?;
                continue;
            }
            tracing::warn!(source, records = gap.records, "{description}");
            meter::source_gap(source);
            self.writer.recent_gap = Some(description);
            self.report_gap();
            self.progress.gaps.remove(0);
        }
        Ok(())
    }

    fn report_gap(&self) {
        let gap = self.writer.recent_gap.as_ref();
        self.run.setup.health_state.note(
            Operation::ReceivingAll(self.plan.name),
            gap.map_or(Ok(()), Err),
        );
    }

    async fn reconvert(&mut self) -> Result<(), Failure> {
        let until = Instant::now() + RECONVERT_FOR;
        while let Some(&id) = self.redriven.front().filter(|_| Instant::now() < until) {
            self.writer.reconvert(id, &self.run.setup).await?;
            self.redriven.pop_front();
        }
        self.progress.paused();
        self.wake.look();
        Ok(())
    }

    /// How many more records fit within both limits, assuming that none was delivered since the last count.
    fn room(&self) -> u64 {
        let Some((backlog, records)) = self.counted else {
            return 0;
        };
        let options = &self.plan.converter.options;
        let waiting = options.max_backlog.saturating_sub(backlog.waiting);
        let stuck = options.max_stuck.saturating_sub(backlog.stuck);
        waiting
            .min(stuck)
            .saturating_sub(self.writer.records.abs_diff(records))
    }

    /// A full backlog is ordinary backpressure. Too many stuck messages need an operator, so they degrade the relay.
    fn report_full(&self) {
        let options = &self.plan.converter.options;
        let (backlog, _) = self.counted.unwrap_or_default();
        let trouble = (backlog.stuck >= options.max_stuck).then(|| {
            format!(
                "{} of its messages are dead, blocked or unrouted; resolve them (see `{} stats`), or raise `max_stuck`",
                backlog.stuck, self.run.setup.command()
            )
        });
        if trouble.is_some() || backlog.waiting >= options.max_backlog {
            report(self.run, self.plan, SourceState::Full, trouble);
        }
    }

    async fn upkeep(&mut self) -> Result<(), Failure> {
        if self.counted.is_some() && Instant::now() < self.next_count {
            return Ok(());
        }
        self.run
            .setup
            .check_tables(&mut self.writer.connection)
            .await?;
        self.writer.store_beginning().await?;
        if self.writer.route_unrouted().await? > 0 {
            self.counted = None;
            self.wake.look();
        }
        self.report_gap();
        let has_no_lag = self
            .caught_up
            .at
            .is_some_and(|at| at.elapsed() < Duration::from_secs(1));
        if has_no_lag && self.writer.holder.is_some() && Instant::now() >= self.next_caught_up {
            with_session!(
                self.writer.connection,
                "recording a source's progress",
                |session| session.record_caught_up(self.plan.name)
            )?;
            self.next_caught_up = Instant::now() + CAUGHT_UP_INTERVAL;
        }
        // An empty backlog stays empty until a record is read.
        if self.counted != Some((Backlog::default(), self.writer.records)) {
            self.count().await?;
        }
        self.purge().await
    }

    async fn count(&mut self) -> Result<(), Failure> {
        let plan = self.plan;
        let began = Instant::now();
        let topics = plan.converter.topics.values();
        let topics = topics.map(|accepted| (accepted.topic, accepted.versions.clone()));
        let topics: Vec<_> = topics.chain([(UNROUTED, 0..=0)]).collect();
        let backlog = with_session!(
            self.writer.connection,
            "counting a source's backlog",
            |session| session.source_backlog(plan.name, &topics)
        )?;
        if backlog.to_reconvert > 0 && self.redriven.is_empty() {
            self.redriven = self.writer.redriven().await?.into();
        }
        plan.status.set_backlog(backlog);
        self.counted = Some((backlog, self.writer.records));
        self.next_count = Instant::now() + (10 * began.elapsed()).min(Duration::from_secs(2));
        Ok(())
    }

    /// Forgets the ids that were already too old when the source last caught up. A newer id may still have a duplicate in the broker.
    async fn purge(&mut self) -> Result<(), Failure> {
        let name = self.plan.name;
        let remember = self.plan.converter.options.remember;
        let Some(caught_up) = self
            .caught_up
            .at
            .filter(|_| Instant::now() >= self.next_purge)
        else {
            return Ok(());
        };
        for _ in 0..PURGE_CHUNKS {
            let forgotten = with_session!(
                self.writer.connection,
                "forgetting received ids",
                |session| {
                    session.forget_received(name, remember + caught_up.elapsed(), PURGE_CHUNK)
                }
            )?;
            if forgotten < PURGE_CHUNK {
                self.next_purge = Instant::now() + PURGE_INTERVAL.min(remember);
                break;
            }
        }
        Ok(())
    }

    async fn failed(&mut self, failure: Failure, waits: &mut Backoff) -> Result<(), Interruption> {
        let Failure::Error(error) = failure else {
            return Err(Interruption::Standby);
        };
        if matches!(error.kind(), Kind::Moved) {
            // The new server may lack the last commits, so the next reader starts from what that server has stored.
            return Err(error.into());
        }
        report(
            self.run,
            self.plan,
            SourceState::Failing,
            Some(error.to_string()),
        );
        self.wait(waits).await
    }

    async fn wait(&mut self, waits: &mut Backoff) -> Result<(), Interruption> {
        self.caught_up.interrupt();
        self.progress.paused();
        sleep(waits.next()).await;
        Ok(guarded(self.reader.keep_alive()).await?)
    }
}

//! Finds the lanes that have due rows, and assigns lanes to rows that were published without one, for example by plain SQL.

use std::time::Duration;

use tokio::time::Instant;

use super::LaneClaims;
use crate::{
    Error,
    relay::{
        Mode,
        connection::with_session,
        ordered::{held_lanes::HeldLanes, holds::topic::Lane, readers::Readers},
        task::polling::Step,
    },
    row::lane::LANES,
    store::{DbTime, LaneProbe},
};

/// How many rows at a time get their lanes.
const SPREAD_BATCH: u32 = 1_000;

/// How long to wait while another relay is assigning lanes. No later row can be claimed until it has finished.
const SPREAD_BY_OTHERS: Duration = Duration::from_millis(50);

impl LaneClaims<'_> {
    /// Updates the topic's list of lanes that have due rows.
    pub(super) async fn probe(
        &mut self,
        held: &mut HeldLanes<'_>,
        topic: usize,
    ) -> Result<Step, Error> {
        let ordered = &self.run.setup.ordered[topic];
        let lanes = self.held_lanes(held, topic);
        let cutoff = self.cutoff;
        let asked_at = Instant::now();
        let probe = with_session!(held.connection, "looking for due messages", |session| {
            session.probe_lanes(ordered.queue, &lanes, cutoff)
        })?;
        let served = &self.run.setup.served[ordered.first];
        let outage = probe.unavailable_until.filter(|until| *until > probe.now);
        served
            .availability
            .follow(outage.map(|until| until.since(probe.now)), asked_at);
        if probe.has_subscribers && held.readers.of(topic) == Readers::One {
            held.check_subscribers(&[topic]).await?;
        }
        let holding = &mut self.topics[topic];
        // A fan-out continues while the topic is paused.
        let fans_out = held.readers.of(topic) == Readers::Several;
        holding.is_paused = !fans_out && (probe.is_paused || probe.has_subscribers);
        holding.due = Vec::new();
        holding.probed_at = Instant::now();
        if holding.is_paused {
            return Ok(Step::Idle(None));
        }

        let is_due = |at: Option<DbTime>| at.is_some_and(|at| at <= probe.now);
        holding.written = [false; LANES];
        for ((number, _), first) in lanes.iter().zip(&probe.lanes) {
            holding.written[*number] = is_due(first.written);
            if is_due(first.written) || is_due(first.unwritten) {
                holding.due.push(*number);
            }
        }
        // No claim would end the backoff of a lane that has nothing left.
        holding.backoffs.retain(|(lane, key)| {
            key.is_some()
                || held.holds.lanes(topic)[*lane] != Lane::Held
                || holding.due.contains(lane)
        });
        // Start with a different lane each time.
        let first = (holding.first + 1) % LANES;
        holding
            .due
            .sort_by_key(|number| (number + LANES - first) % LANES);
        holding.first = first;

        // All lanes linger together, because messages from any of them can join the same batch.
        let linger = if self.run.mode == Mode::Serve && !fans_out {
            served.linger
        } else {
            Duration::ZERO
        };
        let times = || {
            probe
                .lanes
                .iter()
                .flat_map(|first| [first.written, first.unwritten])
                .flatten()
        };
        let begins = times().min().map(|first| first.plus(linger));
        if !is_due(begins) {
            holding.due.clear();
        }
        let later = times().chain(begins).filter(|at| *at > probe.now).min();
        let round = Step::Idle(later.map(|at| at.since(probe.now)));
        Ok(round.and(self.spread(held, topic, &probe).await?))
    }

    /// Assigns lanes to due rows that have none. Any relay that holds a lane does this, because its claims stop at such a row.
    async fn spread(
        &mut self,
        held: &mut HeldLanes<'_>,
        topic: usize,
        probe: &LaneProbe,
    ) -> Result<Step, Error> {
        if probe.unsorted.is_none_or(|at| at > probe.now) {
            return Ok(Step::Idle(probe.unsorted.map(|at| at.since(probe.now))));
        }
        let queue = self.run.setup.ordered[topic].queue;
        let moved = with_session!(held.connection, "moving messages into lanes", |session| {
            session.spread(queue, SPREAD_BATCH)
        })?;
        self.pacing.is_held_back |= moved == 0;
        Ok(match moved {
            0 => Step::Idle(Some(SPREAD_BY_OTHERS)),
            _ => Step::Again,
        })
    }

    /// Returns the lanes that the relay holds, each with the time from which the probe scans it. In-flight rows also look due to the
    /// probe, and only the claim filters them out. So if the handler has a `linger`, the scan starts after the last in-flight row, and
    /// only newer rows count.
    fn held_lanes(&mut self, held: &HeldLanes<'_>, topic: usize) -> Vec<(usize, Option<DbTime>)> {
        const TICK: Duration = Duration::from_micros(1);
        let served = &self.run.setup.served[self.run.setup.ordered[topic].first];
        let holding = &mut self.topics[topic];
        let is_whole = holding.rewind_after(held.holds.poll);
        let from = if served.linger.is_zero() || is_whole {
            holding.watermarks.map(|watermark| watermark.at())
        } else {
            let last = self.ordered.topics[topic].last_due(&self.admission.in_flight);
            last.map(|last| last.map(|at| at.plus(TICK)))
        };
        let held = (0..LANES).filter(|number| held.holds.lanes(topic)[*number] == Lane::Held);
        held.map(|number| (number, from[number])).collect()
    }
}

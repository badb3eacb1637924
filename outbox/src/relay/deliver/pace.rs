//! Decides when the next settle begins. Each settle costs the database a transaction, however few outcomes it records.

use std::{collections::VecDeque, time::Duration};

use tokio::{sync::mpsc, time::Instant};

use super::settle::SETTLE_BATCH;
use crate::{
    relay::{
        Mode,
        state::{
            context::RunContext,
            in_flight::{InFlight, Ticket},
        },
    },
    store::{Settlement, Verdict},
};

/// The minimum time between the starts of two settles. It does not apply if a batch is full or claims are waiting for room.
const SETTLE_INTERVAL: Duration = Duration::from_millis(2);

/// If at least this many more rows are in flight, the settler waits briefly to include their outcomes in the batch.
const WORTH_A_WAIT: usize = SETTLE_BATCH / 4;

/// The minimum time between two settles of a few successes that nothing waits for. If the process crashes, these messages are
/// delivered again, so the time is short.
const GATHERING: Duration = Duration::from_millis(100);

/// From this size on, a larger batch saves little.
const ENOUGH: usize = 100;

/// The start and the size of the previous settle.
#[derive(Debug, Default)]
pub(super) struct Pace(Option<(Instant, usize)>);

impl Pace {
    pub(super) fn begins(&mut self, outcomes: usize) {
        self.0 = Some((Instant::now(), outcomes));
    }

    /// Waits until the outcomes in `queue` are worth a settle. Adds some of those that arrive meanwhile.
    pub(super) async fn rest(
        &self,
        run: &RunContext,
        in_flight: &InFlight,
        queue: &mut VecDeque<Settlement>,
        outcomes: &mut mpsc::UnboundedReceiver<Settlement>,
    ) {
        if queue.len() >= SETTLE_BATCH || !in_flight.capacity().is_half_free() {
            return;
        }
        if in_flight.len() >= queue.len() + WORTH_A_WAIT {
            return tokio::time::sleep(SETTLE_INTERVAL).await;
        }
        let Some((began, size)) = self.0 else {
            return;
        };
        let may_wait = |outcome: &Settlement| may_wait(run, in_flight, outcome);
        if size < ENOUGH && !queue.is_empty() && queue.iter().all(may_wait) {
            // The wait is also a negligible part of the lease.
            let until = began + GATHERING.min(run.setup.config.lease / 100);
            let gathered = async {
                while queue.len() < ENOUGH
                    && queue.back().is_some_and(may_wait)
                    && let Some(outcome) = outcomes.recv().await
                {
                    queue.push_back(outcome);
                }
            };
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(until) => {}
                () = in_flight.awaited() => {}
                () = gathered => {}
            }
        }
        tokio::time::sleep_until(began + SETTLE_INTERVAL).await;
    }
}

/// Whether the outcome can be recorded later without delaying another message.
fn may_wait(run: &RunContext, in_flight: &InFlight, outcome: &Settlement) -> bool {
    matches!(
        outcome.verdict,
        Verdict::Delivered | Verdict::Kept | Verdict::Remembered
    ) && outcome.commit_report.is_none()
        && run.mode == Mode::Serve
        && (outcome.key.is_none() || !in_flight.concerns_others(Ticket::of(outcome)))
}

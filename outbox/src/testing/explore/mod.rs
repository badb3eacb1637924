//! Runs a scenario under the repeats and reorderings that its messages' declarations allow.

mod plan;
mod report;
mod run;

use std::fmt::Debug;

pub use self::report::{Difference, ExploreError, Explored};
use self::{plan::Schedule, run::Trace};
use super::Kit;
use crate::Error;

/// Enough for every schedule of twelve unordered messages.
const MAX_SCHEDULES: usize = 200;

/// Checks that a scenario has the same result if its messages are repeated, or overtake each other.
///
/// `scenario` creates an empty database and a [`Kit`], and publishes or receives messages. It returns the kit, and a value for `observe`.
/// The kit then delivers the messages one at a time, including the subscribers' copies and the messages that handlers publish.
/// `observe` returns whatever has to be the same in the end. Both functions are called once for each run. See the [module](super) for
/// an example.
///
/// # Schedules
///
/// Two plain runs deliver the messages in publish order. Each further run makes one change, the smallest first:
///
/// * A message loses its lease while its handler runs, and is repeated at once or after one of the later messages. In an ordered
///   topic, the key's later messages are then repeated too. With `max_attempts = 1`, a message is never repeated.
/// * A message overtakes an earlier one, unless `ordered` or an order group forbids it, or it was published because of that one.
///
/// A failed message is retried without a backoff, after the others. A run also differs if a topic or a subscriber ends with more or fewer
/// dead letters. At most 200 schedules are tried; [`explore_up_to`] takes another limit.
///
/// # Limits
///
/// * Handlers never run concurrently, and a batch has one message. A fault that needs two changes at once is not found.
/// * No handler crashes halfway. In particular, an external effect between [`Delivery::begin`](crate::Delivery::begin) and the commit
///   is not repeated here, although a crash would repeat it. An effect before `begin` is repeated.
/// * Messages that are delayed, paused or [read elsewhere](Kit::allow_unrouted) stay in the table. To compare them, observe
///   [`undelivered`](super::undelivered()). No recurring messages are published, and rate limits do not apply.
/// * A forward is repeated like any other delivery, so remove the duplicates from a [`Recording`](super::Recording) that you observe.
///
/// # Errors
///
/// See [`ExploreError`].
///
/// # Panics
///
/// If a handler [panics](Kit::allow_panics) in any run.
pub async fn explore<S: Send + Sync + 'static, T, O: PartialEq + Debug>(
    scenario: impl AsyncFnMut() -> (Kit<S>, T),
    observe: impl AsyncFnMut(T) -> O,
) -> Result<Explored, ExploreError> {
    explore_up_to(MAX_SCHEDULES, scenario, observe).await
}

/// Like [`explore`], but tries at most this many schedules, apart from up to three plain runs.
///
/// # Errors
///
/// See [`ExploreError`].
pub async fn explore_up_to<S: Send + Sync + 'static, T, O: PartialEq + Debug>(
    max_schedules: usize,
    mut scenario: impl AsyncFnMut() -> (Kit<S>, T),
    mut observe: impl AsyncFnMut(T) -> O,
) -> Result<Explored, ExploreError> {
    let mut run = async |schedule: Option<&Schedule>| {
        let (kit, observed) = Box::pin(scenario()).await;
        let trace = run::run(kit.relay.clone().without_state_type(), schedule).await?;
        kit.check_panics(trace.panics);
        if trace.undelivered > 0 {
            kit.check_unrouted().await?;
        }
        let observation = Box::pin(observe(observed)).await;
        Ok::<_, Error>(Observed { trace, observation })
    };
    let plain = run(None).await?;
    if plain.trace.steps.is_empty() {
        return Err(Error::config(
            "the scenario left no message that the relay can deliver; commit its transactions, and do not drain the kit at the end",
        )
        .into());
    }
    plain.check_stable(&run(None).await?)?;
    let schedules = plan::schedules(&plain.trace);
    for schedule in schedules.iter().take(max_schedules) {
        let changed = run(Some(schedule)).await?;
        if !changed.equals(&plain) {
            // Two plain runs can agree by chance, for example within one second of a clock.
            plain.check_stable(&run(None).await?)?;
            let difference =
                Difference::new(schedule, &changed.trace, plain.text(), changed.text());
            return Err(ExploreError::Differs(Box::new(difference)));
        }
    }
    Ok(Explored {
        tried: schedules.len().min(max_schedules),
        untried: schedules.len().saturating_sub(max_schedules),
        dead_letters: plain.trace.dead_letters.len(),
        undelivered: plain.trace.undelivered,
    })
}

/// A finished run.
struct Observed<O> {
    trace: Trace,
    observation: O,
}

impl<O: PartialEq + Debug> Observed<O> {
    fn equals(&self, other: &Self) -> bool {
        self.observation == other.observation && self.trace.dead_letters == other.trace.dead_letters
    }

    fn check_stable(&self, again: &Self) -> Result<(), ExploreError> {
        if self.equals(again) {
            Ok(())
        } else {
            Err(ExploreError::Unstable {
                first: self.text(),
                second: again.text(),
            })
        }
    }

    fn text(&self) -> String {
        match &*self.trace.dead_letters {
            [] => format!("{:?}", self.observation),
            queues => format!("{:?}, and dead letters in {queues:?}", self.observation),
        }
    }
}

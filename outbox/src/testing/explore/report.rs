//! The results of an exploration, and the advice for each kind of difference.

use std::fmt;

use super::{
    plan::Schedule,
    run::{End, Step, Trace},
};
use crate::Error;

/// The result of an [exploration](super::explore) that found no difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "check `is_complete`, because the search may have stopped at its limit"]
pub struct Explored {
    /// The number of schedules that were tried, without the plain runs.
    pub tried: usize,
    /// The number of schedules beyond the limit.
    pub untried: usize,
    /// The number of dead letters that every run left.
    pub dead_letters: usize,
    /// The number of messages that a plain run left waiting, because they are delayed, paused, blocked or not served.
    pub undelivered: usize,
}

impl Explored {
    /// Whether every schedule was tried.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.untried == 0
    }
}

/// Why an [exploration](super::explore) failed. `Debug` prints the same report as `Display`, so `unwrap` shows it.
#[non_exhaustive]
pub enum ExploreError {
    /// A schedule changed the result.
    Differs(Box<Difference>),
    /// Two plain runs had different results, so no schedule can be judged.
    Unstable {
        /// The result of the first run.
        first: String,
        /// The result of the other one.
        second: String,
    },
    /// The database failed, the relay serves many outboxes, the scenario had no message to deliver, a message could not be claimed, or
    /// a run did not end within 300 deliveries.
    Failed(Error),
}

/// The shortest schedule that changes a scenario's result.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Difference {
    /// The repeat or the swap, in words.
    pub change: String,
    /// The deliveries of the run, one line each. Equal failures in a row are listed once.
    pub schedule: Vec<String>,
    /// The result of a plain run.
    pub expected: String,
    /// The result of this schedule.
    pub observed: String,
    /// How to make the handlers safe.
    pub fix: &'static str,
}

impl Difference {
    pub(super) fn new(
        schedule: &Schedule,
        trace: &Trace,
        expected: String,
        observed: String,
    ) -> Self {
        // Numbers and keys can differ from those of the plain run.
        let [first, until] = [&schedule.first, &schedule.until].map(|plain| {
            trace
                .steps
                .iter()
                .find(|step| step.label == plain.label)
                .unwrap_or(plain)
        });
        let change = if !schedule.repeats {
            format!("{until} overtakes {first}")
        } else if first.label == until.label {
            format!("{first} is delivered twice")
        } else {
            format!("{first} is delivered again after {until}")
        };
        let mut lines: Vec<_> = trace.steps.iter().map(line).collect();
        lines.dedup();
        let fix = if schedule.repeats {
            REPEAT_FIX
        } else {
            swap_fix(first, until)
        };
        Self {
            change,
            schedule: lines,
            expected,
            observed,
            fix,
        }
    }
}

const REPEAT_FIX: &str = "write and publish in the transaction of `Delivery::begin`; for another database use an inbox, and give \
                          an external service the message's id as its idempotency key";

fn swap_fix(first: &Step, second: &Step) -> &'static str {
    if first.queue.name().unwrap_or_default() != second.queue.name().unwrap_or_default() {
        "subscribers never wait for each other; do both steps in one subscriber, or have the first publish a message for the second"
    } else if first.key.is_none() || first.key != second.key {
        "give both messages the same key and one order group, or make the handlers independent of the order; if the order does not \
         matter, sort what you observe"
    } else if first.is_received || second.is_received {
        "declare the messages `ordered`, with one order group if their topics differ, both here and in the service that publishes them"
    } else if first.queue.topic == second.queue.topic {
        "declare the message `ordered`"
    } else {
        "put both topics into one order group, with `ordered(group = \"...\")`"
    }
}

fn line(step: &Step) -> String {
    let end = match &step.end {
        End::Delivered => "delivered".to_owned(),
        End::LeaseLost { .. } => "ran, but lost its lease".to_owned(),
        End::Failed(error) => format!("failed with {error:?}"),
        End::Dead(error) => format!("dead-lettered with {error:?}"),
    };
    format!("{step} to `{}`: {end}", step.handler)
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{} `{}`", self.number, self.queue.reported())?;
        self.key
            .iter()
            .try_for_each(|key| write!(f, " (key {key:?})"))
    }
}

impl fmt::Display for ExploreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Differs(difference) => {
                let Difference {
                    change,
                    schedule,
                    expected,
                    observed,
                    fix,
                } = &**difference;
                let schedule = schedule.join("\n    ");
                write!(
                    f,
                    "the result changes if {change}\n  schedule:\n    {schedule}\n  expected: {expected}\n  observed: {observed}\n  \
                     fix: {fix}"
                )
            }
            Self::Unstable { first, second } => write!(
                f,
                "the observation is unstable: two plain runs differ\n  first:  {first}\n  second: {second}\n  fix: start each run \
                 with an empty database and new state, and observe no times or generated ids"
            ),
            Self::Failed(error) => error.fmt(f),
        }
    }
}

impl fmt::Debug for ExploreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for ExploreError {}

impl From<Error> for ExploreError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

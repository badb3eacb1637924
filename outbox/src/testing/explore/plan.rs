//! Derives the schedules to try from a plain run.

use std::{collections::HashSet, sync::Arc};

use super::run::{Label, Step, Trace};

/// One change to the plain run. It only holds messages back: [`run`](super::run) decides which deliveries are possible.
pub(super) struct Schedule {
    /// The last attempt in the plain run of the message that is repeated or overtaken.
    pub(super) first: Step,
    /// Whether that attempt loses its lease. The message is then held back only afterwards.
    pub(super) repeats: bool,
    /// The attempt for which `first` waits. For an immediate repeat, it is `first` itself.
    pub(super) until: Step,
    /// Further messages that wait for that attempt.
    pub(super) also_held: Vec<Label>,
    /// The last attempt of each message in the plain run.
    pub(super) plain: Arc<[Step]>,
}

/// Lists the schedules by the distance between their two messages. The first schedule that fails is therefore the shortest.
pub(super) fn schedules(plain: &Trace) -> Vec<Schedule> {
    let mut steps: Vec<&Step> = Vec::new();
    for step in &plain.steps {
        steps.retain(|earlier| earlier.label != step.label);
        steps.push(step);
    }
    let predecessors = predecessors(&steps);
    let plain = Arc::from_iter(steps.iter().copied().cloned());
    let mut schedules = Vec::new();
    for distance in 0..steps.len() {
        for (early, late) in (0..).zip(distance..steps.len()) {
            let first = steps[early];
            let until = steps[late];
            let mut add = |repeats, also_held| {
                schedules.push(Schedule {
                    first: first.clone(),
                    repeats,
                    until: until.clone(),
                    also_held,
                    plain: Arc::clone(&plain),
                });
            };
            if distance > 0 && !predecessors[late].contains(&early) {
                // The earlier message comes late, or the later one comes early.
                add(false, Vec::new());
                let between = (early + 1..late).filter(|n| {
                    !predecessors[late].contains(n) && !predecessors[*n].contains(&early)
                });
                let between: Vec<_> = between.map(|n| steps[n].label.clone()).collect();
                if !between.is_empty() {
                    add(false, between);
                }
            }
            // The other topics of an order group wait until a message is settled.
            let needs_settle = |n: usize| {
                n > early && steps[n].shares_order_with(first) && steps[n].queue != first.queue
            };
            if first.can_repeat
                && !predecessors[late]
                    .iter()
                    .copied()
                    .chain([late])
                    .any(needs_settle)
            {
                add(true, Vec::new());
            }
        }
    }
    schedules
}

/// For each message, the indexes of all those that have to be delivered before it.
fn predecessors(steps: &[&Step]) -> Vec<HashSet<usize>> {
    let mut all: Vec<HashSet<usize>> = Vec::new();
    for step in steps {
        let mut own = HashSet::new();
        for (n, indirect) in all.iter().enumerate().rev() {
            let precedes = step.shares_order_with(steps[n])
                || step.label.cause.as_deref() == Some(&steps[n].label);
            if precedes && own.insert(n) {
                own.extend(indirect);
            }
        }
        all.push(own);
    }
    all
}

//! The results and the budget that the comparisons of one check share.
//!
//! Many parts of a check compare schemas, through methods that the schema test also calls. So the state belongs to the thread.

use std::{cell::RefCell, collections::HashMap};

use serde_json::Value;

use super::{MOST_STEPS, Mismatch, Sides};

/// The work that all comparisons together may spend beyond their allowances.
const RESERVE: usize = 2 * MOST_STEPS;
/// Each comparison is allowed this much work, and more for each byte. A few hard pairs thus cannot make the ordinary ones unknown.
const ALLOWANCE: usize = 20_000;
const STEPS_PER_BYTE: usize = 10;

thread_local! {
    static CHECK: RefCell<Option<Check>> = const { RefCell::new(None) };
}

struct Check {
    results: HashMap<(String, Sides), Vec<Mismatch>>,
    reserve: usize,
}

/// While this guard lives, the thread's comparisons share their results and one budget.
pub(crate) struct CheckBudget(());

impl CheckBudget {
    pub(crate) fn begin() -> Self {
        CHECK.set(Some(Check {
            results: HashMap::new(),
            reserve: RESERVE,
        }));
        Self(())
    }
}

impl Drop for CheckBudget {
    fn drop(&mut self) {
        CHECK.set(None);
    }
}

/// Returns the known result of a pair, or calls `compare`, which takes the most steps and also returns those that it has spent.
pub(super) fn once(
    reader: &Value,
    writer: &Value,
    sides: Sides,
    compare: impl FnOnce(usize) -> (Vec<Mismatch>, usize),
) -> Vec<Mismatch> {
    let Some(mut check) = CHECK.take() else {
        return compare(MOST_STEPS).0;
    };
    let pair = format!("{reader} {writer}");
    let allowance = ALLOWANCE + STEPS_PER_BYTE * pair.len();
    let found = check.results.entry((pair, sides)).or_insert_with(|| {
        let most = MOST_STEPS.min(allowance + check.reserve);
        let (found, spent) = compare(most);
        check.reserve -= spent.min(most).saturating_sub(allowance);
        found
    });
    let found = found.clone();
    CHECK.set(Some(check));
    found
}

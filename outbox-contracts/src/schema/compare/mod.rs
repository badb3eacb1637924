//! Decides whether a reader accepts every payload that a writer may publish.
//!
//! The comparison tries to prove each rule of the reader from the rules of the writer. Where that fails, it builds a value that
//! violates the rule, and validates the value against both schemas. So "safe" rests on a proof, "breaks" rests on a payload, and
//! everything else is unknown.
//!
//! Both schemas are first split into *branches* of one type, and patterns become automata. The comparisons of one check share their results
//! and a budget.

mod arrays;
mod automaton;
mod branch;
mod budget;
mod conditions;
mod examples;
mod members;
mod numbers;
mod objects;
mod same;
mod search;
mod strings;
mod unions;
mod validate;

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, HashMap},
    rc::Rc,
};

use serde_json::Value;

pub(crate) use self::budget::CheckBudget;
use self::{
    automaton::Automaton,
    branch::{Branch, Identity},
};
use super::{Code, Schema, rules};
use crate::document::{self, Node};

/// The most work for one comparison. Two recursive types can form far more pairs than either has parts.
const MOST_STEPS: usize = 5_000_000;
/// The most characters, items or entries in a generated value.
const LARGEST: u64 = 100_000;
/// The most problems of one value that get a payload. Each payload can be as large as the schema.
const MOST_PAYLOADS: usize = 50;

/// A rule of the reader that the writer is not known to satisfy.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mismatch {
    /// The path of the field, such as `lines[].quantity`.
    pub path: String,
    /// The reason.
    pub why: String,
    /// False if the comparison can't decide whether the writer violates the rule.
    pub is_certain: bool,
    /// A payload that the writer's schema allows and the reader's schema rejects.
    pub payload: Option<Value>,
}

impl Schema {
    /// Finds every case in which `writer` may publish a payload that this schema can't read.
    #[must_use]
    pub fn compare(&self, writer: &Self) -> Vec<Mismatch> {
        let has = |schema: &Self, kind| schema.terms().custom.iter().any(|code| code.kind == kind);
        let sides = Sides {
            lacks_units: has(writer, Code::Unprobed),
            is_read_by_serde: self.reads != self.writes,
        };
        let reads = rules::accepted(&self.reads);
        let marked = (writer.inventory().empty_structs == Some(true))
            .then(|| rules::mark_empty_structs(&writer.writes));
        let writes = marked.as_ref().unwrap_or(&writer.writes);
        let mut found = compare(&reads, &rules::enforced(writes), sides);
        // Probing does not run a `validate` function, which may enforce the remaining rules.
        if has(self, Code::Validate) && reads != self.reads {
            for more in compare(&self.reads, writes, sides) {
                if !found
                    .iter()
                    .any(|known| known.path == more.path && known.why == more.why)
                {
                    found.push(Mismatch {
                        is_certain: false,
                        payload: None,
                        ..more
                    });
                }
            }
        }
        found
    }
}

/// Generates a small value that satisfies `schema`, whose references point into `root`.
pub(super) fn example(schema: &Value, root: &Value) -> Option<Value> {
    Comparison::default()
        .example_of(&[Node { schema, root }])
        .ok()
}

/// Whether `schema`, whose references point into `root`, is known to refuse a value.
pub(super) fn refuses(schema: &Value, root: &Value, value: &Value) -> bool {
    let valid =
        Comparison::default().validate(&[Node { schema, root }], value, validate::Role::Standard);
    valid == validate::Valid::No
}

fn compare(reader: &Value, writer: &Value, sides: Sides) -> Vec<Mismatch> {
    if reader == writer {
        return Vec::new();
    }
    let undecided = |why| {
        vec![Mismatch {
            path: String::new(),
            why,
            is_certain: false,
            payload: None,
        }]
    };
    let (reader, writer) = match (document::canonical(reader), document::canonical(writer)) {
        (Ok(reader), Ok(writer)) => (reader, writer),
        (Err(error), _) | (_, Err(error)) => {
            return undecided(format!("a schema is not valid: {error}"));
        }
    };
    budget::once(&reader, &writer, sides, |most| {
        let withheld = MOST_STEPS - most;
        let comparison = Comparison {
            sides,
            steps: Cell::new(withheld),
            ..Comparison::default()
        };
        let problems = comparison.schemas(&[Node::root(&reader)], &[Node::root(&writer)], "");
        let found = match (comparison.spend(0), withheld) {
            (true, _) => problems
                .into_iter()
                .map(|problem| problem.into_mismatch(comparison.has_cut_search.get()))
                .collect(),
            (false, 0) => undecided(
                "the schemas are too complex to compare within the limit of work".to_owned(),
            ),
            (false, _) => undecided(
                "the check reached its limit of work before it had compared these schemas"
                    .to_owned(),
            ),
        };
        (found, comparison.steps.get() - withheld)
    })
}

/// Facts about the writer and the reader that their JSON Schemas do not show.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Sides {
    /// Whether probing failed to find units of the writer's lengths. The reader's units are then assumed, and the check reports the
    /// unprobed type instead.
    lacks_units: bool,
    /// Whether the reader is known to be a Rust type, which takes the first alternative of a `oneOf` that fits.
    is_read_by_serde: bool,
}

/// The caches and the budget of one comparison.
#[derive(Default)]
struct Comparison<'s> {
    sides: Sides,
    branches: RefCell<HashMap<Vec<*const Value>, Rc<[Branch<'s>]>>>,
    automata: RefCell<HashMap<String, Option<Rc<Automaton>>>>,
    assumed: RefCell<Assumed>,
    /// The branches for which a value is being built. They end the recursion of a type that contains itself.
    building: RefCell<Vec<Vec<Identity>>>,
    depth: Cell<usize>,
    steps: Cell<usize>,
    /// The results of the searches for texts, which fields with equal rules share.
    searches: RefCell<BTreeMap<search::Query, Option<Example<String>>>>,
    /// Whether a search ended at its own limit.
    has_cut_search: Cell<bool>,
}

/// The pairs that are taken to be compatible: those that are being compared, which ends a recursion, and those that are proved.
#[derive(Default)]
struct Assumed {
    /// The number of pairs that were added before each.
    pairs: HashMap<[Vec<Identity>; 2], usize>,
}

impl Assumed {
    /// Returns the pair's number, or `None` if it is already assumed.
    fn add(&mut self, pair: [Vec<Identity>; 2]) -> Option<usize> {
        let number = self.pairs.len();
        (*self.pairs.entry(pair).or_insert(number) == number).then_some(number)
    }

    /// Forgets a pair that is not compatible, and the later ones, whose proofs may rest on it.
    fn refute(&mut self, number: usize) {
        self.pairs.retain(|_, own| *own < number);
    }
}

impl Comparison<'_> {
    /// Returns false once the budget is used up. All results are then discarded, so the caller may return anything.
    fn spend(&self, steps: usize) -> bool {
        self.steps.set(self.steps.get().saturating_add(steps));
        self.steps.get() < MOST_STEPS
    }

    /// Runs one level of a recursion, unless that exceeds the budget or endangers the stack.
    fn descend<T>(&self, steps: usize, run: impl FnOnce() -> T) -> Option<T> {
        let depth = self.depth.get();
        self.depth.set(depth + 1);
        let is_too_deep = depth > super::paths::DEEPEST;
        let result = self
            .spend(if is_too_deep { MOST_STEPS } else { steps })
            .then(run);
        self.depth.set(depth);
        result
    }
}

/// A generated value, or the reason why there is none.
type Example<T = Value> = Result<T, Missing>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Missing {
    /// The value exists, but it is too large, or contains a string whose pattern is not supported.
    Unbuildable,
    /// The value may not exist.
    NotFound,
}

struct Problem {
    path: String,
    why: String,
    /// A value that shows the problem. Each enclosing array or object wraps it, until it is a whole payload.
    example: Example,
}

impl Problem {
    fn new(path: &str, why: impl Into<String>, example: Example) -> Self {
        Self {
            path: path.to_owned(),
            why: why.into(),
            example,
        }
    }

    fn rejected(path: &str, what: impl std::fmt::Display, example: Example) -> Self {
        Self::new(
            path,
            format!("the writer may produce {what}, which the reader rejects"),
            example,
        )
    }

    fn wrapped(self, wrap: impl FnOnce(Value) -> Example) -> Self {
        Self {
            example: self.example.and_then(wrap),
            ..self
        }
    }

    fn is_certain(&self) -> bool {
        self.example != Err(Missing::NotFound)
    }

    fn into_mismatch(self, has_cut_search: bool) -> Mismatch {
        let is_certain = self.is_certain();
        let doubt = match (is_certain, has_cut_search) {
            (true, _) => "",
            (false, false) => " (neither proved nor ruled out)",
            (false, true) => " (neither proved nor ruled out; a search reached its limit of work)",
        };
        Mismatch {
            path: self.path,
            why: self.why + doubt,
            is_certain,
            payload: self.example.ok(),
        }
    }
}

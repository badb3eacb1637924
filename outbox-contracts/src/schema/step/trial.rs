//! Runs the real steps on the payloads of an earlier version: each variant, each optional field, and the limits of converted values.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{Action, Steps, described::Described};
use crate::schema::{
    Code, Fields, Schema,
    paths::{below, escaped, is_within, overlaps, split},
    serde_model::{Payload, Shapes, payloads},
    values::sample::FILLERS,
};

/// Further problems are likely to have the same cause.
pub(super) const MOST: usize = 10;

impl Steps<'_> {
    pub(super) fn try_payloads(
        &self,
        older: &Schema,
        sample: Option<&Value>,
        is_latest: bool,
    ) -> Vec<String> {
        let shapes = Shapes::of(&older.writes);
        let filled = Vec::from_iter((0..FILLERS.len()).map(|filler| payloads(&shapes, filler)));
        let was_read = Fields::of(&older.reads);
        let mut code = older.sites();
        code.retain(|site| site.kind == Code::Deserialize && !site.is_known());
        let real = scalars(sample);
        let mut described = Described::new(self, older);
        let made = [self.paths(Action::Convert), self.paths(Action::Fill)].concat();
        let mut problems = BTreeMap::new();
        let mut is_read = BTreeMap::new();
        for (at, payload) in filled[0].iter().enumerate() {
            let focus = payload.focus();
            let fate = self.fate(0, &focus);
            // The old type's own code may have refused a value at a limit.
            if payload.is_extreme
                && (!fate.is_converted || code.iter().any(|site| overlaps(&site.field, &focus)))
            {
                continue;
            }
            let mut failures = Vec::new();
            let mut attempts = forms(&filled, at, &real);
            let read = attempts.find_map(|given| match (self.read)(&given) {
                Ok(read) => Some((given, read)),
                Err(failure) => {
                    failures.push((given, failure));
                    None
                }
            });
            let Some((given, (converted, written))) = read else {
                let is_intended = failures.iter().any(|(_, failure)| failure.is_intended);
                let (given, failure) = failures.swap_remove(0);
                let advice = match (payload.is_extreme, is_intended) {
                    (true, true) => continue,
                    (true, false) => {
                        "take the earlier type, and return an error for a value that has no new form"
                    }
                    (false, true) => {
                        "if no real payload has such a value, put a real one into the sample"
                    }
                    (false, false) => "correct the step",
                };
                problems
                    .entry(failure.why.clone())
                    .or_insert(format!("{given} is not read: {}; {advice}", failure.why));
                continue;
            };
            if is_latest && !payload.is_extreme {
                for (path, text) in described.problems(payload, &given) {
                    problems.entry(path).or_insert(text);
                }
            }
            let Some(written) = written.filter(|_| !payload.is_extreme && !self.is_view) else {
                continue;
            };
            let is_named = fate.is_dropped || self.edits[0].contains(&(&focus, Action::Convert));
            let rewrite = |payload: &Value| (self.read)(payload).ok()?.1;
            if is_latest
                && !is_named
                && was_read.includes(&focus)
                && is_ignored(&given, &payload.focus_pointer(), &written, &rewrite)
                && !problems.keys().any(|known| is_within(&focus, known))
            {
                let text = format!(
                    "`{focus}`: the new version does not read this value; add `drop(\"{focus}\")`, or rename or convert it"
                );
                problems.insert(focus, text);
            }
            for (path, pointer, _) in parts(&converted) {
                if is_latest
                    && made.iter().any(|whole| is_within(&path, whole))
                    && is_read.get(&path) != Some(&true)
                {
                    is_read.insert(
                        path,
                        !is_ignored(&converted, &pointer, &written, &|payload| {
                            self.subject.rewrite(payload)
                        }),
                    );
                }
            }
        }
        let unread = BTreeSet::from_iter(
            is_read
                .iter()
                .filter(|(_, is_read)| !**is_read)
                .map(|(path, _)| path.as_str()),
        );
        let unread = unread.iter().filter(|path| !unread.contains(split(path).0));
        let unread = unread.map(|path| {
            format!("`{path}`: a function writes this value, but the new version does not read it")
        });
        problems.into_values().chain(unread).take(MOST).collect()
    }
}

/// The forms of each payload of a schema, and last the sample.
pub(super) fn attempts(
    root: &Value,
    sample: Option<&Value>,
    has_extremes: bool,
) -> Vec<Vec<Value>> {
    let shapes = Shapes::of(root);
    let filled = Vec::from_iter((0..FILLERS.len()).map(|filler| payloads(&shapes, filler)));
    let real = scalars(sample);
    let wanted = (0..filled[0].len()).filter(|at| has_extremes || !filled[0][*at].is_extreme);
    let generated = wanted.map(|at| forms(&filled, at, &real).collect());
    generated
        .chain(sample.map(|sample| vec![sample.clone()]))
        .collect()
}

/// One payload with each filler, and then with the values of the sample.
fn forms(
    filled: &[Vec<Payload<'_>>],
    at: usize,
    real: &BTreeMap<String, &Value>,
) -> impl Iterator<Item = Value> {
    let invented = filled
        .iter()
        .filter_map(move |all| Some(all.get(at)?.to_value()));
    let usual = filled[0].get(at).filter(|payload| !payload.is_extreme);
    invented.chain(usual.map(|payload| payload.with_scalars(&|name| real.get(name).copied())))
}

/// The values of a sample, by the names of their fields.
fn scalars(sample: Option<&Value>) -> BTreeMap<String, &Value> {
    let parts = sample.into_iter().flat_map(parts);
    parts
        .map(|(path, _, value)| (split(&path).1.to_owned(), value))
        .collect()
}

/// Whether a value has no effect on the message. Code that reads it fails on nonsense, or gives another result.
fn is_ignored(
    payload: &Value,
    pointer: &str,
    written: &Value,
    rewrite: &dyn Fn(&Value) -> Option<Value>,
) -> bool {
    let mut spoiled = payload.clone();
    let Some(value) = spoiled
        .pointer_mut(pointer)
        .filter(|value| !value.is_null() && !pointer.is_empty())
    else {
        return false;
    };
    *value = json!([[{ "~": [] }]]);
    rewrite(&spoiled)
        .is_some_and(|other| agrees(written, &rewrite(payload).unwrap_or_default(), &other))
}

/// Whether `other` equals `first` wherever `again` does. A field's default may be random.
pub(super) fn agrees(first: &Value, again: &Value, other: &Value) -> bool {
    match first {
        _ if first == again => first == other,
        Value::Object(fields) => fields
            .iter()
            .all(|(name, field)| agrees(field, &again[name], &other[name])),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .all(|(at, item)| agrees(item, &again[at], &other[at])),
        _ => true,
    }
}

/// The values within a payload, with their paths and pointers.
fn parts(payload: &Value) -> Vec<(String, String, &Value)> {
    let mut all = vec![(String::new(), String::new(), payload)];
    let mut at = 0;
    while let Some((path, pointer, value)) = all.get(at).cloned() {
        let fields = value.as_object().into_iter().flatten();
        all.extend(fields.map(|(name, field)| {
            (
                below(&path, name),
                format!("{pointer}/{}", escaped(name)),
                field,
            )
        }));
        all.extend(
            value
                .get(0)
                .map(|item| (format!("{path}[]"), format!("{pointer}/0"), item)),
        );
        at += 1;
    }
    all
}

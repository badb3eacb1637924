//! Proves that reversible steps turn the current payloads into ones that the earlier version wrote, and that these keep their meaning.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{
    Action, Failure, Steps,
    trial::{MOST, agrees, attempts},
};
use crate::schema::{
    Fields, Incompatibility, Schema,
    compare::refuses,
    paths::{canonical, encloses},
};

/// Runs the steps backward on a payload of the current version.
type Back<'b> = &'b dyn Fn(&Value) -> Result<Value, Failure>;

impl Steps<'_> {
    /// Lists the reasons why `back` does not give the payloads of `older`. `samples` has the real payload of each version.
    #[must_use]
    pub fn problems_going_back(
        &self,
        [older, newer]: [&Schema; 2],
        samples: [Option<&Value>; 2],
        back: Back<'_>,
    ) -> Vec<String> {
        let mut found = self.unconverted(older, newer);
        if found.is_empty() {
            found = self.misfits([older, newer], samples[1], back);
        }
        if found.is_empty() {
            found = self.altered(older, samples[0], back);
        }
        found.into_values().take(MOST).collect()
    }

    /// Compares the schemas outside the converted values. A consumer may rely on every field that the earlier version always wrote.
    fn unconverted(&self, older: &Schema, newer: &Schema) -> BTreeMap<String, String> {
        let mut consumer = self.edited(older).derived();
        consumer.reads.clone_from(&consumer.writes);
        let known = Fields::of(&consumer.writes);
        let converted = self.paths(Action::Convert);
        let mut found = consumer.rejects(newer);
        found.extend(consumer.conflicts(newer));
        found.retain(|one| {
            known.includes(&one.path) && converted.iter().all(|whole| !encloses(whole, &one.path))
        });
        let note = newer.root_note();
        let omitted = note.defaults.keys().chain(note.omitted.keys());
        found.extend(omitted.filter(|path| converted.contains(path)).map(|path| {
            let why = "the type omits its default, which `back` would not see; remove `skip_serializing_if`";
            Incompatibility::new(path, why.to_owned())
        }));
        let describe = |Incompatibility { path, why }| {
            let text = format!("`{path}`: {why}");
            (text.clone(), text)
        };
        found.into_iter().map(describe).collect()
    }

    /// Each current payload must become one that the earlier schema allows, unless a function refuses it.
    fn misfits(
        &self,
        [older, newer]: [&Schema; 2],
        sample: Option<&Value>,
        back: Back<'_>,
    ) -> BTreeMap<String, String> {
        let root = canonical(&older.writes);
        let mut problems = BTreeMap::new();
        for payload in attempts(&newer.writes, sample, true) {
            let valid = payload.iter().filter(|given| self.subject.is_valid(given));
            for written in valid.filter_map(|given| self.subject.rewrite(given)) {
                let (cause, text) = match back(&written) {
                    Ok(sent) if refuses(&root, &root, &sent) => (
                        String::new(),
                        format!(
                            "{written} would be sent as {sent}, which the earlier version never wrote; correct or add a `back` function"
                        ),
                    ),
                    Ok(_) => break,
                    Err(failure) if failure.is_intended => continue,
                    Err(Failure { why, .. }) => (
                        why.clone(),
                        format!(
                            "{written} does not go back: {why}; take the current type, and return an error for a value that has no earlier form"
                        ),
                    ),
                };
                problems.entry(cause).or_insert(text);
            }
        }
        problems
    }

    /// Going up, back and up again must give the same message as going up.
    fn altered(
        &self,
        older: &Schema,
        sample: Option<&Value>,
        back: Back<'_>,
    ) -> BTreeMap<String, String> {
        let up = |payload: &Value| (self.read)(payload).ok()?.1;
        let mut problems = BTreeMap::new();
        for payload in attempts(&older.writes, sample, false) {
            let Some((given, message)) = payload.iter().find_map(|given| Some((given, up(given)?)))
            else {
                continue;
            };
            let (cause, outcome) = match back(&message) {
                Ok(sent)
                    if up(&sent).is_some_and(|again| {
                        agrees(&message, &up(given).unwrap_or_default(), &again)
                    }) =>
                {
                    continue;
                }
                Ok(sent) => (
                    String::new(),
                    format!("goes back as {sent}, which is another message"),
                ),
                Err(Failure { why, .. }) => (why.clone(), format!("does not go back: {why}")),
            };
            problems.entry(cause).or_insert(format!(
                "{given} becomes {message}, but that {outcome}; make `back` undo its edit"
            ));
        }
        problems
    }
}

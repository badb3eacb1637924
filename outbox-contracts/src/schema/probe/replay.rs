//! Gives the real type the payloads that a schema describes: its own, and those of its committed file.
//!
//! The values are invented, so the type's own code may reject or rewrite them. A result therefore counts only if no such code can have
//! caused it, or if the type treats the same value differently in its own payloads.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::schema::{
    Change, Incompatibility, Schema, Subject, changes,
    paths::{below, depth, encloses, has_path},
    serde_model::{self, Leaf, Payload, Shapes},
    values::sample::FILLERS,
};

/// What the type makes of one payload.
struct Trial {
    /// The path of the value for whose sake the payload was built.
    focus: String,
    /// The payload, with other values if the type has rejected the first ones.
    given: Value,
    /// serde's error for the first values.
    error: Option<String>,
    /// The type's own form of the payload, if it has decoded it.
    written: Option<Value>,
    leaves: Vec<Leaf>,
}

impl Trial {
    /// The scalars of a decoded payload, and whether each has stayed the same.
    fn arrivals(&self) -> impl Iterator<Item = (&Leaf, &Value, bool)> {
        self.leaves.iter().filter_map(|leaf| {
            let given = self.given.pointer(&leaf.pointer)?;
            let written = self.written.as_ref()?.pointer(&leaf.pointer);
            let is_same = |written: &Value| {
                written == given || given.is_number() && written.as_f64() == given.as_f64()
            };
            Some((leaf, given, written.is_some_and(is_same)))
        })
    }

    /// serde's complaint about a missing or duplicate field, and the field's name. Invented values cause neither.
    fn complaint(&self) -> Option<(&str, &str)> {
        let error = self.error.as_deref()?;
        let (kind, rest) = error.split_once(" field `")?;
        let (name, _) = rest.split_once('`')?;
        ["missing", "duplicate"]
            .contains(&kind)
            .then_some((kind, name))
    }
}

impl Schema {
    /// Lets the type of this schema read the payloads of an older one, and marks the changes whose payloads it fails on or loses values of.
    pub fn replay(&self, older: &Self, subject: &dyn Subject, changes: &mut Vec<Change>) {
        let read = Shapes::of(&self.reads);
        let own = trials(&Shapes::of(&self.writes), &read, subject);
        let mut is_kept = BTreeMap::new();
        for (leaf, given, is_same) in own.iter().flat_map(Trial::arrivals) {
            *is_kept
                .entry((&leaf.path, given.to_string()))
                .or_insert(true) &= is_same;
        }
        let own_complaints = BTreeSet::from_iter(own.iter().filter_map(Trial::complaint));
        // Changed code may reject an invented value, which serde hides within a flattened `Option` or beside a catch-all.
        let edited = Vec::from_iter(
            older
                .code_changes(self)
                .into_iter()
                .map(|change| change.path),
        );
        let mut problems = Vec::new();
        for trial in trials(&Shapes::of(&older.writes), &read, subject) {
            if let Some((kind, name)) = trial
                .complaint()
                .filter(|one| !own_complaints.contains(one))
            {
                let has_name = |path: &&String| path.rsplit('.').next() == Some(name);
                let path = changes.iter().map(|change| &change.path).find(has_name);
                let path = path.cloned().unwrap_or_else(|| below(&trial.focus, name));
                problems.push(Incompatibility::new(
                    &path,
                    format!("serde fails with \"{kind} field `{name}`\""),
                ));
            }
            let has_edited_code = trial
                .leaves
                .iter()
                .any(|leaf| edited.iter().any(|path| encloses(path, &leaf.path)));
            for (leaf, given, is_same) in trial.arrivals().filter(|_| !has_edited_code) {
                if !is_same && is_kept.get(&(&leaf.path, given.to_string())) == Some(&true) {
                    let why = "serde decodes the payload, but loses or changes this value";
                    problems.push(Incompatibility::new(&leaf.path, why.to_owned()));
                }
            }
        }
        for problem in problems {
            changes::put(changes, problem, |change| &mut change.backward);
        }
    }

    /// The paths at which the type fails on its own payloads, or loses their values. `opaque` has the paths of the code that may reject or
    /// rewrite a value.
    pub(in crate::schema) fn unreadable_despite(
        &self,
        opaque: &[String],
        subject: &dyn Subject,
    ) -> BTreeSet<String> {
        let [written, read] = [&self.writes, &self.reads].map(Shapes::of);
        let mut paths = serde_model::of_own_payloads(&written, &read, opaque);
        if written.has_impossible_value() {
            paths.extend(super::round_trip::clashing_fields(&self.writes));
        }
        let trials = trials(&written, &read, subject);
        let is_plain = |trial: &&Trial| opaque.iter().all(|code| !has_path(&trial.given, code));
        let kept = trials
            .iter()
            .flat_map(Trial::arrivals)
            .filter(|(.., is_same)| *is_same);
        let kept =
            BTreeSet::from_iter(kept.map(|(leaf, given, _)| (&leaf.path, given.to_string())));
        for trial in &trials {
            paths.extend(unreadable_output(trial, subject));
        }
        for (leaf, given, is_same) in trials.iter().filter(is_plain).flat_map(Trial::arrivals) {
            let is_expected =
                leaf.is_always_written || kept.contains(&(&leaf.path, given.to_string()));
            paths.extend((!is_same && is_expected).then(|| leaf.path.clone()));
        }
        if trials.iter().any(|trial| trial.error.is_some()) {
            let kinds = super::round_trip::unreadable_kinds(&self.writes, subject);
            let rejected = trials.iter().filter(|trial| trial.error.is_some());
            let rejected = rejected.filter(is_plain).filter(|_| kinds.is_empty());
            paths.extend(blamed(&Vec::from_iter(rejected)));
            paths.extend(kinds);
        }
        super::round_trip::innermost(&paths)
    }
}

fn trials(written: &Shapes, read: &Shapes, subject: &dyn Subject) -> Vec<Trial> {
    let usual = serde_model::payloads(written, 0);
    let mut refilled: Vec<Vec<Payload<'_>>> = Vec::new();
    let mut trials = Vec::new();
    let mut seen = BTreeSet::new();
    for (at, payload) in usual.iter().enumerate().filter(|(_, one)| !one.is_extreme) {
        let mut given = payload.to_value();
        if !seen.insert(given.to_string()) {
            continue;
        }
        let error = subject.decode(&given).err();
        if error.is_some() {
            if refilled.is_empty() {
                refilled.extend(
                    (1..FILLERS.len()).map(|filler| serde_model::payloads(written, filler)),
                );
            }
            let mut others = refilled
                .iter()
                .filter_map(|all| Some(all.get(at)?.to_value()));
            given = others
                .find(|other| subject.decode(other).is_ok())
                .unwrap_or(given);
        }
        trials.push(Trial {
            focus: payload.focus(),
            leaves: serde_model::leaves(written, read, payload, &given),
            written: subject.rewrite(&given),
            given,
            error,
        });
    }
    trials
}

/// The paths at which the type fails on the very text that it has written. Parsing that text first would drop a repeated field.
fn unreadable_output(trial: &Trial, subject: &dyn Subject) -> Vec<String> {
    let Some(written) = &trial.written else {
        return Vec::new();
    };
    let Some(error) = subject.read_back(&trial.given).err() else {
        return Vec::new();
    };
    let is_at_fault = |leaf: &&Leaf| {
        let mut payload = trial.given.clone();
        if let (Some(given), Some(written)) = (
            payload.pointer_mut(&leaf.pointer),
            written.pointer(&leaf.pointer),
        ) {
            given.clone_from(written);
        }
        subject.decode(&payload).is_err()
            || error.starts_with("duplicate")
                && leaf.path.rsplit('.').next() == error.split('`').nth(1)
    };
    let paths = trial.leaves.iter().filter(is_at_fault);
    let mut paths = Vec::from_iter(paths.map(|leaf| leaf.path.clone()));
    paths.extend(paths.is_empty().then(String::new));
    paths
}

/// The outermost places whose payloads are rejected. A payload without a focus has several optional fields, so it names none.
fn blamed(rejected: &[&Trial]) -> Vec<String> {
    let paths = BTreeSet::from_iter(rejected.iter().map(|trial| match trial.complaint() {
        Some((_, name)) if trial.focus.is_empty() => name.to_owned(),
        _ => trial.focus.clone(),
    }));
    let is_outermost = |path: &&String| {
        paths
            .iter()
            .all(|other| other.is_empty() || depth(other) == depth(path) || !encloses(other, path))
    };
    paths.iter().filter(is_outermost).cloned().collect()
}

//! Compares two schemas of a message field by field, and determines what each change breaks.

use std::{collections::BTreeSet, fmt};

use serde_json::Value;

use super::{
    Fields, Schema,
    advice::{Edit, Part},
    normalize::{
        Normalized, is_closed, name_of, normalize, properties, property, required, tag, text,
        type_of, values,
    },
    paths::{
        DEEPEST, Incompatibility, MOST_STEPS, below, canonical, identity, is_annotation, is_within,
    },
    rules::{UNENFORCED, UNIT},
};

/// One difference between two schemas of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The path of the field, such as `lines[].quantity`. Empty if the change concerns the whole message.
    pub path: String,
    /// A description of the change.
    pub what: String,
    /// If the change is not backward compatible, the reason why the newer code can't read what the older code wrote. Such a
    /// change breaks rows that are already stored.
    pub backward: Option<String>,
    /// If the change is not forward compatible, the reason why the older code can't read what the newer code writes. Such a
    /// change breaks readers that have not been upgraded yet.
    pub forward: Option<String>,
    pub(crate) edit: Edit,
}

impl Change {
    fn new(path: String, what: impl Into<String>, edit: Edit) -> Self {
        Self {
            path,
            what: what.into(),
            backward: None,
            forward: None,
            edit,
        }
    }

    /// The change to report when two schemas differ but accept the same payloads.
    #[doc(hidden)]
    #[must_use]
    pub fn of_structure() -> Self {
        let what = "only the structure of the schema changed";
        Self::new(String::new(), what, Edit::Annotation)
    }

    /// A change to the key, the order or another term.
    pub(super) fn of_term(what: String, edit: Edit) -> Self {
        let forward = match edit {
            Edit::Withdrawn(why) => Some(why.to_owned()),
            _ => None,
        };
        Self {
            forward,
            ..Self::new(String::new(), what, edit)
        }
    }

    /// Whether the change breaks stored rows or readers that have not been upgraded.
    #[must_use]
    pub fn is_breaking(&self) -> bool {
        self.backward.is_some() || self.forward.is_some()
    }

    /// Whether the change breaks no schema, but needs care that no schema can take.
    #[doc(hidden)]
    #[must_use]
    pub fn is_caution(&self) -> bool {
        matches!(self.edit, Edit::Caution(_) | Edit::Unproved(_))
    }

    /// Whether only the stored messages can show that the change is harmless.
    #[doc(hidden)]
    #[must_use]
    pub fn needs_rehearsal(&self) -> bool {
        matches!(self.edit, Edit::Unproved(_))
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            f.write_str(&self.what)?;
        } else {
            write!(f, "`{}`: {}", self.path, self.what)?;
        }
        match self.edit {
            Edit::Withdrawn(why) => return write!(f, "\n    breaks a guarantee: {why}"),
            Edit::Caution(what) | Edit::Unproved(what) => return write!(f, "\n    {what}"),
            _ => {}
        }
        match (&self.backward, &self.forward) {
            (None, None) => f.write_str("\n    breaks nobody"),
            (backward, forward) => {
                if let Some(why) = backward {
                    write!(f, "\n    breaks rows already written (backward): {why}")?;
                }
                if let Some(why) = forward {
                    write!(f, "\n    breaks readers not yet deployed (forward): {why}")?;
                }
                Ok(())
            }
        }
    }
}

/// Lists the changes from the older schema to the newer one.
pub(super) fn changes(older: &Schema, newer: &Schema) -> Vec<Change> {
    let older = &older.clone().derived();
    let newer = &newer.clone().derived();
    let mut changes = Vec::new();
    let mut sets = Vec::new();
    // Compare the read schemas first, because they show whether a field is optional. Then add the differences that affect only
    // writing.
    for (old, new) in [(&older.reads, &newer.reads), (&older.writes, &newer.writes)] {
        let told: Vec<_> = changes
            .iter()
            .map(|change: &Change| change.path.clone())
            .collect();
        let old = &*canonical(old);
        let new = &*canonical(new);
        let diff = Diff::of(old, new);
        sets.extend(diff.sets);
        for (path, what, edit) in diff.found {
            if !told.contains(&path) {
                changes.push(Change::new(path, what, edit));
            }
        }
    }
    for (path, is_new) in sets {
        let why = "the reader's set drops the duplicates and the order of the writer's list";
        put(
            &mut changes,
            Incompatibility::new(&path, why.to_owned()),
            |change| {
                if is_new {
                    &mut change.backward
                } else {
                    &mut change.forward
                }
            },
        );
    }
    for problem in newer.rejects(older) {
        put(&mut changes, problem, |change| &mut change.backward);
    }
    for problem in older.rejects(newer) {
        put(&mut changes, problem, |change| &mut change.forward);
    }
    for problem in newer.conflicts(older) {
        put(&mut changes, problem, |change| &mut change.backward);
    }
    for problem in older.conflicts(newer) {
        put(&mut changes, problem, |change| &mut change.forward);
    }
    let fields = Fields::of(&older.writes);
    for (path, name) in fields.renamed(&Fields::of(&newer.writes), &fields) {
        if !changes
            .iter()
            .any(|change| change.is_breaking() && is_within(&path, &change.path))
        {
            let problem =
                Incompatibility::new(&path, format!("`{name}` is read as another variant"));
            put(&mut changes, problem, |change| &mut change.backward);
        }
    }
    changes.sort_by(|one, other| one.path.cmp(&other.path));
    changes
}

/// Returns the paths at which the first JSON Schema has a list, and the second a set.
pub(crate) fn lists_to_sets(from: &Value, to: &Value) -> Vec<String> {
    let from = &*canonical(from);
    let to = &*canonical(to);
    let mut sets = Diff::of(from, to).sets;
    sets.retain(|(_, is_new)| *is_new);
    sets.into_iter().map(|(path, _)| path).collect()
}

/// Attaches an incompatibility to the change that causes it: the change of the same field, or else of the nearest enclosing
/// field.
pub(super) fn put(
    changes: &mut Vec<Change>,
    problem: Incompatibility,
    side: impl Fn(&mut Change) -> &mut Option<String>,
) {
    let mut found: Option<usize> = None;
    for (at, change) in changes.iter().enumerate() {
        let rank = |change: &Change| (change.path.len(), change.edit != Edit::Annotation);
        let nearer = found.is_none_or(|found| rank(change) > rank(&changes[found]));
        if is_within(&problem.path, &change.path)
            && nearer
            && !change.is_caution()
            && !matches!(change.edit, Edit::Withdrawn(_))
        {
            found = Some(at);
        }
    }
    let at = found.unwrap_or_else(|| {
        changes.push(Change::new(problem.path.clone(), "changed", Edit::Other));
        changes.len() - 1
    });
    let side = side(&mut changes[at]);
    match side {
        Some(why) if why.contains(&problem.why) => {}
        Some(why) => why.push_str(&format!("; {}", problem.why)),
        None => *side = Some(problem.why),
    }
}

struct Diff<'s> {
    old: &'s Value,
    new: &'s Value,
    /// The pairs that are currently being compared. This stops the recursion when a type contains itself.
    open: Vec<(Value, Value)>,
    steps: usize,
    found: Vec<(String, String, Edit)>,
    /// The paths at which one schema has a list and the other a set, and whether the set is in the new one. serde rejects neither.
    sets: Vec<(String, bool)>,
}

impl<'s> Diff<'s> {
    fn of(old: &'s Value, new: &'s Value) -> Self {
        let mut diff = Self {
            old,
            new,
            open: Vec::new(),
            steps: 0,
            found: Vec::new(),
            sets: Vec::new(),
        };
        diff.schema(old, new, "");
        diff
    }

    fn note(&mut self, path: &str, what: impl Into<String>) {
        self.edit(path, what, Edit::Other);
    }

    fn edit(&mut self, path: &str, what: impl Into<String>, edit: Edit) {
        self.found.push((path.to_owned(), what.into(), edit));
    }

    fn schema(&mut self, old: &Value, new: &Value, path: &str) {
        let pair = (identity(old), identity(new));
        if self.open.contains(&pair) {
            return;
        }
        self.steps += 1;
        if self.steps > MOST_STEPS || self.open.len() > DEEPEST {
            self.note("", "the schemas are too complex to compare");
            self.found.dedup();
            return;
        }
        self.open.push(pair);
        let old = normalize(old, self.old);
        let new = normalize(new, self.new);
        match (old.as_slice(), new.as_slice()) {
            ([old], [new]) => self.alternative(old, new, path),
            _ => self.alternatives(&old, &new, path),
        }
        self.open.pop();
    }

    /// Pairs up the alternatives that represent the same variant or type, and compares them.
    fn alternatives(&mut self, old: &[Normalized], new: &[Normalized], path: &str) {
        let key = |schema: &Normalized, root: &Value| {
            let word = type_of(schema).unwrap_or("anything").to_owned();
            tag(schema, root).unwrap_or(word)
        };
        let mut left: Vec<_> = new.iter().collect();
        for one in old {
            // Untagged variants have no key of their own, and may have moved.
            let same = |other: &&Normalized| key(other, self.new) == key(one, self.old);
            let is_free = |other: &&Normalized| same(other) && !old.contains(other);
            let unchanged = left.iter().position(|other| *other == one);
            match unchanged.or_else(|| left.iter().position(is_free)) {
                Some(at) => {
                    let other = left.remove(at);
                    self.alternative(one, other, path);
                }
                None => {
                    let edit = variant(tag(one, self.old), path).map_or(Edit::Other, Edit::Removed);
                    self.edit(path, format!("{} removed", name_of(one, self.old)), edit);
                }
            }
        }
        for one in left {
            let edit = variant(tag(one, self.new), path).map_or(Edit::Other, Edit::Added);
            self.edit(path, format!("{} added", name_of(one, self.new)), edit);
        }
    }

    fn alternative(&mut self, old: &Normalized, new: &Normalized, path: &str) {
        self.keywords(old, new, path);
        self.fields(old, new, path);
        let any = Value::Bool(true);
        for (keyword, at) in [("items", "[]"), ("additionalProperties", ".*")] {
            match (old.get(keyword), new.get(keyword)) {
                (None, None) | (Some(Value::Bool(_)), Some(Value::Bool(_))) => {}
                // `keywords` reports these.
                (Some(Value::Bool(false)), _) | (_, Some(Value::Bool(false))) => {}
                (None, Some(_)) if keyword == "additionalProperties" => {
                    self.note(path, "became a map");
                }
                (Some(_), None) if keyword == "additionalProperties" => {
                    self.note(path, "changed from a map to another type");
                }
                (old, new) => {
                    let at = format!("{path}{at}");
                    let at = at.trim_start_matches('.');
                    self.schema(old.unwrap_or(&any), new.unwrap_or(&any), at);
                }
            }
        }
        let list = |schema: &Normalized, keyword: &str| {
            let list = schema.get(keyword).and_then(Value::as_array);
            list.cloned().unwrap_or_default()
        };
        let old_items = list(old, "prefixItems");
        let new_items = list(new, "prefixItems");
        for at in 0..old_items.len().max(new_items.len()) {
            let path = format!("{path}[{at}]");
            match (old_items.get(at), new_items.get(at)) {
                (Some(old), Some(new)) => self.schema(old, new, &path),
                (None, _) => self.note(&path, "added"),
                (_, None) => self.note(&path, "removed"),
            }
        }
        for (pattern, old) in entries(old, "patternProperties") {
            if let Some((_, new)) =
                entries(new, "patternProperties").find(|(other, _)| *other == pattern)
            {
                self.schema(old, new, &below(path, "*"));
            }
        }
    }

    fn fields(&mut self, old: &Normalized, new: &Normalized, path: &str) {
        let [was_required, is_required] =
            [old, new].map(|schema| BTreeSet::from_iter(required(schema)));
        for (name, was) in properties(old) {
            let at = below(path, name);
            let Some(is) = property(new, name) else {
                let kind = kind(was, self.old);
                let what = format!("removed (it was {kind})");
                self.edit(&at, what, Edit::Removed(field(name, path, kind)));
                continue;
            };
            match (
                was_required.contains(&**name),
                is_required.contains(&**name),
            ) {
                (true, false) => self.note(&at, "became optional"),
                (false, true) => self.note(&at, "became required"),
                _ => {}
            }
            self.schema(was, is, &at);
        }
        for (name, is) in properties(new).filter(|(name, _)| property(old, name).is_none()) {
            let presence = if is_required.contains(&**name) {
                "required"
            } else {
                "optional"
            };
            let kind = kind(is, self.new);
            let what = format!("added ({kind}), {presence}");
            let edit = Edit::Added(field(name, path, kind));
            self.edit(&below(path, name), what, edit);
        }
    }

    /// Compares everything but fields and items.
    fn keywords(&mut self, old: &Normalized, new: &Normalized, path: &str) {
        if is_closed(old) != is_closed(new) {
            let (verb, edit) = if is_closed(new) {
                ("refused", Edit::Closed)
            } else {
                ("ignored", Edit::Other)
            };
            self.edit(
                path,
                format!("unknown fields are {verb} by the new schema"),
                edit,
            );
        }
        if let (Some(was), Some(is)) = (values(old), values(new)) {
            for value in was.iter().filter(|value| !is.contains(value)) {
                let edit = variant(value.as_str(), path).map_or(Edit::Other, Edit::Removed);
                self.edit(path, format!("`{}` removed", text(value)), edit);
            }
            for value in is.iter().filter(|value| !was.contains(value)) {
                let edit = variant(value.as_str(), path).map_or(Edit::Other, Edit::Added);
                self.edit(path, format!("`{}` added", text(value)), edit);
            }
        }
        let mut names: Vec<_> = old.keys().chain(new.keys()).collect();
        names.sort_unstable();
        names.dedup();
        for keyword in names {
            let was = old.get(keyword);
            let is = new.get(keyword);
            let listed = matches!(keyword.as_str(), "enum" | "const")
                && values(old).is_some()
                && values(new).is_some();
            if was == is || STRUCTURE.contains(&keyword.as_str()) || listed {
                continue;
            }
            // A type that contains itself repeats the keywords of the file.
            let is_of_file = ["x-serde", "x-outbox-code"].contains(&keyword.as_str());
            if (path.is_empty() || is_of_file)
                && (keyword.starts_with("x-") || keyword.starts_with('$'))
                && ![UNIT, UNENFORCED].contains(&keyword.as_str())
            {
                continue;
            }
            let shown = |value: Option<&Value>| value.map_or_else(|| "none".to_owned(), text);
            let (what, edit) = if keyword == UNIT {
                // The unit comes and goes with the limits, whose change is reported.
                let (Some(was), Some(is)) = (was, is) else {
                    continue;
                };
                (
                    format!(
                        "the unit of its length changed from {} to {}",
                        text(was),
                        text(is)
                    ),
                    Edit::Rule,
                )
            } else if keyword == UNENFORCED {
                (
                    format!(
                        "the rules that are not enforced changed from {} to {}",
                        shown(was),
                        shown(is)
                    ),
                    Edit::Rule,
                )
            } else if keyword == "uniqueItems" && type_of(old) == type_of(new) {
                let is_set = is.is_some_and(|is| *is == true);
                self.sets.push((path.to_owned(), is_set));
                let kind = if is_set { "set" } else { "list" };
                (format!("became a {kind}"), Edit::Other)
            } else if is_annotation(keyword) {
                (format!("{keyword} changed"), Edit::Annotation)
            } else {
                let edit = if is_rule(keyword, [was, is]) {
                    Edit::Rule
                } else {
                    Edit::Other
                };
                (
                    format!("{keyword} changed from {} to {}", shown(was), shown(is)),
                    edit,
                )
            };
            self.edit(path, what, edit);
        }
    }
}

/// Keywords whose contents are compared one by one.
const STRUCTURE: &[&str] = &[
    "$defs",
    "additionalProperties",
    "items",
    "patternProperties",
    "prefixItems",
    "properties",
    "required",
    "unevaluatedProperties",
];

/// Whether a keyword comes from one of the message's validation rules rather than from a type.
fn is_rule(keyword: &str, values: [Option<&Value>; 2]) -> bool {
    match keyword {
        "format" => values.into_iter().flatten().all(|format| {
            ["email", "uri", "ip", "ipv4", "ipv6"]
                .iter()
                .any(|rule| format == rule)
        }),
        "pattern" | "multipleOf" => true,
        bound => ["min", "max", "exclusive"]
            .iter()
            .any(|rule| bound.starts_with(rule)),
    }
}

fn field(name: &str, whole: &str, kind: String) -> Part {
    Part {
        name: name.to_owned(),
        whole: whole.to_owned(),
        kind: Some(kind),
    }
}

/// A variant, if it has a name.
fn variant(name: Option<impl Into<String>>, whole: &str) -> Option<Part> {
    name.map(|name| Part {
        name: name.into(),
        whole: whole.to_owned(),
        kind: None,
    })
}

fn entries<'s>(
    schema: &'s Normalized,
    keyword: &str,
) -> impl Iterator<Item = (&'s String, &'s Value)> {
    let entries = schema.get(keyword).and_then(Value::as_object);
    entries.into_iter().flatten()
}

/// The type of a field, as shown in the description of a change.
fn kind(schema: &Value, root: &Value) -> String {
    let mut names: Vec<_> = normalize(schema, root)
        .iter()
        .map(|one| name_of(one, root))
        .collect();
    names.dedup();
    names.join(" or ")
}

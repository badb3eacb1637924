//! Suggests fixes for breaking changes to a message, the cheapest fix first.

use super::{
    Change, Schema,
    paths::split,
    step::{Layout, skeleton::skeleton},
};

/// The kind of a change, which determines the suggested fix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Edit {
    /// A field or a variant was added.
    Added(Part),
    /// A field or a variant was removed.
    Removed(Part),
    /// A validation rule changed, such as `minimum`.
    Rule,
    /// An object now rejects unknown fields.
    Closed,
    /// An annotation changed, such as a description. Payloads are not affected.
    Annotation,
    /// A term changed in a way that withdraws a guarantee, for this reason.
    Withdrawn(&'static str),
    /// A term changed in a way that needs this care.
    Caution(&'static str),
    /// Only the stored messages show whether the change is harmless, for this reason.
    Unproved(&'static str),
    Other,
}

impl Edit {
    /// The name of the variant that was added or removed.
    pub(crate) fn variant(&self) -> Option<&str> {
        match self {
            Self::Added(part) | Self::Removed(part) if part.kind.is_none() => Some(&part.name),
            _ => None,
        }
    }
}

/// A field or a variant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Part {
    /// The name of the field or variant in payloads.
    pub(super) name: String,
    /// The path of the struct or enum that it belongs to.
    pub(super) whole: String,
    /// The type of a field; `None` for a variant.
    pub(super) kind: Option<String>,
}

/// Returns advice on how to fix breaking changes to `schema`. `has_successor` is whether the next version has a schema file.
#[must_use]
pub fn advice(
    older: &Schema,
    schema: &Schema,
    changes: &[Change],
    layout: &Layout,
    has_successor: bool,
    accept: &str,
) -> String {
    let title = schema.title();
    let version = schema.version;
    let next = schema.version + 1;
    let mut breaking = changes.iter().filter(|change| change.is_breaking());
    if breaking.all(|change| matches!(change.edit, Edit::Withdrawn(_))) {
        return format!(
            "These changes can't be accepted, because readers may rely on the guarantee. If you mean to give it up, delete \
             `x-outbox-contract` from the file and run `{accept}`, which then compares only the payloads"
        );
    }
    let suffix = format!("V{version}");
    let (old, new) = match title.strip_suffix(&suffix) {
        Some(new) => (title.to_owned(), new),
        None => (format!("{title}{suffix}"), title),
    };
    let attribute =
        format!("    version = {next}, from = {old}\n    impl From<{old}> for {new} {{ … }}");
    let unpublished = format!(
        "If no message of version {version} was ever published, delete its two files and run `{accept}`; nothing then checks that \
         payloads of the earlier form can be read"
    );
    if has_successor || title == old {
        let only_rules = changes
            .iter()
            .all(|change| matches!(change.edit, Edit::Rule | Edit::Annotation));
        let repair = if only_rules {
            "restore its validation rules"
        } else {
            "undo these changes"
        };
        let successor = if has_successor {
            String::new()
        } else {
            format!(
                "Put the changes in version {next}, with these arguments and a conversion:\n{attribute}\n"
            )
        };
        return format!(
            "Messages of version {version} may still be stored, so `{title}` must not change: {repair}.\n\
             {successor}{unpublished}"
        );
    }
    let is_withdrawn = |change: &Change| matches!(change.edit, Edit::Withdrawn(_));
    let step = skeleton(older, schema, changes, layout);
    let new_version = match step.filter(|_| !changes.iter().any(is_withdrawn)) {
        Some(step) => format!(
            "put these arguments into `#[outbox::message(..)]`, or into `#[outbox(..)]` on a variant{}:\n{}",
            if version > 1 {
                ". Replace only `version`, and keep `from` and the earlier steps"
            } else {
                ""
            },
            step.trim_end()
        ),
        None => format!(
            "keep the old type under a name such as `{old}`, and give the new one these arguments and a conversion:\n{attribute}"
        ),
    };
    match remedies(changes) {
        Some(remedies) => format!(
            "These changes can't be accepted as they are. To stay at version {version}:\n{}Otherwise {new_version}\n{unpublished}",
            remedies.concat()
        ),
        None => {
            format!(
                "These changes can't be accepted at version {version}: {new_version}\n{unpublished}"
            )
        }
    }
}

/// Returns the serde attributes that make all changes compatible, one per line, or `None` if a change needs a new version.
fn remedies(changes: &[Change]) -> Option<Vec<String>> {
    let renames = renames(changes);
    let mut remedies: Vec<_> = renames.iter().map(Rename::remedy).collect();
    let is_renamed = |change: &Change| {
        renames
            .iter()
            .any(|rename| [rename.from, rename.to].contains(&change))
    };
    for change in changes {
        if !change.is_breaking() || is_renamed(change) {
            continue;
        }
        match &change.edit {
            Edit::Added(Part { kind: Some(kind), .. }) if change.forward.is_none() && change.backward.as_ref().is_some_and(|why| why.contains("requires") || why.contains("missing field")) => {
                let or = if kind.contains("null") { "" } else { " or make it an `Option`" };
                remedies.push(format!("  `{}`: add `#[serde(default)]`{or}, because rows already written lack this field\n", change.path));
            }
            Edit::Removed(Part { kind: None, name, .. }) if change.forward.is_none() => remedies.push(format!(
                "  `{name}`: keep it with `#[serde(skip_serializing)]`, and remove it once no stored message has it\n"
            )),
            _ if change.forward.is_none() && change.what == "null removed" => remedies.push(format!(
                "  `{}`: keep the `Option`, because stored rows can hold `null`, even if the last build omitted `None`\n", change.path
            )),
            // All variants of an enum share one path, and only the first change at a path is marked as breaking.
            _ if change.backward.is_none() && only_gains_variants(changes, &change.path) => {
                let added = changes
                    .iter()
                    .filter(|other| other.path == change.path)
                    .filter_map(|other| other.edit.variant());
                remedies.extend(added.map(|name| format!(
                    "  `{name}`: mark it as unpublished with `#[serde(skip_serializing)]`, and remove that attribute once every reader is deployed\n"
                )));
            }
            _ => return None,
        }
    }
    let mut seen = std::collections::BTreeSet::new();
    remedies.retain(|remedy| seen.insert(remedy.clone()));
    Some(remedies)
}

fn only_gains_variants(changes: &[Change], path: &str) -> bool {
    let mut edits = changes
        .iter()
        .filter(|change| change.path == path && change.edit != Edit::Annotation)
        .peekable();
    edits.peek().is_some()
        && edits.all(|change| matches!(change.edit, Edit::Added(Part { kind: None, .. })))
}

/// A removed field or variant, and an added one that may be the same under a new name.
struct Rename<'c> {
    from: &'c Change,
    to: &'c Change,
    old: &'c str,
    new: &'c str,
}

/// Finds the fields and variants that may only have been renamed.
fn renames(changes: &[Change]) -> Vec<Rename<'_>> {
    let mut renames: Vec<Rename<'_>> = Vec::new();
    for to in changes {
        let Edit::Added(new) = &to.edit else { continue };
        // All variants of an enum share one path. If that path has more than two changes, it is unclear which one is breaking.
        if new.kind.is_none() && changes.iter().filter(|one| one.path == to.path).count() > 2 {
            continue;
        }
        let from = changes.iter().find_map(|from| match &from.edit {
            Edit::Removed(old)
                if old.whole == new.whole
                    && old.name != new.name
                    && (without_null(old) == without_null(new)
                        || is_respelling(&old.name, &new.name))
                    && renames.iter().all(|rename| rename.from != from) =>
            {
                Some((from, old))
            }
            _ => None,
        });
        if let Some((from, old)) = from {
            renames.push(Rename {
                from,
                to,
                old: &old.name,
                new: &new.name,
            });
        }
    }
    renames
}

impl Rename<'_> {
    fn remedy(&self) -> String {
        let Self { old, new, .. } = self;
        format!(
            "  `{new}`: if it is `{old}` under a new name, `#[serde(rename = \"{old}\")]` keeps the name in payloads\n"
        )
    }
}

/// Returns hints for optional fields that appear to be renamed. Such a rename fails no reader, but the fields' values are lost.
#[must_use]
pub fn lost(changes: &[Change]) -> String {
    silent_renames(changes)
        .map(|rename| rename.remedy())
        .collect()
}

/// Returns the old and the new path of each such field, and whether the names differ only as `rename_all` would make them.
pub(crate) fn renamed_fields(changes: &[Change]) -> Vec<(&str, &str, bool)> {
    let renames = silent_renames(changes);
    renames
        .map(|Rename { from, to, old, new }| (&*from.path, &*to.path, is_respelling(old, new)))
        .collect()
}

fn silent_renames(changes: &[Change]) -> impl Iterator<Item = Rename<'_>> {
    let renames = renames(changes).into_iter();
    renames.filter(|Rename { from, to, .. }| {
        to.edit.variant().is_none() && !from.is_breaking() && !to.is_breaking()
    })
}

pub(super) fn is_respelling(old: &str, new: &str) -> bool {
    let letters = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    letters(old) == letters(new)
}

fn without_null(part: &Part) -> Option<&str> {
    Some(part.kind.as_ref()?.trim_end_matches(" or null"))
}

/// Returns the old and the new path of each field that may only have been renamed.
pub(super) fn renamed_parts(changes: &[Change]) -> Vec<(String, String)> {
    let fields = renames(changes)
        .into_iter()
        .filter(|rename| rename.to.edit.variant().is_none());
    fields
        .map(|rename| (rename.from.path.clone(), rename.to.path.clone()))
        .collect()
}

/// Lists changes for a person. The changes of one field share their verdict, and the uses of one nested type share an entry.
#[must_use]
pub fn describe(changes: &[Change]) -> String {
    let mut of_fields: Vec<Change> = Vec::new();
    for change in changes {
        let is_own = |one: &Change| one.is_caution() || matches!(one.edit, Edit::Withdrawn(_));
        match of_fields
            .last_mut()
            .filter(|last| last.path == change.path && !is_own(last) && !is_own(change))
        {
            Some(last) => {
                last.what += &format!("; {}", change.what);
                last.backward = last.backward.take().or(change.backward.clone());
                last.forward = last.forward.take().or(change.forward.clone());
            }
            None => of_fields.push(change.clone()),
        }
    }
    let mut entries: Vec<(String, Change)> = Vec::new();
    for change in of_fields {
        let name = split(&change.path).1.to_owned();
        let is_same = |(known, other): &&mut (String, Change)| {
            *known == name
                && !name.is_empty()
                && (&other.what, &other.backward, &other.forward)
                    == (&change.what, &change.backward, &change.forward)
        };
        match entries.iter_mut().find(is_same) {
            Some((_, first)) => first.path += &format!("`, `{}", change.path),
            None => entries.push((name, change)),
        }
    }
    entries
        .iter()
        .map(|(_, change)| format!("  {change}\n"))
        .collect()
}

//! Writes the step that a breaking change needs, for the user to paste.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::schema::{
    Change, Schema,
    advice::{Edit, is_respelling, renamed_parts},
    normalize::{Normalized, normalize, others, properties, property, requires, type_of, values},
    paths::{below, is_within, split},
    values::places,
};

/// What a step can name in the earlier version.
#[derive(Debug, Default)]
pub struct Layout {
    /// The paths of each type that an edit can begin with.
    pub types: BTreeMap<String, Vec<String>>,
    /// The paths that no edit can spell, each with the path of its object.
    pub unspellable: Vec<(String, String)>,
}

impl Layout {
    /// The object to convert instead of a value whose path can't be spelled.
    fn enclosing(&self, path: &str) -> Option<&str> {
        let mut fields = self.unspellable.iter();
        Some(&fields.find(|(field, _)| is_within(path, field))?.1)
    }

    /// Replaces the edits that are the same in all places of a type by one edit of the type.
    fn merge(&self, edits: &mut BTreeMap<String, String>) {
        for (name, places) in self.types.iter().filter(|(_, places)| places.len() > 1) {
            // The changes within a type that contains itself are listed once.
            let is_outer = |path: &&String| {
                places
                    .iter()
                    .all(|other| other == *path || !is_within(path, other))
            };
            let first = &places[0];
            let parts = edits.keys().filter(|path| is_within(path, first));
            for part in Vec::from_iter(
                parts.map(|path| path[first.len()..].trim_start_matches('.').to_owned()),
            ) {
                let path = |place: &String| match &*part {
                    part if part.is_empty() || part.starts_with('[') => format!("{place}{part}"),
                    part => below(place, part),
                };
                let by_type = if part.is_empty() {
                    format!("({name}")
                } else {
                    format!("({name}, {part:?}")
                };
                let clause = |place: &String| {
                    Some(
                        edits
                            .get(&path(place))?
                            .replace(&format!("({:?}", path(place)), &by_type),
                    )
                };
                if let Some(merged) = clause(first)
                    && places
                        .iter()
                        .filter(is_outer)
                        .all(|place| clause(place).as_ref() == Some(&merged))
                {
                    places
                        .iter()
                        .for_each(|place| drop(edits.remove(&path(place))));
                    edits.insert(format!("~{name}.{part}"), merged);
                }
            }
        }
    }
}

/// Returns the arguments of the next version, and the functions that they name. Returns `None` if a step would have to replace the key.
pub(in crate::schema) fn skeleton(
    older: &Schema,
    newer: &Schema,
    changes: &[Change],
    layout: &Layout,
) -> Option<String> {
    let mut edits = BTreeMap::new();
    let mut functions = BTreeMap::new();
    // The items of the earlier steps stay beside the new ones.
    let suffix = if older.version > 1 {
        format!("_v{}", older.version)
    } else {
        String::new()
    };
    let mut convert = |old: &str, new: &str| {
        let to = type_at(&newer.reads, new);
        let (from, definition) = old_type(&older.writes, old, &suffix.replace("_v", "V"));
        let subject = if definition.is_empty() && !new.is_empty() {
            split(new).1
        } else {
            &to
        };
        let mut name = format!("convert_{}{suffix}", identifier(subject));
        let text = |name: &str| {
            format!(
                "{definition}    fn {name}(old: {from}) -> Result<{to}, String> {{ todo!() }}\n"
            )
        };
        while functions
            .get(&name)
            .is_some_and(|known| *known != text(&name))
        {
            name += "_other";
        }
        functions.insert(name.clone(), text(&name));
        format!("convert({old:?}, {name})")
    };
    let renames = renamed_parts(changes);
    let is_renamed = |change: &Change| {
        renames
            .iter()
            .any(|(old, new)| [old, new].contains(&&change.path))
    };
    let rest = || changes.iter().filter(|change| !is_renamed(change));
    let removed = Vec::from_iter(
        rest().filter(|change| matches!(&change.edit, Edit::Removed(part) if part.kind.is_some())),
    );
    let (added, broken): (Vec<_>, Vec<_>) = rest()
        .filter(|change| change.backward.is_some() && !removed.contains(change))
        .partition(|change| matches!(&change.edit, Edit::Added(part) if part.kind.is_some()));
    let (omitted, broken): (Vec<_>, Vec<_>) = broken.into_iter().partition(|change| {
        change.backward.as_ref().is_some_and(|why| {
            why.split("; ")
                .all(|why| why.starts_with("the writer omits"))
        })
    });
    let mut converted = BTreeSet::from_iter(broken.iter().map(|change| change.path.as_str()));
    // A nested type that loses one field and gains another is converted as a whole, by one function for all its uses.
    let loses = |whole: &&str| {
        !whole.is_empty() && removed.iter().any(|change| split(&change.path).0 == *whole)
    };
    converted.extend(
        added
            .iter()
            .map(|change| split(&change.path).0)
            .filter(loses),
    );
    let paths = changes.iter().filter(|change| {
        change.backward.is_some() || removed.contains(change) || is_renamed(change)
    });
    converted.extend(paths.filter_map(|change| layout.enclosing(&change.path)));
    let terms = older.terms();
    if terms
        .key
        .iter()
        .chain(&terms.tenant)
        .any(|key| converted.iter().any(|whole| is_within(&key.field, whole)))
    {
        return None;
    }
    let is_covered = |path: &str| {
        converted
            .iter()
            .any(|whole| *whole != path && is_within(path, whole))
    };
    let [removed, added] = [removed.clone(), added.clone()].map(|all| {
        Vec::from_iter(
            all.into_iter()
                .map(|change| &change.path)
                .filter(|path| !is_covered(path)),
        )
    });
    for path in converted.iter().filter(|path| !is_covered(path)) {
        edits.insert(path.to_string(), convert(path, path));
    }
    // Two fields of one type may be unrelated, and a rename would then pass the test with wrong values. So the user has to choose.
    let mut choices = String::new();
    for (old, new) in renames.iter().filter(|(old, _)| !is_covered(old)) {
        let rename = format!("rename({old:?}, {:?})", split(new).1);
        if is_respelling(old, new) {
            edits.insert(old.clone(), rename);
        } else {
            choices += &format!(
                "If `{new}` is `{old}` under a new name, add `{rename}` to the step. Otherwise add `drop({old:?})`, and `fill({new:?}, …)` \
                 if that field is required.\n"
            );
        }
    }
    let mut fills = String::new();
    match (&*removed, &*added) {
        ([old], [new]) if split(old).0 == split(new).0 => {
            edits.insert(
                old.to_string(),
                format!("{}, rename({old:?}, {:?})", convert(old, new), split(new).1),
            );
        }
        _ => {
            edits.extend(
                removed
                    .iter()
                    .map(|path| (path.to_string(), format!("drop({path:?})"))),
            );
            for path in added {
                let name = format!("fill_{}{suffix}", identifier(path));
                edits.insert(path.clone(), format!("fill({path:?}, {name})"));
                fills += &format!(
                    "    fn {name}() -> {} {{ todo!() }}\n",
                    type_at(&newer.reads, path)
                );
            }
        }
    }
    for Change { path, .. } in omitted
        .into_iter()
        .filter(|change| !is_covered(&change.path))
    {
        let name = format!("earlier_{}{suffix}", identifier(path));
        edits.insert(path.clone(), format!("default({path:?}, {name})"));
        fills += &format!(
            "    fn {name}() -> {} {{ todo!() }}\n",
            type_at(&older.writes, path)
        );
    }
    let mut items = String::from_iter(functions.into_values()) + &fills;
    if !items.is_empty() {
        items.insert_str(
            0,
            "Complete these items, and put them after the message's type, unless the step of another message has them:\n",
        );
    }
    layout.merge(&mut edits);
    Some(format!(
        "    version = {}, step(from = {}{})\n{choices}{items}",
        newer.version + 1,
        newer.version,
        String::from_iter(edits.values().map(|edit| format!(", {edit}"))),
    ))
}

/// The type that a function takes for the earlier value at a path, and its definition if it needs one. The earlier name now stands for
/// the new type.
fn old_type(root: &Value, path: &str, suffix: &str) -> (String, String) {
    let ty = type_at(root, path);
    let name = format!("Old{}{suffix}", ty.replace("serde_json::", ""));
    let is_named = path.is_empty() || root["$defs"].get(&ty).is_some();
    let mut places = places::at(root, path);
    places.retain(|place| type_of(&place.schema) != Some("null"));
    let definition = match &*places {
        [one] if properties(&one.schema).next().is_some() && one.variants.is_empty() => {
            definition(&name, &one.schema, root)
        }
        _ if !is_named => return (ty, String::new()),
        [one] if one.variants.is_empty() && values(&one.schema).is_none() => {
            return (rust_type(&json!(*one.schema)), String::new());
        }
        _ => format!("enum {name} {{ /* the earlier variants, with their serde attributes */ }}"),
    };
    (name, format!("    #[outbox::payload]\n    {definition}\n"))
}

fn definition(name: &str, object: &Normalized, root: &Value) -> String {
    let fields = properties(object).map(|(name, field)| {
        let is_optional = !requires(object, name)
            || normalize(field, root)
                .iter()
                .any(|one| type_of(one) == Some("null"));
        let ty = rust_type(field);
        let ty = if is_optional {
            format!("Option<{ty}>")
        } else {
            ty
        };
        match identifier(name) {
            own if own == *name && !["type", "ref"].contains(&&*own) => format!("{name}: {ty}"),
            own => format!("#[serde(rename = {name:?})] {own}_field: {ty}"),
        }
    });
    let entries = others(object).map(|entry| {
        format!(
            "#[serde(flatten)] others: std::collections::BTreeMap<String, {}>",
            rust_type(entry)
        )
    });
    format!(
        "struct {name} {{ {} }}",
        Vec::from_iter(fields.chain(entries)).join(", ")
    )
}

fn type_at(root: &Value, path: &str) -> String {
    let (whole, name) = path
        .strip_suffix("[]")
        .map_or(split(path), |list| (list, "[]"));
    let schema = places::at(root, whole)
        .into_iter()
        .find_map(|place| match name {
            "" => Some(json!({ "$ref": root["title"] })),
            "[]" => place.schema.get("items").cloned(),
            "*" => others(&place.schema).cloned(),
            _ => property(&place.schema, name).cloned(),
        });
    rust_type(&schema.unwrap_or_default())
}

/// A Rust type for the values of a schema, apart from null.
fn rust_type(schema: &Value) -> String {
    let kind = schema["type"].as_str().or(schema["type"][0].as_str());
    match (schema["$ref"].as_str(), kind, schema["format"].as_str()) {
        (Some(target), ..) => target.rsplit('/').next().unwrap_or_default().to_owned(),
        (_, Some("integer"), format) => format
            .unwrap_or("int64")
            .replace("uint", "u")
            .replace("int", "i"),
        (_, Some("number"), _) => "f64".to_owned(),
        (_, Some("boolean"), _) => "bool".to_owned(),
        (_, Some("string"), _) => "String".to_owned(),
        (_, Some("array"), _) if schema["items"].is_object() => {
            format!("Vec<{}>", rust_type(&schema["items"]))
        }
        _ if schema["anyOf"][1]["type"] == "null" => rust_type(&schema["anyOf"][0]),
        _ => "serde_json::Value".to_owned(),
    }
}

fn identifier(text: &str) -> String {
    let words = text
        .split(|c: char| !c.is_alphanumeric())
        .filter(|word| !word.is_empty());
    Vec::from_iter(words).join("_").to_lowercase()
}

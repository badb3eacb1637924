//! Checks two schemas for compatibility, by finding values that the writer may produce and the reader can't read.
//!
//! A difference in a keyword that this module does not know counts as incompatible.

use serde_json::Value;

use super::{
    bounds::{bounds, bounds_of},
    normalize::{
        Normalized, is_closed, is_of, name_of, normalize, others, properties, property, required,
        requires, tag, text, type_of, values,
    },
};

/// A case in which the writer may produce a value that the reader can't read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incompatibility {
    /// The path of the field, such as `lines[].quantity`.
    pub path: String,
    /// The reason.
    pub why: String,
}

impl Incompatibility {
    pub(super) fn new(path: &str, why: String) -> Self {
        Self {
            path: path.to_owned(),
            why,
        }
    }
}

/// Finds every case in which the schema `writer` allows a value that the schema `reader` rejects.
pub(super) fn incompatibilities(reader: &Value, writer: &Value) -> Vec<Incompatibility> {
    let mut search = Search {
        reader,
        writer,
        open: Vec::new(),
        steps: 0,
    };
    search.schema(reader, writer, "")
}

/// Limits of one comparison. Two recursive types can form far more pairs than either has parts.
pub(super) const MOST_STEPS: usize = 500_000;
pub(super) const DEEPEST: usize = 128;

struct Search<'s> {
    reader: &'s Value,
    writer: &'s Value,
    /// The pairs that are currently being compared. This stops the recursion when a type contains itself.
    open: Vec<(Value, Value)>,
    steps: usize,
}

impl Search<'_> {
    fn schema(&mut self, reader: &Value, writer: &Value, path: &str) -> Vec<Incompatibility> {
        let pair = (identity(reader), identity(writer));
        if self.open.contains(&pair) {
            return Vec::new();
        }
        self.steps += 1;
        if self.steps > MOST_STEPS || self.open.len() > DEEPEST {
            return vec![Incompatibility::new(
                "",
                "the schemas are too complex to compare".to_owned(),
            )];
        }
        self.open.push(pair);
        let problems = self.alternatives(
            &normalize(reader, self.reader),
            &normalize(writer, self.writer),
            path,
        );
        self.open.pop();
        problems
    }

    /// The reader has to accept each alternative of the writer.
    fn alternatives(
        &mut self,
        readers: &[Normalized],
        writers: &[Normalized],
        path: &str,
    ) -> Vec<Incompatibility> {
        let mut all = Vec::new();
        for writer in writers {
            // Different alternatives of the reader may accept the values of one list, as with documented variants.
            let mut writer = writer.clone();
            if let Some(Value::Array(values)) = writer.get_mut("enum") {
                values.retain(|value| {
                    readers
                        .iter()
                        .all(|reader| refused(reader, value).is_some())
                });
                if values.is_empty() {
                    continue;
                }
            }
            let (writer, mut found) = (&writer, Vec::new());
            for reader in readers {
                if readers.len() == 1 || self.is_akin(reader, writer) {
                    found.push(self.alternative(reader, writer, path));
                }
            }
            match found.into_iter().min_by_key(Vec::len) {
                Some(problems) => all.extend(problems),
                None => all.push(Incompatibility::new(
                    path,
                    format!(
                        "the writer may produce {}, which the reader rejects",
                        name_of(writer, self.writer)
                    ),
                )),
            }
        }
        all.dedup();
        all
    }

    /// Whether both alternatives represent the same variant or type.
    fn is_akin(&self, reader: &Normalized, writer: &Normalized) -> bool {
        let types = match (type_of(reader), type_of(writer)) {
            (Some(read), Some(written)) => takes(read, written),
            _ => true,
        };
        let tags = match (tag(reader, self.reader), tag(writer, self.writer)) {
            (Some(read), Some(written)) => read == written,
            _ => true,
        };
        types && tags
    }

    fn alternative(
        &mut self,
        reader: &Normalized,
        writer: &Normalized,
        path: &str,
    ) -> Vec<Incompatibility> {
        if let Some(written) = values(writer) {
            return written
                .into_iter()
                .filter_map(|value| refused(reader, value))
                .map(|why| Incompatibility::new(path, why))
                .collect();
        }
        if let Some(read) = values(reader) {
            let read: Vec<_> = read
                .into_iter()
                .map(|value| format!("`{}`", text(value)))
                .collect();
            let written = name_of(writer, self.writer);
            return vec![Incompatibility::new(
                path,
                format!(
                    "the writer may produce any {written}, but the reader accepts only {}",
                    read.join(", ")
                ),
            )];
        }
        match (type_of(reader), type_of(writer)) {
            (Some(read), None) => {
                return vec![Incompatibility::new(
                    path,
                    format!("the writer may produce any value, but the reader accepts only {read}"),
                )];
            }
            (Some(read), Some(written)) if !takes(read, written) => {
                return vec![Incompatibility::new(
                    path,
                    format!("the writer produces {written}, but the reader expects {read}"),
                )];
            }
            _ => {}
        }
        let mut problems = bounds(reader, writer, path);
        problems.extend(same(reader, writer, path));
        problems.extend(self.items(reader, writer, path));
        problems.extend(self.fields(reader, writer, path));
        problems
    }

    fn items(
        &mut self,
        reader: &Normalized,
        writer: &Normalized,
        path: &str,
    ) -> Vec<Incompatibility> {
        let list = |schema: &Normalized| {
            let items = schema.get("prefixItems").and_then(Value::as_array);
            items.cloned().unwrap_or_default()
        };
        let (read, written) = (list(reader), list(writer));
        let rest = |schema: &Normalized| schema.get("items").cloned();
        let any = Value::Bool(true);
        let mut problems = Vec::new();
        for at in 0..read.len().max(written.len()) {
            // `minItems` covers items that are not written at all.
            let Some(written) = written.get(at).cloned().or_else(|| rest(writer)) else {
                continue;
            };
            let read = read.get(at).cloned().or_else(|| rest(reader));
            problems.extend(self.schema(
                read.as_ref().unwrap_or(&any),
                &written,
                &format!("{path}[{at}]"),
            ));
        }
        let untyped = (type_of(writer) == Some("array")
            && written.is_empty()
            && writer.get("maxItems") != Some(&0.into()))
        .then_some(any);
        if let (Some(read), Some(written)) = (rest(reader), rest(writer).or(untyped)) {
            problems.extend(self.schema(&read, &written, &format!("{path}[]")));
        }
        problems
    }

    fn fields(
        &mut self,
        reader: &Normalized,
        writer: &Normalized,
        path: &str,
    ) -> Vec<Incompatibility> {
        let mut problems = Vec::new();
        for name in required(reader).filter(|name| !requires(writer, name)) {
            let why = match property(writer, name) {
                Some(_) => "the reader requires this field, but the writer may omit it",
                None => "the reader requires this field, but the writer never includes it",
            };
            problems.push(Incompatibility::new(&below(path, name), why.to_owned()));
        }
        for (name, written) in properties(writer) {
            let at = below(path, name);
            match property(reader, name) {
                Some(read) => problems.extend(self.schema(read, written, &at)),
                None => problems.extend(self.unnamed(reader, written, &at)),
            }
        }
        // A map can have fields of any name, whereas a struct writes only the fields that it declares.
        for (pattern, written) in patterns(writer) {
            let at = below(path, "*");
            let read = patterns(reader).find(|(theirs, _)| *theirs == pattern);
            match read {
                Some((_, read)) => problems.extend(self.schema(read, written, &at)),
                None => problems.extend(self.unnamed(reader, written, &at)),
            }
        }
        if let Some(written) = others(writer) {
            let at = below(path, "*");
            problems.extend(self.unnamed(reader, written, &at));
            for (name, read) in
                properties(reader).filter(|(name, _)| property(writer, name).is_none())
            {
                problems.extend(self.schema(read, written, &below(path, name)));
            }
        }
        problems
    }

    /// Checks a written field that the reader does not declare.
    fn unnamed(
        &mut self,
        reader: &Normalized,
        written: &Value,
        path: &str,
    ) -> Vec<Incompatibility> {
        // The names are not matched against the pattern, so this counts as incompatible.
        if patterns(reader).next().is_some() {
            let why = "the writer includes this field, but the reader accepts only names that match a pattern";
            return vec![Incompatibility::new(path, why.to_owned())];
        }
        if is_closed(reader) {
            let why = "the writer includes this field, but the reader rejects unknown fields";
            return vec![Incompatibility::new(path, why.to_owned())];
        }
        match others(reader) {
            Some(read) => self.schema(read, written, path),
            None => Vec::new(),
        }
    }
}

/// The value by which a recursion recognizes a schema again. Fields of one type often differ only in their descriptions.
pub(super) fn identity(schema: &Value) -> Value {
    let Value::Object(keywords) = schema else {
        return schema.clone();
    };
    let kept = keywords
        .iter()
        .filter(|(keyword, _)| !ANNOTATIONS.contains(&keyword.as_str()));
    kept.map(|(keyword, value)| (keyword.clone(), value.clone()))
        .collect()
}

/// The path of a field.
pub(super) fn below(path: &str, name: &str) -> String {
    match path {
        "" => name.to_owned(),
        path => format!("{path}.{name}"),
    }
}

/// The schemas of maps whose keys follow a pattern, such as numbers.
fn patterns(schema: &Normalized) -> impl Iterator<Item = (&String, &Value)> {
    let patterns = schema.get("patternProperties").and_then(Value::as_object);
    patterns.into_iter().flatten()
}

/// Whether a reader of type `read` accepts values of type `written`.
fn takes(read: &str, written: &str) -> bool {
    read == written || (read, written) == ("number", "integer")
}

/// Returns the reason why the reader rejects a value, or `None` if it accepts the value.
fn refused(reader: &Normalized, value: &Value) -> Option<String> {
    let shown = text(value);
    if let Some(read) = values(reader) {
        let known = read.contains(&value);
        return (!known)
            .then(|| format!("the writer may produce `{shown}`, which the reader rejects"));
    }
    if let Some(read) = type_of(reader).filter(|read| !is_of(value, read)) {
        return Some(format!(
            "the writer produces `{shown}`, but the reader expects {read}"
        ));
    }
    let one = Normalized::from_iter([("const".to_owned(), value.clone())]);
    bounds(reader, &bounds_of(reader, value), "")
        .into_iter()
        .chain(same(reader, &one, ""))
        .next()
        .map(|problem| problem.why)
}

/// Keywords that don't change which payloads are valid.
const ANNOTATIONS: &[&str] = &[
    "$comment",
    "$defs",
    "$id",
    "$schema",
    "default",
    "deprecated",
    "description",
    "examples",
    "readOnly",
    "title",
    "writeOnly",
    // serde reads a set from a list with duplicates.
    "uniqueItems",
];

/// Keywords that this module compares by their meaning.
const KNOWN: &[&str] = &[
    "additionalProperties",
    "const",
    "enum",
    "items",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minItems",
    "minLength",
    "minProperties",
    "minimum",
    "patternProperties",
    "prefixItems",
    "properties",
    "required",
    "type",
    "unevaluatedProperties",
];

/// Whether a keyword is an annotation, which has no effect on which payloads are valid.
pub(super) fn is_annotation(keyword: &str) -> bool {
    ANNOTATIONS.contains(&keyword) || keyword.starts_with("x-")
}

/// Checks the reader's remaining keywords. A writer is known to be compatible only if it has the same keyword with the same
/// value.
fn same(reader: &Normalized, writer: &Normalized, path: &str) -> Vec<Incompatibility> {
    let asked = reader.iter().filter(|(keyword, asked)| {
        !KNOWN.contains(&keyword.as_str())
            && !is_annotation(keyword)
            && writer.get(*keyword) != Some(asked)
    });
    asked
        .filter_map(|(keyword, asked)| {
            let asked = text(asked);
            let why = match keyword.as_str() {
                // `bounds` compares the formats of numbers.
                "format" if type_of(reader) != Some("string") => return None,
                "format" => match writer.get("format") {
                    Some(written) => format!("the writer produces {}, but the reader expects {asked}", text(written)),
                    None => format!("the writer may produce any string, but the reader accepts only {asked}"),
                },
                // schemars allows an exponent when a decimal number is read, but not when it is written.
                "pattern" if writer.get("pattern") == Some(&asked.replace(r"([eE]\d+)?$", "$").into()) => return None,
                "pattern" => format!("the writer may produce strings that do not match {asked}, which the reader rejects"),
                other => format!(
                    "compatibility can't be determined, because the reader sets {other} to {asked}"
                ),
            };
            Some(Incompatibility::new(path, why))
        })
        .collect()
}

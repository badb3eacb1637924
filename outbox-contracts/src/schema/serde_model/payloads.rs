//! Builds the payloads of a writer: every variant, with each optional field absent and present, and with values at their limits.

use std::{collections::HashMap, rc::Rc};

use serde_json::{Value, json};

use super::shapes::{Alternative, Entries, Field, Shape, Shapes, key_range};
use crate::schema::{
    paths::{DEEPEST, below, escaped},
    values::{
        limits,
        sample::{self, UUID, size, smallest},
    },
};

/// The most values in all payloads of a message together. Any further payloads are not built.
const MOST_VALUES: usize = 200_000;
/// Longer texts and lists are not built.
const LONGEST: usize = 300;

/// The key of a map that takes any text.
pub(super) const TEXT_KEY: &str = "any key";
/// The key of a map without a note, whose keys may be UUIDs.
pub(super) const GUESSED_KEY: &str = "018f6f0e-7b5c-7cc1-9d5c-2f6a1e0b0000";

/// A value, with the alternative that the writer means by it.
#[derive(Clone)]
pub(in crate::schema) struct Payload<'s> {
    pub(super) shape: Shape,
    pub(super) meant: &'s Alternative,
    /// The value without its parts.
    own: Value,
    /// The fields, entries or items, with their keys.
    pub(super) parts: Vec<(String, Rc<Self>)>,
    /// The index of the part for whose sake the payload was built.
    focus: Option<usize>,
    /// Whether a value is at a limit, which a type's own code is likely to reject.
    pub(in crate::schema) is_extreme: bool,
    size: usize,
}

/// Builds all payloads, the smallest first. Each `filler` gives the same payloads with other texts and numbers, for a type that accepts
/// less than its schema says.
pub(in crate::schema) fn payloads(shapes: &Shapes, filler: usize) -> Vec<Payload<'_>> {
    let mut builder = Builder {
        shapes,
        filler,
        open: Vec::new(),
        smallest: HashMap::new(),
        spent: 0,
    };
    let mut all = builder.all(0);
    let mut total = 0;
    all.retain(|payload| {
        total += payload.size;
        total <= MOST_VALUES
    });
    all
}

impl<'s> Payload<'s> {
    fn new(shape: Shape, meant: &'s Alternative, own: Value) -> Self {
        Self {
            shape,
            meant,
            own,
            parts: Vec::new(),
            focus: None,
            is_extreme: false,
            size: 1,
        }
    }

    pub(in crate::schema) fn to_value(&self) -> Value {
        self.with_scalars(&|_| None)
    }

    /// The path of the value for whose sake the payload was built.
    pub(in crate::schema) fn focus(&self) -> String {
        self.trail().pop().map_or_default(|(path, ..)| path)
    }

    pub(in crate::schema) fn focus_pointer(&self) -> String {
        let part = self.focus.map(|at| &self.parts[at]);
        part.map_or_else(String::new, |(key, part)| {
            format!("/{}{}", escaped(key), part.focus_pointer())
        })
    }

    /// The values that lead to the focus, outermost first. Each has its path, the pointer of its object or list, and its key.
    pub(in crate::schema) fn trail(&self) -> Vec<(String, String, &str)> {
        let (mut path, mut pointer, mut whole) = (String::new(), String::new(), self);
        let mut trail = Vec::new();
        while let Some((key, part)) = whole.focus.map(|at| &whole.parts[at]) {
            path = whole.path_of(key, &path);
            trail.push((path.clone(), pointer.clone(), key.as_str()));
            pointer += &format!("/{}", escaped(key));
            whole = part;
        }
        trail
    }

    /// The payload in which each field has the scalar that `real` knows for its name. Variants stay the same.
    pub(in crate::schema) fn with_scalars<'v>(
        &self,
        real: &dyn Fn(&str) -> Option<&'v Value>,
    ) -> Value {
        let parts = self.parts.iter().map(|(key, part)| {
            let is_free = !part.meant.rules.contains_key("const")
                && (part.own.is_string() || part.own.is_number());
            let known = real(key).filter(|known| {
                is_free && std::mem::discriminant(*known) == std::mem::discriminant(&part.own)
            });
            (
                key,
                known.cloned().unwrap_or_else(|| part.with_scalars(real)),
            )
        });
        match self.own {
            _ if self.parts.is_empty() => self.own.clone(),
            Value::Array(_) => parts.map(|(_, item)| item).collect(),
            _ => parts.collect(),
        }
    }

    /// The path of one of the parts, given the path of this value.
    pub(super) fn path_of(&self, key: &str, path: &str) -> String {
        match self.own {
            Value::Array(_) if self.meant.prefix.is_empty() => format!("{path}[]"),
            Value::Array(_) => format!("{path}[{key}]"),
            _ if self.meant.field(key).is_some() => below(path, key),
            _ => below(path, "*"),
        }
    }

    /// Adds or replaces a part.
    fn set(&mut self, key: &str, part: Rc<Self>) -> usize {
        let known = self.parts.iter().position(|(known, _)| known == key);
        self.size -= known.map_or(0, |at| self.parts[at].1.size);
        self.size = self
            .size
            .saturating_add(part.size)
            .min(MOST_VALUES + 1)
            .max(part.size);
        self.is_extreme |= part.is_extreme;
        match known {
            Some(at) => self.parts[at].1 = part,
            None => self.parts.push((key.to_owned(), part)),
        }
        known.unwrap_or(self.parts.len() - 1)
    }

    fn focused(&self, key: &str, part: Rc<Self>) -> Self {
        let mut whole = self.clone();
        whole.focus = Some(whole.set(key, part));
        whole
    }
}

struct Builder<'s> {
    shapes: &'s Shapes,
    filler: usize,
    /// The shapes that are being varied. A type that contains itself is expanded once.
    open: Vec<Shape>,
    /// The entry is `None` while the value is being built, which ends a recursion.
    smallest: HashMap<Shape, Option<Rc<Payload<'s>>>>,
    spent: usize,
}

impl<'s> Builder<'s> {
    /// Prefers a value to null, which a reader could not lose.
    fn smallest(&mut self, shape: Shape, depth: usize) -> Option<Rc<Payload<'s>>> {
        self.spent += 1;
        if let Some(known) = self.smallest.get(&shape) {
            return known.clone();
        }
        if depth > DEEPEST || self.spent > 10 * MOST_VALUES {
            return None;
        }
        self.smallest.insert(shape, None);
        let alternatives = self.shapes.get(shape).iter();
        let (nulls, others): (Vec<_>, Vec<_>) =
            alternatives.partition(|one| one.json_type() == Some("null"));
        let mut all = others.into_iter().chain(nulls);
        let found = all.find_map(|one| self.smallest_of(shape, one, depth));
        let found = found.map(Rc::new);
        match found {
            Some(_) => self.smallest.insert(shape, found.clone()),
            None => self.smallest.remove(&shape),
        };
        found
    }

    fn smallest_of(
        &mut self,
        shape: Shape,
        one: &'s Alternative,
        depth: usize,
    ) -> Option<Payload<'s>> {
        let (own, parts) = match one.json_type() {
            _ if one.rules.contains_key("const") => (one.rules["const"].clone(), Vec::new()),
            None if one.takes_anything() => (json!({ "any": ["value"] }), Vec::new()),
            Some("object") | None => {
                let required = one.fields.iter().filter(|field| field.is_required);
                let parts = required.map(|field| (field.name.clone(), field.shape));
                (json!({}), parts.collect())
            }
            Some("array") => {
                let least = size(&one.rules, "minItems").unwrap_or(0).min(LONGEST);
                let more = least.saturating_sub(one.prefix.len());
                let more = one.items.iter().cycle().take(more);
                let items = one.prefix.iter().chain(more).enumerate();
                (
                    json!([]),
                    items.map(|(at, item)| (at.to_string(), *item)).collect(),
                )
            }
            Some(_) => (self.scalar(one)?, Vec::new()),
        };
        let mut payload = Payload::new(shape, one, own);
        for (key, part) in parts {
            payload.set(&key, self.smallest(part, depth + 1)?);
        }
        Some(payload)
    }

    fn scalar(&self, one: &Alternative) -> Option<Value> {
        match one.json_type() {
            Some("number") if self.filler > 0 => Some(json!(1)),
            Some("string") if self.filler == 0 && one.rules.contains_key("pattern") => Some(
                one.example
                    .get_or_init(|| sample::sample(&json!(one.rules)))
                    .clone(),
            ),
            _ => smallest(&one.rules, &Value::Null).nth(self.filler),
        }
    }

    fn all(&mut self, shape: Shape) -> Vec<Payload<'s>> {
        if self.open.contains(&shape) || self.open.len() > DEEPEST || self.spent > MOST_VALUES {
            return Vec::from_iter(self.smallest(shape, 0).as_deref().cloned());
        }
        self.open.push(shape);
        let mut all = Vec::new();
        for one in self.shapes.get(shape) {
            let Some(smallest) = self.smallest_of(shape, one, 0) else {
                continue;
            };
            let extreme = |own| Payload {
                is_extreme: true,
                ..Payload::new(shape, one, own)
            };
            all.push(smallest.clone());
            all.extend(extremes(one).into_iter().map(extreme));
            for field in one.fields.iter().filter(|field| !field.lacks_variant) {
                let whole = self.with_fields(&smallest, &|other| other.name == field.name);
                self.vary(&whole, &field.name, field.shape, &mut all);
            }
            self.omissions(&smallest, &mut all);
            if let Some(entries) = &one.entries {
                self.entries(&smallest, entries, &mut all);
            }
            for (at, item) in one.prefix.iter().enumerate() {
                self.vary(&smallest, &at.to_string(), *item, &mut all);
            }
            let has_items = one.prefix.is_empty() && size(&one.rules, "maxItems") != Some(0);
            if let Some(item) = one.items.filter(|_| has_items) {
                self.vary(&smallest, "0", item, &mut all);
            }
        }
        self.open.pop();
        all
    }

    /// Adds `whole` with each value of one part.
    fn vary(&mut self, whole: &Payload<'s>, key: &str, part: Shape, all: &mut Vec<Payload<'s>>) {
        for part in self.all(part) {
            self.spent += whole.parts.len() + 1;
            all.push(whole.focused(key, part.into()));
        }
    }

    /// Adds the object with all its fields, and without each optional one.
    fn omissions(&mut self, smallest: &Payload<'s>, all: &mut Vec<Payload<'s>>) {
        let fields = smallest.meant.fields.iter();
        let optional = Vec::from_iter(fields.filter(|field| !field.is_required));
        if optional.len() > 1 {
            all.push(self.with_fields(smallest, &|_| true));
        }
        for omitted in optional.iter().filter(|_| optional.len() > 2) {
            if self.spent <= MOST_VALUES {
                all.push(self.with_fields(smallest, &|field| field.name != omitted.name));
            }
        }
    }

    /// Adds the chosen fields, and those that a flattened `Option` always writes together with them.
    fn with_fields(
        &mut self,
        smallest: &Payload<'s>,
        is_chosen: &dyn Fn(&Field) -> bool,
    ) -> Payload<'s> {
        let optional = || {
            smallest
                .meant
                .fields
                .iter()
                .filter(|field| !field.is_required)
        };
        let chosen = Vec::from_iter(optional().filter(|field| is_chosen(field)));
        let mut payload = smallest.clone();
        for field in optional() {
            let is_needed = field.note.required || self.shapes.may_be_required(field);
            let needs = |chosen: &&Field| chosen.note.option == field.note.option;
            if !field.lacks_variant
                && (is_chosen(field) || is_needed && chosen.iter().any(needs))
                && let Some(part) = self.smallest(field.shape, 0)
            {
                payload.set(&field.name, part);
            }
        }
        payload
    }

    fn entries(&mut self, smallest: &Payload<'s>, entries: &Entries, all: &mut Vec<Payload<'s>>) {
        let (usual, extremes) = match entries.keys.as_deref() {
            Some("String") => (TEXT_KEY, Vec::new()),
            Some("Uuid") => (UUID, Vec::new()),
            keys => match keys.and_then(key_range) {
                Some((least, most)) => ("1", vec![least, most]),
                None if entries.has_pattern => ("1", Vec::new()),
                None => (GUESSED_KEY, Vec::new()),
            },
        };
        self.vary(
            smallest,
            entries.key.as_deref().unwrap_or(usual),
            entries.shape,
            all,
        );
        if let Some(part) = self.smallest(entries.shape, 0) {
            all.extend(extremes.into_iter().map(|key| Payload {
                is_extreme: true,
                ..smallest.focused(&key.to_string(), Rc::clone(&part))
            }));
        }
    }
}

/// The values at the limits of a scalar, which show whether another type takes all of them.
fn extremes(one: &Alternative) -> Vec<Value> {
    if one.takes_anything() {
        return vec![json!("any value"), json!(-0.5), Value::Null];
    }
    let is_float = one
        .rules
        .get("format")
        .is_some_and(|format| format == "float");
    let mut ends = limits::ends(&one.rules, if is_float { 1e38 } else { 1e300 }, LONGEST);
    ends.retain(|end| end.as_str().is_none_or(|text| text.len() <= LONGEST));
    ends
}

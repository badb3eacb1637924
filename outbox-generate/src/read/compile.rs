//! Reduces a canonical schema to shapes.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    ptr,
    sync::Arc,
};

use outbox_contracts::document::{excerpt, is_rule};
use serde_json::Value;

use super::{
    alternatives::{Alternative, Parts},
    path_of, place, variants,
};
use crate::{
    pattern::Pattern,
    shape::{Definition, Definitions, ROOT, Shape},
    validate::validate,
};

/// The work allowed for a schema, plus one step for each of its bytes. Nested alternatives multiply. Committed schema files can
/// have 50,000 parts, and each part takes several steps.
const MOST_STEPS: usize = 250_000;
/// The most steps that a schema's bytes add. Each step can leave a shape in memory.
const MOST_FURTHER_STEPS: usize = 350_000;
/// A reference with further rules is expanded in place. Once the expansion has outgrown the file, a value that takes more steps than this
/// gets a definition instead of further copies.
const LARGEST_COPY: usize = 16;
/// A usual schema has more than this many bytes for each step.
const BYTES_PER_PART: usize = 8;
const DEEPEST: usize = 64;
/// The most references and unions that a validator's stack holds for one value.
const LONGEST_CHAIN: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Compiled {
    pub(super) definitions: Definitions,
    pub(super) unchecked: BTreeSet<String>,
    pub(super) warnings: BTreeSet<String>,
    /// The places whose length is in graphemes.
    pub(super) graphemes: BTreeSet<String>,
    /// The work that the definitions took.
    pub(super) steps: usize,
}

/// A shape, or the reason why no value satisfies its rules. That is an error only if there is no other alternative.
pub(super) type Satisfiable = Result<Shape, String>;

/// Identifies the schemas that apply to a value.
type Identity = BTreeSet<*const Value>;

pub(super) struct Compiler<'r> {
    pub(super) root: &'r Value,
    pub(super) compiled: Compiled,
    /// By source.
    pub(super) patterns: BTreeMap<String, Result<Arc<Pattern>, String>>,
    /// The total size of the patterns.
    pub(super) states: usize,
    errors: BTreeSet<String>,
    /// The definitions that references have named.
    wanted: Vec<(String, Vec<&'r Value>)>,
    /// The values that enclose the current one.
    open: Vec<Identity>,
    /// The definitions that were made for schemas whose expansion contains itself, or is too large to repeat.
    shared: BTreeMap<Identity, String>,
    /// The values whose expansion took more than `LARGEST_COPY` steps.
    large: BTreeSet<Identity>,
    /// The unions that stand for a `oneOf`, with their paths.
    exclusive: Vec<(String, Shape)>,
    /// The size of the schema, without white space.
    bytes: usize,
    steps: usize,
    /// Further steps, which count against the limit but do not decide which values get a definition, and so never rename a type.
    pub(super) surcharge: usize,
    is_stopped: bool,
}

pub(super) fn compile(root: &Value) -> Result<Compiled, BTreeSet<String>> {
    let mut compiler = Compiler {
        root,
        compiled: Compiled::default(),
        patterns: BTreeMap::new(),
        states: 0,
        errors: BTreeSet::new(),
        wanted: vec![(ROOT.to_owned(), vec![root])],
        open: Vec::new(),
        shared: BTreeMap::new(),
        large: BTreeSet::new(),
        exclusive: Vec::new(),
        bytes: root.to_string().len(),
        steps: 0,
        surcharge: 0,
        is_stopped: false,
    };
    let mut definitions = Definitions::new();
    while let Some((name, schemas)) = compiler.wanted.pop() {
        if let Entry::Vacant(entry) = definitions.entry(name) {
            let shape = compiler.expanded(&schemas, &excerpt(path_of(entry.key())));
            entry.insert(Definition {
                description: description(&schemas),
                shape,
            });
        }
    }
    if definitions[ROOT].shape.is_never() {
        compiler.error(
            "",
            "no value is valid; check its `type`, `enum` and `const`",
        );
    }
    for (name, definition) in &definitions {
        for shape in definition
            .shape
            .descendants()
            .filter(|shape| matches!(shape, Shape::Union(_)))
            .chain([&definition.shape])
        {
            compiler.follow(shape, &definitions, path_of(name), 0);
        }
    }
    if !compiler.errors.is_empty() {
        return Err(compiler.errors);
    }
    let unchanged = definitions.clone();
    for definition in definitions.values_mut() {
        require_without_default(&mut definition.shape, &unchanged);
    }
    variants::tag_referenced(&mut definitions);
    for (path, union) in std::mem::take(&mut compiler.exclusive) {
        if !variants::are_distinct(&union.alternatives(&definitions)) {
            compiler.unchecked("that only one alternative", &path, " matches");
        }
    }
    Ok(Compiled {
        definitions,
        steps: compiler.steps + compiler.surcharge,
        ..compiler.compiled
    })
}

/// garde also applies its rules to a default, so a field whose default breaks them can't be omitted.
fn require_without_default(shape: &mut Shape, definitions: &Definitions) {
    if let Shape::Object(object) = shape {
        for field in &mut object.fields {
            let invalid = field.default.take_if(|default| {
                validate(&field.shape, definitions, &default.to_string()).is_err()
            });
            field.optional &= invalid.is_none();
        }
    }
    for child in shape.children_mut() {
        require_without_default(child, definitions);
    }
}

pub(super) fn description(schemas: &[&Value]) -> String {
    schemas
        .iter()
        .find_map(|schema| schema["description"].as_str())
        .unwrap_or_default()
        .to_owned()
}

impl<'r> Compiler<'r> {
    /// The shape of the values that satisfy all these schemas.
    pub(super) fn shape(&mut self, schemas: &[&'r Value], path: &str) -> Shape {
        let path = &excerpt(path);
        let mut identity = Identity::new();
        let mut schemas = schemas.to_vec();
        schemas.dedup();
        schemas.retain(|schema| {
            let matters = |keyword: &String| is_rule(keyword) || keyword.starts_with("x-outbox");
            schema
                .as_object()
                .map_or(**schema == false, |keywords| keywords.keys().any(matters))
                && identity.insert(ptr::from_ref(*schema))
        });
        if self.open.contains(&identity)
            || self.shared.contains_key(&identity)
            || (self.steps > self.bytes / BYTES_PER_PART && self.large.contains(&identity))
        {
            let name = format!("#/shared/{}/{path}", self.shared.len());
            let name = self.shared.entry(identity).or_insert(name);
            self.wanted.push((name.clone(), schemas));
            return Shape::Reference(name.clone());
        }
        if self.open.len() == DEEPEST {
            self.error(
                path,
                &format!(
                    "it is nested more than {DEEPEST} levels deep; move inner schemas to `$defs`"
                ),
            );
            return Shape::Any;
        }
        self.open.push(identity);
        let before = self.steps;
        let shape = self.expanded(&schemas, path);
        // Callers must see that no value is valid, which a reference would hide.
        let is_large = self.steps - before > LARGEST_COPY && !shape.is_never();
        self.large.extend(self.open.pop().filter(|_| is_large));
        shape
    }

    /// Counts work against the limit, and returns whether to continue.
    pub(super) fn spend(&mut self, steps: usize, path: &str) -> bool {
        let most = MOST_STEPS + self.bytes.min(MOST_FURTHER_STEPS);
        self.steps = self.steps.saturating_add(steps);
        if self.steps.saturating_add(self.surcharge) > most && !self.is_stopped {
            self.error(path, &format!("the schema expands to more than {most} parts; combine fewer `anyOf`, `oneOf` and `allOf` for one value"));
            self.is_stopped = true;
        }
        !self.is_stopped
    }

    /// Counts a text that is copied into a shape.
    pub(super) fn spend_on(&mut self, text: &str, path: &str) -> bool {
        // Generated code indents each line of a comment.
        self.surcharge += text.matches('\n').count() / 4;
        self.spend(text.len() / 64, path)
    }

    pub(super) fn error(&mut self, path: &str, what: &str) {
        // Beyond the limit, shapes are incomplete, and their errors would mislead.
        if !self.is_stopped {
            self.errors.insert(format!("{}: {what}", place(path)));
        }
    }

    pub(super) fn unchecked(&mut self, rule: &str, path: &str, remark: &str) {
        self.compiled
            .unchecked
            .insert(format!("{rule} of {}{remark}", place(path)));
    }

    /// Like `shape`, but never makes a definition for the value itself.
    pub(super) fn expanded(&mut self, schemas: &[&'r Value], path: &str) -> Shape {
        let mut shapes = Vec::new();
        let mut reasons = Vec::new();
        let (alternatives, has_one_of) = self.alternatives(schemas, path);
        let is_exclusive = has_one_of && alternatives.len() > 1;
        for alternative in alternatives {
            match alternative {
                _ if self.is_stopped => break,
                Alternative::Reference(name, target) => {
                    self.wanted.push((name.to_owned(), vec![target]));
                    shapes.push(Shape::Reference(name.to_owned()));
                }
                Alternative::All(parts) => {
                    for shape in self.of_each_type(&parts, path) {
                        shapes.extend(shape.map_err(|reason| reasons.push(reason)));
                    }
                }
            }
        }
        // Several schemas may contradict each other on purpose, to rule out one alternative of an enclosing union.
        if let ([], [_], [reason, ..]) = (&shapes[..], schemas, &reasons[..]) {
            self.error(path, reason);
            return Shape::Any;
        }
        let has_fallback = self.reserve_tags(&mut shapes, path);
        let union = variants::union(shapes);
        if is_exclusive && !has_fallback {
            self.exclusive.push((path.to_owned(), union.clone()));
        }
        union
    }

    fn of_each_type(&mut self, parts: &Parts<'r>, path: &str) -> Vec<Satisfiable> {
        let types = parts.types().unwrap_or_else(|| {
            if parts.has_typed_rules() {
                vec!["object", "array", "string", "number", "boolean", "null"]
            } else {
                vec!["any"]
            }
        });
        if types.is_empty() {
            return vec![Err(
                "no value is valid, because its schemas have no `type` in common".to_owned(),
            )];
        }
        self.list_unknown_formats(parts, &types, path);
        let shapes = Vec::from_iter(types.into_iter().map(|name| match name {
            "null" => Ok(Shape::Null),
            "boolean" => Ok(Shape::Boolean),
            "integer" => super::numbers::integer(parts),
            "number" => super::numbers::float(parts),
            "string" => self.text(parts, path),
            "array" => self.array(parts, path),
            "object" => self.object(parts, path),
            _ => Ok(Shape::Any),
        }));
        self.literals(parts, shapes, path)
    }

    /// Checks that following references and unions soon reaches other shapes.
    fn follow(&mut self, shape: &Shape, definitions: &Definitions, path: &str, depth: usize) {
        match shape {
            _ if !self.spend(1, path) => {}
            _ if depth > LONGEST_CHAIN => {
                self.error(path, &format!("more than {LONGEST_CHAIN} nested references and unions describe one value; refer to the last one directly"));
                self.is_stopped = true;
            }
            Shape::Reference(name) => {
                self.follow(&definitions[name].shape, definitions, path, depth + 1)
            }
            Shape::Union(shapes) => shapes
                .iter()
                .for_each(|shape| self.follow(shape, definitions, path, depth + 1)),
            _ => {}
        }
    }
}

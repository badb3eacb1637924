//! Remembers the alternatives of each schema during a walk. Types that refer to each other repeat a few schemas on thousands of paths.

use std::{cell::OnceCell, collections::HashMap, rc::Rc};

use serde_json::Value;

use super::sample::{FILLERS, smallest_with};
use crate::schema::{
    normalize::{Normalized, normalize},
    paths::identity,
};

/// The schemas that a walk has met.
pub(super) struct Known<'r> {
    root: &'r Value,
    schemas: HashMap<Value, Rc<Described<'r>>>,
    identities: HashMap<Value, usize>,
}

/// The schema of a value.
pub(in crate::schema) struct Described<'r> {
    /// The same for all schemas with one [`identity`].
    pub(super) id: usize,
    schema: Value,
    root: &'r Value,
    forms: OnceCell<Vec<Form<'r>>>,
}

/// One alternative of a value.
pub(in crate::schema) struct Form<'r> {
    pub(in crate::schema) schema: Rc<Normalized>,
    root: &'r Value,
    smallest: [OnceCell<Option<Value>>; FILLERS.len()],
}

impl<'r> Known<'r> {
    pub(super) fn new(root: &'r Value) -> Self {
        Self {
            root,
            schemas: HashMap::new(),
            identities: HashMap::new(),
        }
    }

    pub(super) fn get(&mut self, schema: &Value) -> Rc<Described<'r>> {
        if let Some(known) = self.schemas.get(schema) {
            return Rc::clone(known);
        }
        let next = self.identities.len();
        let described = Rc::new(Described {
            id: *self.identities.entry(identity(schema)).or_insert(next),
            schema: schema.clone(),
            root: self.root,
            forms: OnceCell::new(),
        });
        self.schemas.insert(schema.clone(), Rc::clone(&described));
        described
    }
}

impl<'r> Described<'r> {
    pub(in crate::schema) fn forms(&self) -> &[Form<'r>] {
        self.forms.get_or_init(|| {
            let alternatives = normalize(&self.schema, self.root).into_iter();
            Vec::from_iter(alternatives.map(|schema| Form {
                schema: Rc::new(schema),
                root: self.root,
                smallest: Default::default(),
            }))
        })
    }
}

impl Form<'_> {
    /// Values that have only the required parts, one for each filler.
    pub(in crate::schema) fn smallest(&self) -> impl Iterator<Item = Value> {
        let slots = self.smallest.iter().zip(FILLERS);
        slots.filter_map(|(slot, filler)| {
            slot.get_or_init(|| smallest_with(&self.schema, self.root, filler))
                .clone()
        })
    }
}

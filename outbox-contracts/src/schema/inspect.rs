//! Builds the full form of a schema from a Rust type: from its declarations, and by probing and tracing it.

use std::cell::Cell;

use serde_json::Value;

use super::{
    Code, Declaration, Schema, Terms, Trace, Tracer,
    inventory::{Inventory, Origin, Site},
    probe::{buffered, places, samples},
    types,
};

/// A message type that is being inspected. No method may panic.
pub trait Subject {
    /// Decodes a payload. Returns the messages of garde's rules that it violates, or serde's error.
    fn decode(&self, payload: &Value) -> Result<Vec<String>, String>;
    /// Decodes a payload, and serializes it again.
    fn rewrite(&self, payload: &Value) -> Option<Value>;
    /// Decodes a payload, serializes it, and decodes that very text. Returns serde's error for the last step.
    fn read_back(&self, payload: &Value) -> Result<(), String> {
        let written = self.rewrite(payload);
        written.map_or(Ok(()), |written| self.decode(&written).map(drop))
    }
    /// Decodes a payload from a tracer, and returns whether that succeeded.
    fn trace(&self, tracer: Tracer<'_>) -> bool;
    /// Whether a payload decodes and passes all validation, including a `validate` function.
    fn is_valid(&self, payload: &Value) -> bool;
    /// Decodes a payload, and returns its key and its tenant.
    fn key_and_tenant(&self, payload: &Value) -> Option<(Option<String>, Option<String>)>;
}

/// The types that a service vouches for, by their names without modules.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Trust {
    /// The types without custom code.
    pub plain: Vec<String>,
    /// The types whose custom code does not change.
    pub stable: Vec<String>,
}

impl Schema {
    /// Returns the full form of the schema. The first declaration is the message's.
    ///
    /// With `trust`, the result is for a service file, which also records samples and the types that can't be inspected.
    #[must_use]
    pub fn inspected(
        mut self,
        mut terms: Terms,
        subject: &dyn Subject,
        declarations: &[Declaration],
        trust: Option<&Trust>,
    ) -> Self {
        let places = places::all(&self.reads, &|payload| subject.decode(payload).is_ok());
        let open_tags = buffered::open_fallbacks(&mut self.reads, subject);
        let trace = Trace::default();
        let is_traced = Cell::new(true);
        let decode = |payload: &Value| {
            let violated = subject.decode(payload).ok()?;
            is_traced.set(is_traced.get() && subject.trace(trace.of(payload)));
            Some(violated)
        };
        let found = self.probe(
            &decode,
            &|text| subject.rewrite(&text.parse().ok()?),
            &open_tags,
        );
        // If the tracer fails on a payload that serde_json reads, it has missed the rest of that payload.
        let visits = if is_traced.get() {
            trace.into_visits(&self)
        } else {
            Vec::new()
        };
        let (mut inventory, opaque) = types::inventory(declarations, &visits, found);
        self.set_unreadable_paths(&self.unreadable_despite(&opaque, subject));
        inventory.closed = buffered::closed_objects(&places, subject);
        let is_inspected = |site: &Site| site.origin != Origin::Uninspected;
        inventory.sites.retain(|site| {
            is_inspected(site) || trust.is_some_and(|trust| !trust.plain.contains(&site.owner))
        });
        terms.custom.clear();
        terms.add(
            inventory
                .sites
                .iter()
                .filter(|site| is_inspected(site))
                .map(Site::custom),
        );
        if let Some(trust) = trust {
            for site in inventory.sites.iter_mut().chain(&mut inventory.keys) {
                site.stable = trust.stable.contains(&site.owner);
            }
            // `validate` and key functions may not expect generated values, so they run only at the user's request.
            for site in &mut inventory.sites {
                if !site.is_known() && (site.stable || site.kind != Code::Validate) {
                    samples::of_code(site, &places, subject);
                }
            }
            for site in inventory.keys.iter_mut().filter(|site| site.stable) {
                samples::of_key(site, &places, subject);
            }
        }
        self.set_inventory(&inventory);
        self.terms = Some(terms);
        self
    }

    /// Records that the user vouches for the code that belongs to the message as a whole, such as a forward's `encode` function.
    pub fn mark_stable(&mut self) {
        self.set_inventory(&Inventory {
            stable: true,
            ..self.inventory()
        });
    }

    /// Removes what `inspected` has added, apart from the keywords of rules.
    pub(super) fn forget_inspection(&mut self) {
        self.set_inventory(&Inventory::default());
        buffered::forget_fields(&mut self.reads);
    }
}

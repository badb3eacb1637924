//! Builds the full form of a schema from a Rust type: from its declarations, and by probing and tracing it.

use std::cell::Cell;

use serde_json::Value;

use super::{
    Declaration, Schema, Terms, Trace, Tracer,
    inventory::{Inventory, Origin, Site},
    omissions,
    paths::is_same_place,
    probe::{buffered, results},
    types,
    values::{limits::is_long, places},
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
    /// The committed sample.
    fn sample(&self) -> Option<Value> {
        None
    }
}

impl Schema {
    /// Returns the full form of the schema. The first declaration is the message's.
    ///
    /// A service file also records samples and the types that can't be inspected.
    #[must_use]
    pub fn inspected(
        mut self,
        mut terms: Terms,
        subject: &dyn Subject,
        declarations: &[Declaration],
        is_for_service: bool,
    ) -> Self {
        let places = places::all(&self.reads, &|payload| subject.decode(payload).is_ok());
        let open_tags = buffered::open_fallbacks(&mut self.reads, subject);
        let (code, needs_trace) = types::declared_code(declarations);
        let trace = Trace::default();
        let is_traced = Cell::new(true);
        let decode = |payload: &Value| {
            let violated = subject.decode(payload).ok()?;
            if needs_trace && !is_long(payload) {
                is_traced.set(is_traced.get() && subject.trace(trace.of(payload)));
            }
            Some(violated)
        };
        let found = self.probe(
            &decode,
            &|payload| subject.rewrite(payload),
            &open_tags,
            &code,
        );
        // If the tracer fails on a payload that serde_json reads, it has missed the rest of that payload.
        let visits = if needs_trace && is_traced.get() {
            trace.into_visits(&self)
        } else {
            Vec::new()
        };
        let is_time = |path: &str| {
            let mut times = places.iter().filter(|place| {
                place
                    .schema
                    .get("format")
                    .is_some_and(|format| format == "date-time")
            });
            times.any(|place| is_same_place(&place.path, path))
        };
        let (mut inventory, opaque) = types::inventory(declarations, &visits, found, &is_time);
        let mut unreadable = types::unbufferable(declarations);
        if unreadable.is_empty() {
            unreadable = self.unreadable_despite(&opaque, subject);
        }
        let omitted = buffered::omitted_variants(&places, subject);
        let defaults = omissions::defaults(&self.writes, &places, subject);
        self.edit_root_note(|note| {
            (note.unreadable, note.omitted) = (unreadable.clone(), omitted.clone());
            note.defaults.clone_from(&defaults);
        });
        inventory.closed = buffered::closed_objects(&places, subject);
        let is_inspected = |site: &Site| site.origin != Origin::Uninspected;
        inventory
            .sites
            .retain(|site| is_inspected(site) || is_for_service);
        terms.custom.clear();
        terms.add(
            inventory
                .sites
                .iter()
                .filter(|site| is_inspected(site))
                .map(Site::custom),
        );
        if is_for_service {
            let mut places = places;
            places.extend(results::in_sample(
                &places,
                subject.sample().as_ref(),
                &|payload| subject.is_valid(payload),
            ));
            for site in inventory.sites.iter_mut().filter(|site| !site.is_known()) {
                results::of_code(site, &places, subject);
            }
            for site in inventory.keys.iter_mut().filter(|site| !site.is_known()) {
                results::of_key(site, &places, subject);
            }
        }
        self.set_inventory(&inventory);
        self.terms = Some(terms);
        self
    }

    /// Removes what `inspected` has added, apart from the keywords of rules.
    pub(super) fn forget_inspection(&mut self) {
        self.set_inventory(&Inventory::default());
        buffered::forget_fields(&mut self.reads);
    }
}

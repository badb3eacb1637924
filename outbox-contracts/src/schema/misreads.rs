//! The incompatibilities that only the inventories of two schemas show.

use serde_json::{Value, json};

use super::{
    Change, Code, Incompatibility, Schema,
    advice::Step,
    compatibility::below,
    inventory::{Origin, Site, Variants, can_coincide, is_same_place},
    normalize::{others, properties, values},
    probe::places,
};

impl Schema {
    /// Finds the payloads of `writer` that this schema's type rejects or misunderstands, although its JSON Schema allows them.
    #[must_use]
    pub fn misreads(&self, writer: &Self) -> Vec<Incompatibility> {
        self.misread_values(writer)
            .into_iter()
            .map(|(problem, _)| problem)
            .collect()
    }

    /// Like `misreads`, with the variants in which each problem occurs.
    pub(crate) fn misread_values(&self, writer: &Self) -> Vec<(Incompatibility, Variants)> {
        let mut problems = Vec::new();
        for (site, written, read) in
            writer.differing_units(Code::Serialize, self, Code::Deserialize)
        {
            let why = format!("the writer counts the time in {written}, but the reader in {read}");
            problems.push((Incompatibility::new(&site.field, why), site.variants));
        }
        for closed in self.inventory().closed {
            let objects = places::at(&writer.writes, &closed.field);
            for object in objects
                .iter()
                .filter(|object| can_coincide(&object.variants, &closed.variants))
            {
                let is_map = others(&object.schema).is_some()
                    || object.schema.contains_key("patternProperties");
                let names = properties(&object.schema)
                    .map(|(name, _)| name)
                    .filter(|name| !closed.fields.contains(name));
                for name in names.map(String::as_str).chain(is_map.then_some("*")) {
                    let why =
                        "the writer includes this field, but the reader rejects unknown fields";
                    problems.push((
                        Incompatibility::new(&below(&closed.field, name), why.to_owned()),
                        closed.variants.clone(),
                    ));
                }
            }
        }
        problems.dedup_by(|one, other| one.0 == other.0);
        problems
    }

    /// Generates a payload that this schema publishes, and that has a value at `path`.
    pub(crate) fn payload_with(&self, path: &str, variants: &Variants) -> Option<Value> {
        let payload = places::payload_with(&self.writes, path, variants)?;
        let only = Self::new(
            &self.topic,
            self.version,
            json!({ "const": payload }),
            self.writes.clone(),
        );
        only.compare(&only).is_empty().then_some(payload)
    }

    /// Finds the Unix times for which two schemas have different units. Returns this schema's site and both units.
    pub(crate) fn differing_units(
        &self,
        kind: Code,
        other: &Self,
        other_kind: Code,
    ) -> Vec<(Site, String, String)> {
        let units = |schema: &Self, kind: Code| {
            // Tracing sees only the decoding half of a `with` module, which then stands for both halves.
            let sites = schema
                .inventory()
                .sites
                .into_iter()
                .filter(|site| site.kind == kind || site.origin != Origin::Library);
            Vec::from_iter(sites.filter_map(|site| Some((site.unit.clone()?, site))))
        };
        let theirs = units(other, other_kind);
        let differing = units(self, kind).into_iter().filter_map(|(unit, site)| {
            let (other_unit, _) = theirs.iter().find(|(other_unit, other)| {
                *other_unit != unit
                    && is_same_place(&site.field, &other.field)
                    && can_coincide(&site.variants, &other.variants)
            })?;
            Some((site, unit, other_unit.clone()))
        });
        differing.collect()
    }

    /// False if the schema shows that no published payload is in these variants.
    pub(crate) fn may_write(&self, variants: &Variants) -> bool {
        variants.iter().all(|(tag, name)| {
            let tags = places::at(&self.writes, tag);
            tags.is_empty()
                || tags.iter().any(|tag| {
                    values(&tag.schema).is_none_or(|names| names.iter().any(|one| *one == name))
                })
        })
    }

    /// Lists the places at which a newer schema names other code.
    pub(super) fn code_changes(&self, newer: &Self) -> Vec<Change> {
        let old = self.inventory();
        let new = newer.inventory();
        let mut changes = Vec::new();
        for (old, new) in [(old.sites, new.sites), (old.keys, new.keys)] {
            for was in old
                .iter()
                .filter(|was| !new.iter().any(|is| was.matches(is)))
            {
                let Some(is) = new
                    .iter()
                    .find(|is| was.has_place_of(is) && (was.unit.is_none() || is.unit.is_none()))
                else {
                    continue;
                };
                let what = format!("the code changed from `{}` to `{}`", was.code, is.code);
                let step = Step::Caution(
                    "a schema can't show whom this breaks; rehearse the stored messages before you deploy",
                );
                changes.push(Change {
                    path: was.field.clone(),
                    ..Change::of_term(what, step)
                });
            }
        }
        changes
    }
}

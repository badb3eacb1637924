//! The incompatibilities that only the inventories of code and the notes on serde show.

use std::ptr;

use serde_json::{Value, json};

use super::{
    Change, Code, Custom, Fields, Incompatibility, Schema,
    advice::Edit,
    changes::put,
    has_rules,
    inventory::{Origin, Site, Variants, can_coincide},
    normalize::{others, properties, type_of, values},
    paths::{below, is_same_place, is_within, split},
    serde_model::{Exchange, Harm, is_key_type},
    values::places,
};

impl Schema {
    /// Finds the recorded facts in which `writer` and this reader disagree: the unit of a time, an omitted default, and unknown fields.
    #[must_use]
    pub fn conflicts(&self, writer: &Self) -> Vec<Incompatibility> {
        self.conflicts_by_variant(writer)
            .into_iter()
            .map(|(problem, _)| problem)
            .collect()
    }

    /// Finds the payloads of `writer` on which serde fails or falls back, as far as the notes of both schemas show.
    #[must_use]
    pub fn fallbacks(&self, writer: &Self) -> Vec<Incompatibility> {
        let mut found = self.misreadings(writer, &[]);
        found.retain(|one| matches!(one.harm, Harm::Rejected | Harm::Lost));
        let problems = found.into_iter();
        problems
            .map(|one| Incompatibility::new(&one.path, one.why))
            .collect()
    }

    /// Like `conflicts`, with the variants in which each problem occurs.
    pub(crate) fn conflicts_by_variant(&self, writer: &Self) -> Vec<(Incompatibility, Variants)> {
        let mut problems = Vec::new();
        for (site, written, read) in
            writer.differing_units(Code::Serialize, self, Code::Deserialize)
        {
            let why = format!("the writer counts the time in {written}, but the reader in {read}");
            problems.push((Incompatibility::new(&site.field, why), site.variants));
        }
        let omitted = self.root_note().omitted;
        for (path, written) in writer.root_note().omitted {
            if let Some(read) = omitted.get(&path).filter(|read| **read != written) {
                let why =
                    format!("the writer omits `{written}`, for which the reader takes `{read}`");
                problems.push((Incompatibility::new(&path, why), Variants::new()));
            }
        }
        let omissions = self.conflicting_omissions(writer).into_iter();
        problems.extend(omissions.map(|problem| (problem, Variants::new())));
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

    /// Lists the places at which a newer schema has other code, if values of both builds reach it.
    pub(super) fn code_changes(&self, newer: &Self) -> Vec<Change> {
        let caution =
            |what| Change::of_term(what, Edit::Unproved("a schema can't show whom this breaks"));
        // A later release may be able to probe more of the same type.
        let is_probed_further = |custom: &Custom| {
            custom.kind == Code::Unprobed
                && !newer.terms().custom.contains(custom)
                && self.short() == newer.short()
        };
        let mut changes = Vec::new();
        for (one, other, verb) in [(newer, self, "added"), (self, newer, "removed")] {
            let sites = one.sites();
            let mut own = one.terms().custom.clone();
            own.retain(|custom| {
                let mut sites = sites.iter().filter(|site| site.custom() == *custom);
                !other.terms().custom.contains(custom)
                    && !is_probed_further(custom)
                    && sites.any(|site| {
                        one.may_surprise(site, other)
                            || ptr::eq(one, self) && self.may_require(site)
                    })
            });
            changes.extend(own.iter().map(|custom| Change {
                path: custom.field.clone(),
                ..caution(format!("{custom} was {verb}"))
            }));
        }
        let old = self.inventory();
        let new = newer.inventory();
        for (old, new) in [(old.sites, new.sites), (old.keys, new.keys)] {
            for was in old
                .iter()
                .filter(|was| !new.iter().any(|is| was.matches(is)))
            {
                let replaces = |is: &&Site| {
                    was.has_place_of(is)
                        && (was.unit.is_none() || is.unit.is_none())
                        && (self.may_surprise(was, newer) || newer.may_surprise(is, self))
                };
                changes.extend(new.iter().find(replaces).map(|is| Change {
                    path: was.field.clone(),
                    ..caution(format!(
                        "the code changed from `{}` to `{}`",
                        was.code, is.code
                    ))
                }));
            }
        }
        changes
    }

    /// Whether code lies within a field that the writer lacks, and whose default is empty.
    pub(crate) fn is_unreached(&self, site: &Site, written: &Fields) -> bool {
        let wholes = site.field.match_indices(['.', '[']);
        // A rule on the field itself runs on its default, but what probing has missed concerns only its values.
        let own = (site.kind == Code::Unprobed).then_some(&*site.field);
        wholes
            .map(|(end, _)| &site.field[..end])
            .chain(own)
            .find(|whole| !written.includes(whole))
            .is_some_and(|whole| {
                let places = places::at(&self.reads, whole);
                let is_empty = |place: &places::Place| match place.schema.get("default") {
                    Some(default) => {
                        *default == json!([])
                            || *default == json!({}) && properties(&place.schema).next().is_none()
                    }
                    None => type_of(&place.schema) == Some("null"),
                };
                places.iter().any(is_empty)
                    && places
                        .iter()
                        .all(|place| is_empty(place) || !place.schema.contains_key("default"))
            })
    }

    /// Whether a site belongs to a field with aliases, none of which `writer` can write. The field then reads as if it had none.
    pub(crate) fn has_unused_aliases(&self, site: &Site, writer: &Self) -> bool {
        if site.origin != Origin::Alias {
            return false;
        }
        let (object, _) = split(&site.field);
        let is_declared = |path: &String| {
            let places = places::at(&self.reads, path);
            places.iter().any(|place| place.path == *path)
        };
        // The site lists all names of the field, and the schema only its own.
        let paths = site.code.split(", ").map(|name| below(object, name));
        let (own, aliases): (Vec<_>, Vec<_>) = paths.partition(is_declared);
        let written = places::at(&writer.writes, object);
        own.len() <= 1
            && !written.is_empty()
            && written.iter().all(|place| type_of(&place.schema).is_some())
            && aliases
                .iter()
                .all(|path| places::at(&writer.writes, path).is_empty())
    }

    /// Marks the variants that this schema still reads without writing them, and that `newer` rejects.
    pub(super) fn caution_about_variants(&self, newer: &Self, changes: &mut [Change]) {
        if changes.iter().any(Change::is_breaking) {
            return;
        }
        let is_removed = |change: &&mut Change| {
            matches!(change.edit, Edit::Removed(_)) && change.edit.variant().is_some()
        };
        let rejected = std::cell::LazyCell::new(|| newer.rejects(&self.as_writer(newer)));
        for change in changes.iter_mut().filter(is_removed) {
            if rejected
                .iter()
                .any(|problem| is_within(&problem.path, &change.path))
            {
                change.edit =
                    Edit::Unproved("a stored message with this variant would become a dead letter");
            }
        }
    }

    /// Whether a site is only the type of a map's keys, which the notes of both schemas judge.
    pub(crate) fn has_noted_key(&self, site: &Site, other: &Self) -> bool {
        site.origin == Origin::Library
            && is_key_type(&site.code)
            && self.has_notes()
            && other.has_notes()
    }

    /// Whether a function may make serde require an `Option`, and no note would say so.
    fn may_require(&self, site: &Site) -> bool {
        (site.kind, site.origin) == (Code::Deserialize, Origin::User)
            && !site.typed
            && (!self.has_notes() || site.code.is_empty())
    }

    /// False if code that only this schema has is known to be harmless for another build, or is judged by the notes.
    fn may_surprise(&self, site: &Site, other: &Self) -> bool {
        if site.kind == Code::Unprobed && !has_rules(&self.reads)
            || self.is_unreached(site, &Fields::of(&other.writes))
        {
            return false;
        }
        if site.origin == Origin::Alias {
            // The alias of a skipped field is never read.
            let read = Fields::of(&self.reads);
            let is_read = |one: &Site| one.code == site.code && read.includes(&one.field);
            return !self.has_notes() && self.sites().iter().any(is_read);
        }
        if self.has_noted_key(site, other) {
            return false;
        }
        // A rule also runs on a field's default, and an alias reads another field.
        let needs_value = matches!(
            site.kind,
            Code::Deserialize | Code::Serialize | Code::Unprobed
        ) && site.code != "alias";
        !needs_value
            || places::at(&other.writes, &site.field)
                .iter()
                .any(|place| can_coincide(&place.variants, &site.variants))
    }
}

/// Marks the changes by which serde would misread a payload, although the JSON Schemas allow it.
pub(super) fn add_misreadings(changes: &mut Vec<Change>, older: &Schema, newer: &Schema) {
    type Side = fn(&mut Change) -> &mut Option<String>;
    let backward: Side = |change| &mut change.backward;
    let forward: Side = |change| &mut change.forward;
    for (reader, writer, side) in [(newer, older, backward), (older, newer, forward)] {
        for found in reader.misreadings(
            writer,
            &[Exchange {
                reader: older,
                writer: older,
            }],
        ) {
            let advice = match found.harm {
                Harm::Undecided => "; accept the unchanged type first, which records that",
                _ => "",
            };
            put(
                changes,
                Incompatibility::new(&found.path, found.why + advice),
                side,
            );
        }
    }
    changes.sort_by(|one, other| one.path.cmp(&other.path));
}

//! Decides which of a reader's alternatives is the variant that a writer means.

use std::collections::BTreeSet;

use super::shapes::Alternative;

/// The alternatives of one value on both sides, and the one that the writer means.
pub(super) struct Pairing<'w, 'r> {
    pub(super) meant: &'w Alternative,
    pub(super) written: &'w [Alternative],
    pub(super) read: &'r [Alternative],
}

impl<'r> Pairing<'_, 'r> {
    /// The reader's alternative for the same variant. Variants correspond by their names, and otherwise by their fields, as for a renamed
    /// untagged variant or a file without notes. Of equal candidates, serde's choice wins.
    pub(super) fn counterpart(&self, chosen: Option<&'r Alternative>) -> Option<&'r Alternative> {
        let meant = self.meant;
        let is_identified = !meant.names.is_empty() || self.read.len() == 1;
        if is_identified && chosen.is_some_and(|chosen| chosen.names == meant.names) {
            return chosen;
        }
        let of_reader = names(self.read);
        let shared = Vec::from_iter(meant.names.iter().filter(|name| of_reader.contains(name)));
        let has_same_kind = |one: &Alternative| {
            if shared.is_empty() {
                !one.is_tagged() && !meant.is_tagged() && one.json_type() == meant.json_type()
            } else {
                shared.iter().all(|name| one.names.contains(*name))
            }
        };
        let score = |one: &Alternative| {
            if !shared.is_empty() && one.untagged.is_subset(&meant.names) {
                usize::MAX
            } else {
                similarity(meant, one)
            }
        };
        let others = self.other_names();
        let candidates = self.read.iter().rev().chain(chosen);
        candidates
            .filter(|one| has_same_kind(one) && !one.names.iter().any(|name| others.contains(name)))
            .filter(|one| !shared.is_empty() || chosen.is_none() || score(one) > 0)
            .max_by_key(|one| score(one))
    }

    /// Whether a variant that the reader lacks arrives as an ordinary variant, reaches a catch-all only because it was renamed, or
    /// takes a known variant there.
    pub(super) fn is_replaced(&self, chosen: &Alternative) -> bool {
        let meant = self.meant;
        if meant.is_tagged() {
            let [of_writer, of_reader] = [names(self.written), names(self.read)];
            let is_unknown_to_writer = |one: &Alternative| {
                let mut tags = one.names.difference(&one.untagged);
                one.id != chosen.id && tags.any(|name| !of_writer.contains(name))
            };
            // An unknown variant of an inner enum can take a known variant of the outer one with it.
            let is_lost = |name: &String| of_reader.contains(name) && !chosen.names.contains(name);
            return meant.names.iter().any(is_lost)
                || meant.names.iter().any(|name| !of_reader.contains(name))
                    && !chosen.is_other
                    && self.read.iter().any(is_unknown_to_writer);
        }
        // The `None` of a removed `Option` would arrive as a value.
        if meant.is_none() {
            return chosen.takes_anything() && !chosen.names.is_empty();
        }
        let is_empty_struct = chosen.json_type() == Some("object")
            && chosen.fields.is_empty()
            && chosen.entries.is_none()
            && !chosen.is_closed;
        let is_catch_all = chosen.takes_anything()
            || is_empty_struct
            || self.read.iter().any(Alternative::is_tagged);
        let others = self.other_names();
        !is_catch_all
            && !meant.names.is_empty()
            && chosen.names.iter().any(|name| others.contains(name))
    }

    /// The names of the variants that the writer has, but does not mean.
    fn other_names(&self) -> BTreeSet<&String> {
        let mut others = names(self.written);
        others.retain(|name| !self.meant.names.contains(*name));
        others
    }
}

fn names(alternatives: &[Alternative]) -> BTreeSet<&String> {
    alternatives.iter().flat_map(|one| &one.names).collect()
}

/// The share of the fields that both alternatives have, in thousandths. Values without fields are alike only if their formats are.
fn similarity(one: &Alternative, other: &Alternative) -> usize {
    let shared = one
        .fields
        .iter()
        .filter(|field| other.field(&field.name).is_some());
    let shared = shared.count();
    let all = one.fields.len() + other.fields.len() - shared;
    let has_same_format = one.rules.get("format") == other.rules.get("format");
    (1000 * shared)
        .checked_div(all)
        .unwrap_or(usize::from(has_same_format))
}

//! Compares two arrays: their lengths, and the items at each position.

use super::{Comparison, Example, Problem, branch::Branch};

impl<'s> Comparison<'s> {
    pub(super) fn arrays(
        &self,
        reader: &Branch<'s>,
        writer: &Branch<'s>,
        path: &str,
    ) -> Vec<Problem> {
        let read = self.item_counts(reader);
        let written = self.item_counts(writer);
        let mut problems = sizes(read, written, "items", path, |length| {
            self.array(writer, length, None)
        });
        // All items after the longer prefix have the same schemas, so the first of them stands for the rest.
        let rest = reader.prefix().max(writer.prefix());
        for at in (0..=rest).take_while(|at| (*at as u64) < read.1.min(written.1)) {
            let path = if at == rest {
                format!("{path}[]")
            } else {
                format!("{path}[{at}]")
            };
            let found = self.schemas(&reader.item(at).possible, &writer.item(at).certain, &path);
            problems.extend(found.into_iter().map(|problem| {
                problem.wrapped(|item| self.array(writer, at as u64 + 1, Some((at, item))))
            }));
        }
        problems
    }

    /// The least and the most items. An array ends before a position that allows no value.
    pub(super) fn item_counts(&self, array: &Branch<'s>) -> (u64, u64) {
        let (least, most) = array.sizes("minItems", "maxItems");
        let end = (0..=array.prefix())
            .find(|at| !self.spend(1) || self.branches(&array.item(*at).certain).is_empty());
        (least, end.map_or(most, |end| most.min(end as u64)))
    }
}

impl Branch<'_> {
    pub(super) fn is_set(&self) -> bool {
        self.all("uniqueItems").any(|unique| *unique.schema == true)
    }
}

/// Compares the least and the most items or entries. `build` builds a value of at least the given size.
pub(super) fn sizes(
    (least, most): (u64, u64),
    written: (u64, u64),
    unit: &str,
    path: &str,
    build: impl Fn(u64) -> Example,
) -> Vec<Problem> {
    let fewer = (written.0 < least)
        .then(|| Problem::rejected(path, format!("fewer than {least} {unit}"), build(0)));
    let more = (written.1 > most)
        .then(|| Problem::rejected(path, format!("more than {most} {unit}"), build(most + 1)));
    fewer.into_iter().chain(more).collect()
}

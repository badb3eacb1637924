//! The shapes of strings.

use std::{collections::BTreeSet, sync::Arc};

use outbox_contracts::document::{LONGEST_PATTERN, excerpt, format_patterns};
use regex_syntax::ast::ErrorKind;
use serde_json::Value;

use super::{
    alternatives::Parts,
    compile::{Compiler, Satisfiable},
    numbers, place,
};
use crate::{
    pattern::Pattern,
    shape::{Shape, Unit},
};

const UNIT: &str = "x-outbox-length-unit";
/// The limit on all patterns of a message together, with their repetitions written out.
const MOST_STATES: usize = 1_000_000;
/// The steps that each distinct pattern counts as, because its matcher can take tens of kilobytes.
const STEPS_PER_PATTERN: usize = 100;

impl Compiler<'_> {
    pub(super) fn text(&mut self, parts: &Parts<'_>, path: &str) -> Satisfiable {
        let texts = |keyword| BTreeSet::from_iter(parts.all(keyword).filter_map(Value::as_str));
        let units = texts(UNIT);
        let formats = texts("format");
        let sources = texts("pattern");
        let mut size = numbers::size(parts, ["minLength", "maxLength"])?;
        if units.len() > 1 {
            self.error(
                path,
                &format!("two schemas give it different values for `{UNIT}`; keep one of them"),
            );
        }
        let unit = match units.first().copied() {
            Some("bytes") => Unit::Bytes,
            Some("utf16-units") => Unit::Utf16,
            Some("graphemes") => {
                self.compiled.graphemes.insert(place(path));
                size.max = None;
                Unit::Characters
            }
            _ => Unit::Characters,
        };
        let mut patterns = Vec::new();
        for &format in &formats {
            let hint = match format {
                "time" | "date-time" => ", with `Z` or an offset from UTC",
                _ => "",
            };
            for source in format_patterns(format) {
                let reason = format!("must have the format {format}{hint}");
                patterns.extend(self.pattern_with(&format!("^(?:{source})$"), reason, path));
            }
        }
        patterns.extend(
            sources
                .iter()
                .filter_map(|source| self.pattern(source, path)),
        );
        for format in &formats {
            self.review_format(format, &patterns, path);
        }
        Ok(Shape::Text {
            size,
            unit,
            patterns,
            taken: parts.is_open_tag().then(Vec::new),
            // The canonical spelling could break the other rules, and readers would then refuse a published message.
            uuid: formats.contains("uuid") && sources.is_empty() && size.min.or(size.max).is_none(),
        })
    }

    pub(super) fn list_unknown_formats(&mut self, parts: &Parts<'_>, types: &[&str], path: &str) {
        for format in parts.all("format").filter_map(Value::as_str) {
            let is_known = types.iter().filter_map(|name| match *name {
                "integer" => Some(numbers::range_of(format).is_some()),
                "number" => Some(["float", "double"].contains(&format)),
                "string" => Some(!format_patterns(format).is_empty()),
                _ => None,
            });
            if is_known.max() == Some(false) {
                self.unchecked(&format!("the format `{}`", excerpt(format)), path, "");
            }
        }
    }

    /// Returns `None`, and lists the pattern, if it can't be enforced.
    pub(super) fn pattern(&mut self, source: &str, path: &str) -> Option<Arc<Pattern>> {
        self.pattern_with(source, format!("must match {source}"), path)
    }

    fn pattern_with(&mut self, source: &str, reason: String, path: &str) -> Option<Arc<Pattern>> {
        self.spend_on(source, path);
        let name = || format!("the pattern `{}`", excerpt(source));
        if source.len() > LONGEST_PATTERN {
            self.unchecked(
                &name(),
                path,
                &format!(" (it has more than {LONGEST_PATTERN} bytes)"),
            );
            return None;
        }
        if !self.patterns.contains_key(source) {
            self.surcharge += STEPS_PER_PATTERN;
            if !self.spend(0, path) {
                return None;
            }
            let pattern = match Pattern::new(source, reason).map_err(|error| *error) {
                Ok(pattern) if pattern.states > MOST_STATES - self.states => {
                    Err("it is too large; use `maxLength` instead of a count".to_owned())
                }
                Ok(pattern) => {
                    self.states += pattern.states;
                    Ok(Arc::new(pattern))
                }
                Err(regex_syntax::Error::Parse(error)) => {
                    // Most other errors are valid syntax in JavaScript or Python.
                    if matches!(
                        error.kind(),
                        ErrorKind::GroupUnclosed | ErrorKind::GroupUnopened
                    ) {
                        self.error(
                            path,
                            &format!(
                                "{} has an {}; add or escape a parenthesis",
                                name(),
                                error.kind()
                            ),
                        );
                    }
                    Err(error.kind().to_string())
                }
                Err(regex_syntax::Error::Translate(error)) => Err(error.kind().to_string()),
                Err(error) => Err(excerpt(&error.to_string())),
            };
            self.patterns.insert(source.to_owned(), pattern);
        }
        self.patterns[source]
            .clone()
            .map_err(|why| self.unchecked(&name(), path, &format!(" ({why})")))
            .ok()
    }
}

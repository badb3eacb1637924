//! Compares two strings: their lengths, patterns and formats.

use std::rc::Rc;

use serde_json::Value;

use super::{
    Comparison, Example, LARGEST, Missing, Problem,
    automaton::Automaton,
    branch::Branch,
    search::Length,
    validate::{Role, Valid},
};
use crate::{
    document::format_patterns,
    schema::{rules::Unit, values::sample},
};

/// Publishers write a UUID in this form, although readers accept others.
const WRITTEN_UUID: &str = "^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$";

/// Matches every e-mail address, with far fewer states than the format's own patterns. It proves most of what they do.
const EMAIL_OUTLINE: &str =
    r"^[a-zA-Z0-9.!#$%&'*+/=?^_`{|}~-]+@([a-zA-Z0-9]+((\.|-+)[a-zA-Z0-9]+)*|\[[0-9a-fA-F:.]+\])$";

impl<'s> Comparison<'s> {
    pub(super) fn strings(
        &self,
        reader: &Branch<'s>,
        writer: &Branch<'s>,
        path: &str,
    ) -> Vec<Problem> {
        let mut problems = self.lengths(reader, writer, path);
        let avoiding = |pattern: &str| {
            self.string_within(&writer.with(pattern, false), writer.least(), writer.most())
        };
        for (pattern, _) in reader
            .patterns
            .iter()
            .filter(|pattern| !writer.patterns.contains(pattern))
        {
            problems.extend(avoiding(pattern).map(|example| {
                Problem::rejected(
                    path,
                    format!("strings that do not match {pattern}"),
                    example,
                )
            }));
        }
        for format in reader
            .formats()
            .filter(|format| writer.formats().all(|written| written != *format))
        {
            let patterns = exact(format);
            let example = if patterns.is_empty() {
                estimate(format)
                    .and_then(|(_, all)| avoiding(all))
                    .or(Some(Err(Missing::NotFound)))
            } else {
                patterns
                    .iter()
                    .filter_map(|pattern| avoiding(pattern))
                    .min_by_key(Result::is_err)
            };
            let why = match writer.formats().next() {
                Some(written) => {
                    format!("the writer produces {written}, but the reader expects {format}")
                }
                None => format!(
                    "the writer may produce any string, but the reader accepts only {format}"
                ),
            };
            problems.extend(example.map(|example| Problem::new(path, why, example)));
        }
        problems
    }

    fn lengths(&self, reader: &Branch<'s>, writer: &Branch<'s>, path: &str) -> Vec<Problem> {
        let written = |keyword, unit| {
            writer.lengths(
                keyword,
                if self.sides.lacks_units {
                    unit
                } else {
                    Unit::Characters
                },
            )
        };
        let mut problems = Vec::new();
        for (least, unit) in reader.lengths("minLength", Unit::Characters) {
            if least > 0
                && written("minLength", unit)
                    .all(|(length, theirs)| length.div_ceil(unit.longest_in(theirs)) < least)
            {
                let example = self.string_within(writer, writer.least(), (least - 1, unit));
                problems.extend(example.map(|example| {
                    Problem::rejected(path, format!("fewer than {least} {}", unit.name()), example)
                }));
            }
        }
        for (most, unit) in reader.lengths("maxLength", Unit::Characters) {
            if most < u64::MAX
                && written("maxLength", unit)
                    .all(|(length, theirs)| length.saturating_mul(theirs.longest_in(unit)) > most)
            {
                let least = Some(writer.least()).filter(|least| least.0 > most && least.1 <= unit);
                let example =
                    self.string_within(writer, least.unwrap_or((most + 1, unit)), writer.most());
                problems.extend(example.map(|example| {
                    Problem::rejected(path, format!("more than {most} {}", unit.name()), example)
                }));
            }
        }
        problems
    }

    /// Builds a string of the writer, or returns `None` if it has none.
    pub(super) fn string(&self, writer: &Branch<'s>) -> Option<Example> {
        let example = self.string_within(writer, writer.least(), writer.most())?;
        let is_supported = writer
            .patterns
            .iter()
            .all(|(pattern, _)| self.automaton(pattern).is_some());
        Some(if is_supported {
            example
        } else {
            Err(Missing::Unbuildable)
        })
    }

    /// Builds a string of the writer within these lengths, or returns `None` if it has none. Unsupported patterns are ignored.
    fn string_within(&self, writer: &Branch<'s>, least: Length, most: Length) -> Option<Example> {
        if least.0 > LARGEST
            && least.0 <= most.0
            && writer.patterns.is_empty()
            && !writer.has("format")
        {
            return Some(Err(Missing::Unbuildable));
        }
        let format = writer
            .formats()
            .map(|format| ("format".to_owned(), format.into()));
        let usual = sample::text(&format.collect());
        let padded = usual.chars().chain(std::iter::repeat('x'));
        let padded = String::from_iter(
            padded.take(least.0.clamp(usual.len() as u64, LARGEST).min(most.0) as usize),
        );
        if self.spend(padded.len() / 16)
            && padded.len() as u64 >= least.0
            && self.fits_string(writer, &padded, Role::Writer) == Valid::Yes
        {
            return Some(Ok(padded.into()));
        }
        let search = |patterns: &[(String, bool)]| {
            Some(self.search(patterns, least, most)?.map(Value::from))
        };
        let mut patterns = writer.patterns.clone();
        if patterns
            .iter()
            .any(|(pattern, wanted)| patterns.contains(&(pattern.clone(), !wanted)))
        {
            return None;
        }
        if writer.formats().any(|format| format == "email") {
            search(&[&patterns[..], &[(EMAIL_OUTLINE.to_owned(), true)]].concat()).map(drop)?;
        }
        patterns.extend(
            writer
                .formats()
                .flat_map(|format| writer.format_patterns(format, Role::Writer))
                .map(|pattern| (pattern, true)),
        );
        if let Some((some, _)) = writer.formats().find_map(estimate)
            && let Some(Ok(text)) = search(&[&patterns[..], &[(some.to_owned(), true)]].concat())
        {
            return Some(Ok(text));
        }
        let found = search(&patterns)?;
        // The states of all patterns multiply, although one of them may be enough for a proof.
        let (wanted, avoided): (Vec<_>, Vec<_>) =
            patterns.into_iter().partition(|(_, wanted)| *wanted);
        let is_ruled_out = found.is_err()
            && wanted.len() > 1
            && wanted
                .chunks(1)
                .any(|one| search(&[one, &avoided].concat()).is_none());
        (!is_ruled_out).then_some(found)
    }

    pub(super) fn fits_string(&self, branch: &Branch<'s>, text: &str, role: Role) -> Valid {
        let lengths = |keyword, holds: fn(&u64, &u64) -> bool| {
            branch
                .lengths(keyword, Unit::Characters)
                .map(move |(limit, unit)| {
                    match unit.measure(text).map(|length| holds(&length, &limit)) {
                        [one, other] if one == other => one.into(),
                        _ => Valid::Unknown,
                    }
                })
        };
        let patterns = branch.patterns.iter().map(|(pattern, wanted)| {
            if *wanted {
                self.matches(pattern, text)
            } else {
                !self.matches(pattern, text)
            }
        });
        let formats = branch.formats().map(|format| {
            match (&branch.format_patterns(format, role)[..], estimate(format)) {
                ([], _) if branch.values.is_some() => Valid::Yes,
                ([], Some((some, all))) => self
                    .matches(all, text)
                    .and(|| self.matches(some, text).max(Valid::Unknown)),
                // No generated publisher checks such a format, but a reader's own code may.
                ([], None) if role != Role::Writer => Valid::Unknown,
                (patterns, _) => {
                    Valid::all(patterns.iter().map(|pattern| self.matches(pattern, text)))
                }
            }
        });
        Valid::all(
            lengths("minLength", u64::ge)
                .chain(lengths("maxLength", u64::le))
                .chain(patterns)
                .chain(formats),
        )
    }

    pub(super) fn matches(&self, pattern: &str, text: &str) -> Valid {
        let Some(automaton) = self.automaton(pattern) else {
            return Valid::Unknown;
        };
        let mut states = automaton.start();
        for character in text.chars() {
            if Automaton::outcome(&states).is_some() || !self.spend(states.len().div_ceil(4)) {
                break;
            }
            states = automaton.step(&states, character);
        }
        automaton.accepts(&states, text.is_empty()).into()
    }

    pub(super) fn automaton(&self, pattern: &str) -> Option<Rc<Automaton>> {
        let compile = || {
            let automaton = self.spend(pattern.len()).then(|| Automaton::new(pattern))?;
            self.spend(
                automaton
                    .as_ref()
                    .map_or(super::automaton::MOST_STATES, Automaton::size),
            );
            automaton.map(Rc::new)
        };
        self.automata
            .borrow_mut()
            .entry(pattern.to_owned())
            .or_insert_with(compile)
            .clone()
    }
}

impl Branch<'_> {
    /// The strings of this branch that match a pattern, or those that do not.
    pub(super) fn with(&self, pattern: &str, matches: bool) -> Self {
        let mut narrowed = self.clone();
        narrowed.patterns.push((pattern.to_owned(), matches));
        narrowed
    }

    pub(super) fn without<'t>(&self, texts: impl Iterator<Item = &'t str>) -> Self {
        match Vec::from_iter(texts.map(regex_syntax::escape)) {
            texts if texts.is_empty() => self.clone(),
            texts => self.with(&format!("^(?:{})$", texts.join("|")), false),
        }
    }

    fn lengths(&self, keyword: &'static str, default: Unit) -> impl Iterator<Item = Length> {
        self.nodes().filter_map(move |node| {
            Some((
                node.schema[keyword].as_u64()?,
                Unit::of(node.schema.as_object()?).unwrap_or(default),
            ))
        })
    }

    fn least(&self) -> Length {
        self.lengths("minLength", Unit::Characters)
            .max()
            .unwrap_or((0, Unit::Characters))
    }

    fn most(&self) -> Length {
        self.lengths("maxLength", Unit::Characters)
            .min()
            .unwrap_or((u64::MAX, Unit::Characters))
    }

    fn format_patterns(&self, format: &str, role: Role) -> Vec<String> {
        let keeps_spelling = || {
            self.values.is_some()
                || ["pattern", "minLength", "maxLength"]
                    .iter()
                    .any(|rule| self.has(rule))
        };
        match format {
            "uuid" if role == Role::Writer && !keeps_spelling() => vec![WRITTEN_UUID.to_owned()],
            _ => exact(format),
        }
    }
}

/// The patterns by which generated code checks a format. Empty if it does not check the format.
fn exact(format: &str) -> Vec<String> {
    format_patterns(format)
        .iter()
        .map(|pattern| format!("^(?:{pattern})$"))
        .collect()
}

/// A pattern for some of a format's values, and one that includes all of them. They serve to build examples, not to prove.
fn estimate(format: &str) -> Option<(&'static str, &'static str)> {
    Some(match format {
        "uri" | "url" | "iri" => (r"^https://(example\.com|a\.io)/[a-z]*$", ":"),
        "email" | "idn-email" => (r"^[a-z]{1,64}@([a-z]{1,60}\.)+com$", "@"),
        "hostname" | "idn-hostname" => ("^[a-z]{1,63}$", "^[^ ]+$"),
        "date-time" => ("T", ":"),
        "duration" => ("^PT[1-9]H(30M)?$", "[0-9]"),
        "uuid4" => ("^[0-9a-f]{8}-0000-4000-8000-0{12}$", ".{32}"),
        _ => return None,
    })
}

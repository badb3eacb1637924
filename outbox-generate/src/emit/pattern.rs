//! Translates a pattern of the `regex` crate.
//!
//! The dialects disagree about `\d`, `\w`, `\s`, `.`, `$` and case folding. The translation therefore spells out every class as
//! ranges of code points, and uses no flags that change a match.

use std::collections::BTreeMap;

use regex_syntax::hir::{Class, Hir, HirKind, Look};

use super::Language;
use crate::pattern::SMALL_CLASS;

/// Encloses the name of a constant within a translation, which is otherwise printable ASCII.
const MARK: char = '\0';

/// The patterns of one generated file.
#[derive(Default)]
pub(super) struct Patterns {
    /// The expression for each source.
    compiled: BTreeMap<String, Option<String>>,
    classes: Classes,
}

/// The number of each large class, such as `\w`. These are written once, as constants.
type Classes = BTreeMap<String, usize>;

impl Patterns {
    /// The expression that compiles a pattern, or `None` if it has an assertion that only Rust knows.
    pub(super) fn expression(&mut self, language: Language, source: &str) -> Option<String> {
        let expression = self.compiled.entry(source.to_owned()).or_insert_with(|| {
            let text = write(
                language,
                &regex_syntax::parse(source).ok()?,
                &mut self.classes,
            )?;
            let parts = text
                .split(MARK)
                .enumerate()
                .filter(|(_, part)| !part.is_empty());
            let parts = parts.map(|(n, part)| {
                if n % 2 == 0 {
                    language.string(part)
                } else {
                    part.to_owned()
                }
            });
            Some(format!(
                "{}({})",
                language.pick("compile", "_compile"),
                Vec::from_iter(parts).join(", ")
            ))
        });
        expression.clone()
    }

    /// Declares the constants that the expressions use.
    pub(super) fn constants(&self, language: Language) -> String {
        String::from_iter(self.classes.iter().map(|(class, number)| {
            let assignment = format!("_CLASS_{number} = {}", language.string(class));
            language.pick(
                format!("const {assignment};\n\n"),
                format!("{assignment}\n\n"),
            )
        }))
    }
}

fn write(language: Language, hir: &Hir, classes: &mut Classes) -> Option<String> {
    let character = |c: char| match c {
        '$' | '(' | ')' | '*' | '+' | '.' | '?' | '[' | '\\' | ']' | '^' | '{' | '|' | '}' => {
            format!("\\{c}")
        }
        ' '..='~' => c.to_string(),
        _ => language.escape(c),
    };
    let member = |c: char| {
        if c == '-' {
            "\\-".to_owned()
        } else {
            character(c)
        }
    };
    let range = |start: char, end: char| {
        if start == end {
            member(start)
        } else {
            format!("{}-{}", member(start), member(end))
        }
    };
    let mut each = |parts: &[Hir]| {
        parts
            .iter()
            .map(|part| write(language, part, classes))
            .collect::<Option<Vec<_>>>()
    };
    Some(match hir.kind() {
        HirKind::Empty => String::new(),
        HirKind::Literal(literal) => str::from_utf8(&literal.0)
            .ok()?
            .chars()
            .map(character)
            .collect(),
        HirKind::Class(class) if class.is_empty() => r"[^\s\S]".to_owned(),
        HirKind::Class(Class::Unicode(class)) => {
            let ranges = String::from_iter(class.iter().map(|r| range(r.start(), r.end())));
            let text = format!("[{ranges}]");
            let next = classes.len() + 1;
            if class.ranges().len() > SMALL_CLASS {
                format!("{MARK}_CLASS_{}{MARK}", classes.entry(text).or_insert(next))
            } else {
                text
            }
        }
        HirKind::Class(Class::Bytes(class)) => format!(
            "[{}]",
            String::from_iter(
                class
                    .iter()
                    .map(|r| range(r.start().into(), r.end().into()))
            )
        ),
        HirKind::Look(Look::Start) => "^".to_owned(),
        HirKind::Look(Look::End) => language.pick("$", r"\Z").to_owned(),
        HirKind::Look(Look::StartLF) => r"(?:^|(?<=\n))".to_owned(),
        HirKind::Look(Look::EndLF) => language.pick(r"(?=\n|$)", r"(?=\n|\Z)").to_owned(),
        HirKind::Look(look @ (Look::WordUnicode | Look::WordUnicodeNegate)) => {
            let word = write(language, &regex_syntax::parse(r"\w").ok()?, classes)?;
            let sign = if *look == Look::WordUnicode { '=' } else { '!' };
            format!("(?{sign}(?<={word})(?!{word})|(?<!{word})(?={word}))")
        }
        HirKind::Look(_) => return None,
        HirKind::Capture(capture) => write(language, &capture.sub, classes)?,
        HirKind::Concat(parts) => each(parts)?.concat(),
        HirKind::Alternation(parts) => format!("(?:{})", each(parts)?.join("|")),
        HirKind::Repetition(repetition) => {
            let times = match (repetition.min, repetition.max) {
                (0, None) => "*".to_owned(),
                (1, None) => "+".to_owned(),
                (0, Some(1)) => "?".to_owned(),
                (min, None) => format!("{{{min},}}"),
                (min, Some(max)) if min == max => format!("{{{min}}}"),
                (min, Some(max)) => format!("{{{min},{max}}}"),
            };
            match (
                repetition.sub.kind(),
                write(language, &repetition.sub, classes)?,
            ) {
                (HirKind::Class(_), class) => class + &times,
                (_, part) => format!("(?:{part}){times}"),
            }
        }
    })
}

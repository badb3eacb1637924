//! Translates a pattern of the `regex` crate.
//!
//! The dialects disagree about `\d`, `\w`, `\s`, `.`, `$` and case folding. The translation therefore spells out every class as
//! ranges of code points, and uses no flags that change a match.

use regex_syntax::hir::{Class, Hir, HirKind, Look};

use super::Language;

/// Returns `None` for a pattern with a word boundary or a CRLF anchor.
pub(super) fn translate(language: Language, source: &str) -> Option<String> {
    write(language, &regex_syntax::parse(source).ok()?)
}

fn write(language: Language, hir: &Hir) -> Option<String> {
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
    let each = |parts: &[Hir]| {
        parts
            .iter()
            .map(|part| write(language, part))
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
        HirKind::Class(Class::Unicode(class)) => format!(
            "[{}]",
            String::from_iter(class.iter().map(|r| range(r.start(), r.end())))
        ),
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
        HirKind::Look(_) => return None,
        HirKind::Capture(capture) => write(language, &capture.sub)?,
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
            match (repetition.sub.kind(), write(language, &repetition.sub)?) {
                (HirKind::Class(_), class) => class + &times,
                (_, part) => format!("(?:{part}){times}"),
            }
        }
    })
}

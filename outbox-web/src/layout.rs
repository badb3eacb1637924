//! The whitespace and the escapes of a JSON payload. The page indents a payload and escapes its invisible characters for reading, and
//! undoes both when it stores a correction.

use std::collections::BTreeMap;

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::value::RawValue;

use crate::shown::is_escaped;

/// The whitespace between the tokens of a stored payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// None, as serde and JavaScript write JSON.
    Compact,
    /// A space after each comma and colon, as Python and the databases write JSON.
    Spaced,
    /// Any other layout, which the editor shows unchanged. A browser does not keep the kind of line break.
    Lf,
    Crlf,
}

impl Layout {
    pub(crate) fn of(json: &str) -> Self {
        [Self::Compact, Self::Spaced]
            .into_iter()
            .find(|layout| layout.for_storage(json) == json)
            .unwrap_or(if json.contains("\r\n") {
                Self::Crlf
            } else {
                Self::Lf
            })
    }

    /// The value of the editor's hidden field.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Compact => "compact",
            Self::Spaced => "spaced",
            Self::Lf => "lf",
            Self::Crlf => "crlf",
        }
    }

    pub(crate) fn named(name: &str) -> Self {
        [Self::Spaced, Self::Lf, Self::Crlf]
            .into_iter()
            .find(|layout| layout.name() == name)
            .unwrap_or(Self::Compact)
    }

    /// The text that the operator edits.
    pub(crate) fn for_editor(self, json: &str) -> String {
        match self {
            Self::Compact | Self::Spaced => indented(json),
            Self::Lf | Self::Crlf => with_escapes(json),
        }
    }

    /// Gives an edited text this layout. Invalid JSON keeps its whitespace, because removing it could turn `1 2` into a valid number.
    pub(crate) fn for_storage(self, edited: &str) -> String {
        match self {
            Self::Lf => return edited.replace("\r\n", "\n"),
            Self::Crlf => return edited.replace("\r\n", "\n").replace('\n', "\r\n"),
            _ if !is_json(edited) => return edited.to_owned(),
            Self::Compact | Self::Spaced => {}
        }
        let mut text = String::with_capacity(edited.len());
        for (c, in_string) in tokens(edited) {
            text.push(c);
            if self == Self::Spaced && !in_string && matches!(c, ',' | ':') {
                text.push(' ');
            }
        }
        text
    }
}

/// The strings of a payload that the editor shows with escapes, as they are stored.
pub(crate) struct Originals(BTreeMap<String, String>);

impl Originals {
    pub(crate) fn of(json: &str) -> Self {
        let strings = parts(json)
            .into_iter()
            .map(|part| (with_escapes(part), part.to_owned()));
        Self(strings.filter(|(shown, stored)| shown != stored).collect())
    }

    /// Encodes the strings for a hidden field.
    pub(crate) fn packed(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(String::from_iter(self.0.values().map(String::as_str)))
    }

    pub(crate) fn unpacked(packed: &str) -> Self {
        let strings = BASE64_URL_SAFE_NO_PAD.decode(packed).unwrap_or_default();
        Self::of(&String::from_utf8_lossy(&strings))
    }

    /// Gives each string that was not edited its stored form again.
    pub(crate) fn restore(&self, edited: &str) -> String {
        let parts = parts(edited).into_iter();
        parts
            .map(|part| self.0.get(part).map_or(part, String::as_str))
            .collect()
    }
}

/// Splits JSON before and after each string.
fn parts(json: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let (mut start, mut was_in_string) = (0, false);
    for ((at, _), (_, in_string)) in json.char_indices().zip(characters(json)) {
        if in_string != was_in_string {
            // The closing quote belongs to the string.
            let end = at + usize::from(was_in_string);
            parts.push(&json[start..end]);
            (start, was_in_string) = (end, in_string);
        }
    }
    parts.push(&json[start..]);
    parts
}

/// Pretty-prints JSON without changing its meaning: only whitespace between tokens changes, and invisible characters are escaped.
pub(crate) fn indented(json: &str) -> String {
    if !is_json(json) {
        return json.to_owned();
    }
    let json = with_escapes(json);
    let mut text = String::with_capacity(json.len() * 2);
    let mut depth = 0_usize;
    let mut parts = tokens(&json).peekable();
    let line = |text: &mut String, depth| {
        text.push('\n');
        text.extend(std::iter::repeat_n("  ", depth));
    };
    while let Some((c, in_string)) = parts.next() {
        match c {
            _ if in_string => text.push(c),
            '{' | '[' => {
                text.push(c);
                if let Some((end, _)) = parts.next_if(|(c, _)| matches!(c, '}' | ']')) {
                    text.push(end);
                } else {
                    depth += 1;
                    line(&mut text, depth);
                }
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                line(&mut text, depth);
                text.push(c);
            }
            ',' => {
                text.push(c);
                line(&mut text, depth);
            }
            ':' => text.push_str(": "),
            c => text.push(c),
        }
    }
    text
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<&RawValue>(text).is_ok()
}

/// Replaces the invisible characters in strings by escape sequences.
fn with_escapes(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for (c, in_string) in characters(json) {
        if in_string && is_escaped(c) {
            // Every such character fits in four hex digits.
            text.push_str(&format!("\\u{:04x}", u32::from(c)))
        } else {
            text.push(c)
        }
    }
    text
}

/// Like [`characters`], without the whitespace between tokens.
fn tokens(json: &str) -> impl Iterator<Item = (char, bool)> {
    characters(json).filter(|(c, in_string)| *in_string || !c.is_ascii_whitespace())
}

/// Each character, and whether it is inside a string.
fn characters(json: &str) -> impl Iterator<Item = (char, bool)> {
    let (mut in_string, mut is_after_backslash) = (false, false);
    json.chars().map(move |c| {
        in_string ^= c == '"' && !is_after_backslash;
        is_after_backslash = in_string && !is_after_backslash && c == '\\';
        (c, in_string)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_json_does_not_become_valid() {
        assert_eq!(Layout::Compact.for_storage("[1 2]"), "[1 2]");
    }

    #[test]
    fn json_keeps_its_numbers_and_strings() {
        let json = "{\"a\":1.50,\"b\":[],\"c\":[{\"d\":\"x: {\\\"y\\\", [\\\\\"}, null],\"z\":{ },\"\u{202e}\":0}";
        let shown = indented(json);
        assert_eq!(
            shown,
            "{\n  \"a\": 1.50,\n  \"b\": [],\n  \"c\": [\n    {\n      \"d\": \"x: {\\\"y\\\", [\\\\\"\n    },\n    null\n  ],\n  \"z\": {},\n  \"\\u202e\": 0\n}"
        );
        assert_eq!(indented(&shown), shown);
        assert_eq!(indented("no {json"), "no {json");
    }
}

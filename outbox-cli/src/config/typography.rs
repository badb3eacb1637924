//! Repairs the characters that a file picks up when it is pasted from a web page, a chat or a word processor.

use std::borrow::Cow;

use toml::de::DeTable;

/// Replaces typographic spaces and quotes where TOML allows none. Valid TOML, and the contents of strings, are never changed.
pub(super) fn repaired(text: &str) -> Cow<'_, str> {
    if DeTable::parse(text).is_ok() {
        return text.into();
    }
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut repaired = String::new();
    let mut rest = text.as_str();
    while let Some(first) = rest.chars().next() {
        let line = || rest.split('\n').next().unwrap_or(rest);
        let mut length = first.len_utf8();
        match first {
            '#' => length = line().len(),
            // The fence of a Markdown code block.
            '`' if rest.starts_with("```") => length = line().len(),
            '"' | '\'' => {
                length = string_length(rest);
                repaired.push_str(&rest[..length]);
            }
            '“' | '”' | '„' | '‘' | '’' => {
                let (quote, closing) = match first {
                    '‘' | '’' => ('\'', ['‘', '’', '\'']),
                    _ => ('"', ['“', '”', '"']),
                };
                repaired.push(quote);
                let inside = &line()[length..];
                if let Some((end, closer)) = inside.match_indices(closing).next() {
                    repaired.push_str(&inside[..end]);
                    repaired.push(quote);
                    length += end + closer.len();
                }
            }
            // Zero-width characters, the byte-order mark of a concatenated file, and DOS's end of file.
            '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' | '\u{1a}' => {}
            _ if first.is_whitespace() && first != '\n' => repaired.push(' '),
            _ => repaired.push(first),
        }
        rest = &rest[length..];
    }
    repaired.into()
}

/// The length in bytes of the TOML string at the start of `text`, or of the whole text if the string does not end.
fn string_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let quote = bytes[0];
    let quotes = if bytes.starts_with(&[quote; 3]) { 3 } else { 1 };
    let mut at = quotes;
    while at < bytes.len() {
        if bytes[at..].starts_with(&bytes[..quotes]) {
            // A multi-line string can end in quotes of its own.
            return at
                + bytes[at..]
                    .iter()
                    .take_while(|byte| **byte == quote)
                    .count();
        }
        at += if quote == b'"' && bytes[at] == b'\\' {
            2
        } else {
            1
        };
    }
    bytes.len()
}

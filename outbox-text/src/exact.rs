//! Shows keys and filters, whose every character counts, so that different ones look different.

use crate::needs_escape;

/// Each character, and whether a reader could overlook or mistake it. Of all whitespace, only a single space between two words is clear.
pub fn with_ambiguity(text: &str) -> impl Iterator<Item = (char, bool)> {
    let is_word = |c: Option<char>| c.is_some_and(|c| !c.is_whitespace());
    text.char_indices().map(move |(at, c)| {
        let is_ambiguous = match c {
            ' ' => {
                !is_word(text[..at].chars().next_back()) || !is_word(text[at + 1..].chars().next())
            }
            // The soft hyphen, combining accents, joiners, fillers, variation selectors and tags.
            '\u{ad}'
            | '\u{300}'..='\u{36f}'
            | '\u{180e}'
            | '\u{200c}'
            | '\u{200d}'
            | '\u{3164}'
            | '\u{fe00}'..='\u{fe0f}'
            | '\u{e0000}'..='\u{e01ef}' => true,
            _ => c.is_whitespace() || needs_escape(c),
        };
        (c, is_ambiguous)
    })
}

/// Shortens a text to about `longest` characters. A shortened text ends with a checksum, because it may differ only in the missing part.
#[must_use]
pub fn abridged(text: &str, longest: usize) -> String {
    if text.chars().nth(longest).is_none() {
        return text.to_owned();
    }
    let start = String::from_iter(text.chars().take(longest.saturating_sub(9)));
    format!("{start}…#{:08x}", fingerprint(text))
}

/// The 32-bit FNV-1a hash of a text, which is the same in every build.
#[must_use]
pub fn fingerprint(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    })
}

//! Removes the values of sealed payloads from error texts, which are stored and logged in clear.
//!
//! An error can quote a value in any form: a database cuts it short or changes its case, and `Debug` escapes it. So texts are compared word
//! by word, where a word is a run of letters or a run of digits. A handler may also join or regroup words, as in a card or phone number, so
//! a shared piece of a word is enough. The names of fields count too, because they cannot be told from the keys of a map. The words are
//! collected only when a call fails.

use std::{
    collections::{BTreeSet, HashSet},
    ops::Range,
    sync::OnceLock,
};

use super::encoded;

/// A passage is masked if its words have this many characters together. Shorter ones occur in any text.
const SHORTEST_PASSAGE: usize = 3;

/// A word of this length is also masked if it only begins one of the payload's words.
const SHORTEST_PREFIX: usize = 6;

/// A word is also masked if the payload has this many of its letters in a row, whatever separates them there.
const LETTERS_OF_PIECE: usize = 6;

/// The same for a number, which may consist of several words.
const DIGITS_OF_PIECE: usize = 4;

/// From Thai on, many scripts put no spaces between words, so each character counts as one.
const UNSPACED: char = '\u{e00}';

/// The decrypted payloads of one call. The error of a batch is stored with each of its messages, and can quote any of them.
#[derive(Debug)]
pub(super) struct Secrets {
    payloads: Vec<String>,
    known: OnceLock<Known>,
}

/// The contents of the payloads, in lower case.
#[derive(Debug, Default)]
struct Known {
    words: BTreeSet<String>,
    pieces: HashSet<Piece>,
}

/// A piece of digits is padded with NUL.
type Piece = [char; LETTERS_OF_PIECE];

impl Secrets {
    pub(super) fn new(payloads: Vec<String>) -> Self {
        Self {
            payloads,
            known: OnceLock::new(),
        }
    }

    /// Replaces each passage that consists of the payloads' words with `***`, also if it is encoded.
    pub(super) fn mask(&self, text: &str) -> String {
        let text = encoded::mask(text, |decoded| self.mask_words(decoded) != decoded);
        self.mask_words(&text)
    }

    fn mask_words(&self, text: &str) -> String {
        let known = self.known.get_or_init(|| Known::of(&self.payloads));
        let is_number = |word: &Range<usize>| text[word.clone()].starts_with(char::is_numeric);
        let all = words(text);
        let mut words = Vec::new();
        for group in all.chunk_by(|one, next| is_number(one) && is_number(next)) {
            let has_piece = pieces(text, group).any(|piece| known.pieces.contains(&piece));
            let is_secret = |word: &Range<usize>| has_piece || known.has(&text[word.clone()]);
            words.extend(group.iter().map(|word| (is_secret(word), word)));
        }
        let mut masked = String::new();
        let mut copied = 0;
        for passage in words.chunk_by(|one, next| one.0 == next.0) {
            let length: usize = passage.iter().map(|(_, word)| word.len()).sum();
            if let (Some((true, first)), Some((_, last))) = (passage.first(), passage.last())
                && length >= SHORTEST_PASSAGE
            {
                masked += &text[copied..first.start];
                masked += "***";
                copied = last.end;
            }
        }
        masked + &text[copied..]
    }
}

impl Known {
    fn of(payloads: &[String]) -> Self {
        let mut known = Self::default();
        // An error can quote a payload with its escapes too.
        let escaped = payloads.iter().filter(|payload| payload.contains('\\'));
        for text in escaped
            .cloned()
            .chain(payloads.iter().map(|payload| unescaped(payload)))
        {
            let words = words(&text);
            known.pieces.extend(pieces(&text, &words));
            let words = words.into_iter().map(|word| text[word].to_lowercase());
            known.words.extend(words);
        }
        known
    }

    fn has(&self, word: &str) -> bool {
        let word = word.to_lowercase();
        let next = self.words.range(word.clone()..).next();
        next.is_some_and(|next| {
            *next == word || (word.len() >= SHORTEST_PREFIX && next.starts_with(&word))
        })
    }
}

/// Returns the pieces of the text that these words form without their separators.
fn pieces(text: &str, words: &[Range<usize>]) -> impl Iterator<Item = Piece> + use<> {
    let joined = words.iter().flat_map(|word| text[word.clone()].chars());
    let joined = Vec::from_iter(joined.flat_map(char::to_lowercase));
    (0..joined.len()).filter_map(move |start| {
        let is_number = joined[start].is_numeric();
        let length = if is_number {
            DIGITS_OF_PIECE
        } else {
            LETTERS_OF_PIECE
        };
        let chars = joined.get(start..start + length)?;
        let mut piece = Piece::default();
        piece[..length].copy_from_slice(chars);
        chars
            .iter()
            .all(|c| c.is_numeric() == is_number)
            .then_some(piece)
    })
}

/// Decodes the escapes `\uXXXX`, with which many other languages write all characters outside ASCII.
fn unescaped(json: &str) -> String {
    let mut units = Vec::new();
    let mut rest = json;
    while let Some((before, after)) = rest.split_once('\\') {
        units.extend(before.encode_utf16());
        let digits = after.strip_prefix('u').and_then(|after| after.get(..4));
        let unit = digits.and_then(|digits| u16::from_str_radix(digits, 16).ok());
        // Any other escape stands for a character that belongs to no word.
        units.push(unit.unwrap_or(u16::from(b' ')));
        rest = after
            .get(if unit.is_some() { 5 } else { 1 }..)
            .unwrap_or(after);
    }
    units.extend(rest.encode_utf16());
    String::from_utf16_lossy(&units)
}

/// The `n` of the escape `\n` belongs to no word, and neither does that of `\r` or `\t`.
fn words(text: &str) -> Vec<Range<usize>> {
    let mut words: Vec<Range<usize>> = Vec::new();
    let mut previous = ' ';
    for (at, c) in text.char_indices() {
        let is_escape = previous == '\\' && matches!(c, 'n' | 'r' | 't');
        if c.is_alphanumeric() && !is_escape {
            let end = at + c.len_utf8();
            match words.last_mut() {
                Some(word)
                    if word.end == at
                        && previous.is_numeric() == c.is_numeric()
                        && previous.max(c) < UNSPACED =>
                {
                    word.end = end
                }
                _ => words.push(at..end),
            }
        }
        previous = c;
    }
    words
}

#[cfg(test)]
mod tests {
    use super::Secrets;

    #[test]
    fn quoted_values_are_masked_in_any_form() {
        let payload = r#"{"card":"4111 1111 1111 1234","name":"Zoë Lee\nBerlin","iban":340282366920938463463374607431768211455,
            "seats":{"ann@example.com":7,"bob_smith":8},"city":"山田太郎"}"#;
        let secrets = Secrets::new(vec![payload.to_owned()]);
        for (text, expected) in [
            (
                r#"invalid input: "4111 1111 1111 1234""#,
                r#"invalid input: "***""#,
            ),
            (
                r#"no person "ZOË LEE\nBerlin" found"#,
                r#"no person "***" found"#,
            ),
            (
                "row contains (3402823669209384...)",
                "row contains (***...)",
            ),
            (
                "no user ann@example.com (code 550)",
                "no user *** (code 550)",
            ),
            ("Key (id)=(bob_smith) exists", "Key (id)=(***) exists"),
            ("顧客山田太郎が", "顧客***が"),
            (
                "url (http://a/b?q=Zo%C3%AB) failed",
                "url (http://a/b?q=***) failed",
            ),
            (r"no Zo\u00eb, Zo\u{eb} or Zo&#235;", "no ***, *** or ***"),
            ("sent [90, 111, 195, 171] twice", "sent ***] twice"),
            ("token YW5uQGV4YW1wbGUuY29t refused", "token *** refused"),
            ("key 0x4265726c696e exists", "key 0x*** exists"),
            (
                "request 5f2c9e01d4 at 100% load",
                "request 5f2c9e01d4 at 100% load",
            ),
            ("status 503 after 7 tries", "status 503 after 7 tries"),
        ] {
            assert_eq!(secrets.mask(text), expected);
        }
    }
}

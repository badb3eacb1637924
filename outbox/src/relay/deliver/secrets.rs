//! Removes the values of sealed payloads from error texts, which are stored and logged in clear.
//!
//! An error can quote a value in any form: a database cuts it short or changes its case, and `Debug` escapes it. So texts are compared word
//! by word, where a word is a run of letters or a run of digits. The names of fields count too, because they cannot be told from
//! the keys of a map. The words are collected only when a call fails.

use std::{collections::BTreeSet, ops::Range, sync::OnceLock};

use super::encoded;

/// A passage is masked if its words have this many characters together. Shorter ones occur in any text.
const SHORTEST_PASSAGE: usize = 3;

/// A word of this length is also masked if it only begins one of the payload's words.
const SHORTEST_PREFIX: usize = 6;

/// From Thai on, many scripts put no spaces between words, so each character counts as one.
const UNSPACED: char = '\u{e00}';

/// The decrypted payloads of one call. The error of a batch is stored with each of its messages, and can quote any of them.
#[derive(Debug)]
pub(super) struct Secrets {
    payloads: Vec<String>,
    words: OnceLock<BTreeSet<String>>,
}

impl Secrets {
    pub(super) fn new(payloads: Vec<String>) -> Self {
        Self {
            payloads,
            words: OnceLock::new(),
        }
    }

    /// Replaces each passage that consists of the payloads' words with `***`, also if it is encoded.
    pub(super) fn mask(&self, text: &str) -> String {
        let text = encoded::mask(text, |decoded| self.mask_words(decoded) != decoded);
        self.mask_words(&text)
    }

    fn mask_words(&self, text: &str) -> String {
        let words = words(text);
        let words = Vec::from_iter(
            words
                .into_iter()
                .map(|word| (self.has(&text[word.clone()]), word)),
        );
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

    fn has(&self, word: &str) -> bool {
        let known = self.words.get_or_init(|| {
            let all = self.payloads.iter();
            all.flat_map(|text| {
                words(text)
                    .into_iter()
                    .map(|word| text[word].to_lowercase())
            })
            .collect()
        });
        let word = word.to_lowercase();
        let next = known.range(word.clone()..).next();
        next.is_some_and(|next| {
            *next == word || (word.len() >= SHORTEST_PREFIX && next.starts_with(&word))
        })
    }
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

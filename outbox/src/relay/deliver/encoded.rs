//! Finds the passages of an error text that may quote a payload in another encoding, where a comparison of words would miss it.

use std::ops::Range;

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};

/// Also decodes a text that was cut short.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// Replaces encoded passages with `***`. Escapes and lists of bytes are recognized by their form. Base64 and hexadecimal digits look like
/// any word or id, so they are decoded, and replaced only if the result `is_secret`.
pub(super) fn mask(text: &str, is_secret: impl Fn(&str) -> bool) -> String {
    let is_secret = |bytes: Vec<u8>| is_secret(&String::from_utf8_lossy(&bytes));
    let in_word = |c: char| c.is_alphanumeric() || r"%\{}#&;+-_.~".contains(c);
    let text = mask_runs(text, in_word, has_escape);
    let in_list = |c: char| c.is_ascii_digit() || "[, ".contains(c);
    let text = mask_runs(&text, in_list, is_byte_list);
    let in_base64 = |c: char| c.is_ascii_alphanumeric() || "+/-_".contains(c);
    let text = mask_runs(&text, in_base64, |run| from_base64(run).any(&is_secret));
    let in_hex = |c: char| c.is_ascii_hexdigit();
    mask_runs(&text, in_hex, |run| from_hex(run).any(&is_secret))
}

/// Replaces each longest run of characters that `belong` together, if it `is_encoded`.
fn mask_runs(
    text: &str,
    belong: impl Fn(char) -> bool,
    is_encoded: impl Fn(&str) -> bool,
) -> String {
    let mut masked = String::new();
    for piece in text.split_inclusive(|c| !belong(c)) {
        let run = piece.trim_end_matches(|c| !belong(c));
        let word = run.trim_start();
        masked += &run[..run.len() - word.len()];
        masked += if is_encoded(word) { "***" } else { word };
        masked += &piece[run.len()..];
    }
    masked
}

/// Recognizes the escapes of URLs, JSON, Rust and HTML, and Punycode.
fn has_escape(word: &str) -> bool {
    let mut after_percent = word.split('%').skip(1);
    after_percent.any(|rest| byte(rest, 0..2).is_some())
        || [r"\u", r"\x", "&#", "xn--"]
            .iter()
            .any(|start| word.contains(start))
}

/// Recognizes the `Debug` output of bytes.
fn is_byte_list(run: &str) -> bool {
    run.split_once('[').is_some_and(|(_, list)| {
        let bytes = list
            .split(',')
            .filter(|byte| byte.trim().parse::<u8>().is_ok());
        bytes.count() >= 3
    })
}

/// The encoded part can begin anywhere in the run, so this decodes it with each alignment.
fn from_base64(run: &str) -> impl Iterator<Item = Vec<u8>> {
    let run = run.replace('-', "+").replace('_', "/");
    (0..4).filter_map(move |start| {
        let rest = run.get(start..)?;
        // A single last character holds no whole byte.
        let end = rest.len() - usize::from(rest.len() % 4 == 1);
        BASE64.decode(&rest[..end]).ok()
    })
}

fn from_hex(run: &str) -> impl Iterator<Item = Vec<u8>> {
    (0..2).map(|start| {
        let starts = (start..run.len()).step_by(2);
        starts.filter_map(|at| byte(run, at..at + 2)).collect()
    })
}

fn byte(text: &str, digits: Range<usize>) -> Option<u8> {
    u8::from_str_radix(text.get(digits)?, 16).ok()
}

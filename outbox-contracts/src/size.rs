//! Measures JSON in *values*, to limit the memory that a file takes.
//!
//! A file's bytes say little about that memory: the eight bytes of `{"a":1},` take about 700 once they are parsed, and a schema is held
//! in several forms at once. So each name and each plain value counts as one value, an object or a list counts as ten, and every 64 bytes
//! of a string add one. A value then takes about 64 bytes.

use serde_json::Value;

/// The limit on a file, and on a message with everything that it refers to.
pub(crate) const MOST_VALUES: usize = 1_500_000;

pub(crate) const CONTAINER: usize = 10;
const BYTES_PER_VALUE: usize = 64;

/// The size of parsed JSON.
#[must_use]
pub fn of(value: &Value) -> usize {
    match value {
        Value::Object(members) => {
            let sizes = members
                .iter()
                .map(|(name, value)| of_string(name) + of(value));
            CONTAINER + sizes.sum::<usize>()
        }
        Value::Array(items) => CONTAINER + items.iter().map(of).sum::<usize>(),
        Value::String(text) => of_string(text),
        _ => 1,
    }
}

/// The size of a string.
#[must_use]
pub fn of_string(text: &str) -> usize {
    1 + text.len() / BYTES_PER_VALUE
}

/// Returns the line at which a text exceeds [`MOST_VALUES`], without parsing it.
pub(crate) fn line_beyond_limit(text: &str) -> Option<usize> {
    let (mut size, mut line) = (0, 1);
    let mut bytes = text.bytes();
    let mut is_in_word = false;
    while let Some(byte) = bytes.next() {
        let is_word = !matches!(
            byte,
            b'{' | b'}' | b'[' | b']' | b',' | b':' | b'"' | ..=b' '
        );
        match byte {
            b'\n' => line += 1,
            b'{' | b'[' => size += CONTAINER,
            b'"' => {
                let mut length = 0;
                while let Some(byte) = bytes.next().filter(|byte| *byte != b'"') {
                    length += 1;
                    if byte == b'\\' {
                        bytes.next();
                    }
                }
                size += 1 + length / BYTES_PER_VALUE;
            }
            _ => size += usize::from(is_word && !is_in_word),
        }
        is_in_word = is_word;
        if size > MOST_VALUES {
            return Some(line);
        }
    }
    None
}

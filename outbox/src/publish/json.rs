//! Serializes a message as JSON and records properties of the output along the way, which is cheaper than scanning the finished text.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::ser::{CharEscape, CompactFormatter, Formatter, Serializer};

/// A message as JSON.
#[derive(Debug)]
pub(super) struct Written {
    pub(super) json: String,
    pub(super) noticed: Noticed,
}

/// The properties of a JSON text that the publisher checks.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Noticed {
    /// The deepest nesting of arrays and objects.
    pub(super) depth: usize,
    /// A `null` was written, either for an absent value or for infinity or NaN.
    pub(super) null: bool,
    /// A string contains U+0000.
    pub(super) nul: bool,
    /// A string contains an escape for half of a UTF-16 surrogate pair. This can occur only in JSON that is passed in as text.
    pub(super) lone_surrogate: bool,
    /// The number of arrays and objects that are currently open.
    level: usize,
}

/// Writes the same text as [`serde_json::to_string`].
pub(super) fn write<T: Serialize + ?Sized>(value: &T) -> Result<Written, serde_json::Error> {
    let mut bytes = Vec::with_capacity(128);
    let mut noticed = Noticed::default();
    value.serialize(&mut Serializer::with_formatter(&mut bytes, &mut noticed))?;
    // serde_json writes valid UTF-8, and checking that is cheap.
    let json = String::from_utf8(bytes).map_err(serde::ser::Error::custom)?;
    Ok(Written { json, noticed })
}

impl Noticed {
    /// Scans a text that is already serialized. The result is meaningless if the text is not JSON.
    pub(super) fn of(json: &str) -> Self {
        let mut noticed = Self::default();
        noticed.look(json);
        noticed
    }

    fn look(&mut self, json: &str) {
        let mut rest = json.as_bytes().iter();
        let mut in_string = false;
        while let Some(byte) = rest.next() {
            match byte {
                b'"' => in_string = !in_string,
                b'\\' => {
                    self.nul |= rest.as_slice().starts_with(b"u0000");
                    let after = rest.as_slice();
                    let next = after.get(5..).and_then(|next| next.strip_prefix(b"\\"));
                    let skipped = match (code_unit(after), next.and_then(code_unit)) {
                        (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => r"ud83d\udc1a".len(),
                        (unit, _) => {
                            self.lone_surrogate |= matches!(unit, Some(0xd800..=0xdfff));
                            // Skip the escaped character, so that an escaped quote does not end the string.
                            1
                        }
                    };
                    rest.nth(skipped - 1);
                }
                b'[' | b'{' if !in_string => self.open(),
                b']' | b'}' if !in_string => self.close(),
                _ => {}
            }
        }
    }

    fn open(&mut self) {
        self.level += 1;
        self.depth = self.depth.max(self.level);
    }

    fn close(&mut self) {
        self.level = self.level.saturating_sub(1);
    }
}

/// The UTF-16 code unit of an escape such as `u00e9`, given the text after its backslash.
fn code_unit(escape: &[u8]) -> Option<u16> {
    let digits = escape.strip_prefix(b"u")?.get(..4)?;
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

impl Formatter for &mut Noticed {
    fn write_null<W: Write + ?Sized>(&mut self, to: &mut W) -> io::Result<()> {
        self.null = true;
        CompactFormatter.write_null(to)
    }

    fn write_char_escape<W: Write + ?Sized>(
        &mut self,
        to: &mut W,
        escape: CharEscape,
    ) -> io::Result<()> {
        self.nul |= matches!(escape, CharEscape::AsciiControl(0));
        CompactFormatter.write_char_escape(to, escape)
    }

    fn begin_array<W: Write + ?Sized>(&mut self, to: &mut W) -> io::Result<()> {
        self.open();
        CompactFormatter.begin_array(to)
    }

    fn end_array<W: Write + ?Sized>(&mut self, to: &mut W) -> io::Result<()> {
        self.close();
        CompactFormatter.end_array(to)
    }

    fn begin_object<W: Write + ?Sized>(&mut self, to: &mut W) -> io::Result<()> {
        self.open();
        CompactFormatter.begin_object(to)
    }

    fn end_object<W: Write + ?Sized>(&mut self, to: &mut W) -> io::Result<()> {
        self.close();
        CompactFormatter.end_object(to)
    }

    /// Called for a `RawValue`, which is JSON that the message carries as text.
    fn write_raw_fragment<W: Write + ?Sized>(
        &mut self,
        to: &mut W,
        fragment: &str,
    ) -> io::Result<()> {
        self.look(fragment);
        CompactFormatter.write_raw_fragment(to, fragment)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{json, value::RawValue};

    use super::*;

    #[test]
    fn the_output_equals_that_of_serde_json() {
        let raw = RawValue::from_string(r#"{"a": [[1], "\\\"[[[\u0000"]}"#.to_owned());
        let raw = raw.expect("JSON");
        let value = json!({"e": [], "n": null, "t": "a\0\n\"ü", "f": 0.1, "l": [1, [2, {}]]});
        let written =
            write(&(&value, &raw, 'c', f32::NAN, i128::MIN, b"ab")).expect("it serializes");
        let expected = serde_json::to_string(&(&value, &raw, 'c', f32::NAN, i128::MIN, b"ab"));
        assert_eq!(written.json, expected.expect("it serializes"));
    }

    #[test]
    fn scanning_and_writing_find_the_same_properties() {
        for (value, depth, nul) in [
            (json!(7), 0, false),
            (json!([]), 1, false),
            (json!({"[[": [[], [[]]], "b": []}), 4, false),
            (json!(["\\u0000"]), 1, false),
            (json!({"\\\0": "]"}), 1, true),
            (json!([["\"\0\"[["]]), 2, true),
        ] {
            let written = write(&value).expect("it serializes");
            assert_eq!(
                (written.noticed.depth, written.noticed.nul),
                (depth, nul),
                "{value}"
            );
            assert_eq!(Noticed::of(&written.json), written.noticed, "{value}");
            let raw = RawValue::from_string(written.json).expect("JSON");
            let inside = write(&[&raw]).expect("it serializes").noticed;
            assert_eq!((inside.depth, inside.nul), (depth + 1, nul), "{value}");
        }
    }
}

//! Reads text files as editors and shells save them: in UTF-8, or in UTF-16 with a byte-order mark, which is common on
//! Windows.

use std::{fs, io, path::Path};

/// Reads a text file, and strips its byte-order mark.
///
/// # Errors
///
/// Returns [`io::ErrorKind::InvalidData`] for any other encoding. The error names the encoding if it can be detected.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    text(fs::read(path)?)
}

/// Like [`read`], for bytes that are already in memory.
///
/// # Errors
///
/// See [`read`].
pub fn text(bytes: Vec<u8>) -> io::Result<String> {
    let utf_16 = |units: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = units.as_chunks();
        let units: Vec<_> = pairs.iter().copied().map(unit).collect();
        let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
        text.ok_or_else(|| wrong("it is UTF-16 that is damaged or cut off".to_owned()))
    };
    match bytes.as_slice() {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(wrong("it is UTF-32".to_owned())),
        [0xff, 0xfe, units @ ..] => utf_16(units, u16::from_le_bytes),
        [0xfe, 0xff, units @ ..] => utf_16(units, u16::from_be_bytes),
        // Real text never has U+0000 as its first or second character.
        [0, ..] | [_, 0, ..] => Err(wrong(
            "it is UTF-16 or UTF-32 without a byte-order mark".to_owned(),
        )),
        _ => match String::from_utf8(bytes) {
            Ok(text) => Ok(match text.strip_prefix('\u{feff}') {
                Some(text) => text.to_owned(),
                None => text,
            }),
            Err(error) => {
                let before = &error.as_bytes()[..error.utf8_error().valid_up_to()];
                let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
                Err(wrong(format!(
                    "line {line} is neither UTF-8 nor UTF-16; it may be in an older encoding, such as Windows-1252"
                )))
            }
        },
    }
}

fn wrong(what: String) -> io::Error {
    let text = format!("{what}; save the file as UTF-8");
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use super::text;

    const TEXT: &str = "{\r\n\"näme\": \"🦀\"}";

    fn utf_16(unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        TEXT.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn supported_encodings_decode_to_the_same_text() {
        for bytes in [
            TEXT.into(),
            [b"\xef\xbb\xbf", TEXT.as_bytes()].concat(),
            [vec![0xff, 0xfe], utf_16(u16::to_le_bytes)].concat(),
            [vec![0xfe, 0xff], utf_16(u16::to_be_bytes)].concat(),
        ] {
            assert_eq!(text(bytes).expect("the encoding is supported"), TEXT);
        }
        assert_eq!(text(Vec::new()).expect("an empty file is valid"), "");
    }

    #[test]
    fn errors_name_the_unsupported_encoding() {
        let utf_32: Vec<u8> = TEXT
            .chars()
            .flat_map(|c| u32::from(c).to_le_bytes())
            .collect();
        for (bytes, named) in [
            (
                [vec![0xff, 0xfe, 0, 0], utf_32.clone()].concat(),
                "it is UTF-32;",
            ),
            (utf_32, "UTF-32 without a byte-order mark"),
            (utf_16(u16::to_be_bytes), "it is UTF-16"),
            (utf_16(u16::to_le_bytes), "it is UTF-16"),
            (vec![0xff, 0xfe, b'{'], "damaged or cut off"),
            (
                b"{\r\n\"n\xe4me\": 1}".to_vec(),
                "line 2 is neither UTF-8 nor UTF-16",
            ),
        ] {
            let error = text(bytes).expect_err(named).to_string();
            assert!(error.contains(named), "{error}");
            assert!(error.ends_with("; save the file as UTF-8"), "{error}");
        }
    }
}

//! Reads text files as editors and shells save them: in UTF-8, or in UTF-16 with a byte-order mark, which is common on
//! Windows.

use std::{fs, io, path::Path};

use encoding_rs::UTF_8;

/// Reads a text file, and strips its byte-order mark.
///
/// # Errors
///
/// Returns [`io::ErrorKind::InvalidData`] if the bytes are not valid in the file's encoding.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    text(fs::read(path)?)
}

/// Like [`read`], for bytes that are already in memory.
///
/// # Errors
///
/// See [`read`].
pub fn text(bytes: Vec<u8>) -> io::Result<String> {
    let (text, _, is_invalid) = UTF_8.decode(&bytes);
    if !is_invalid {
        return Ok(text.into_owned());
    }
    let valid = text.split(char::REPLACEMENT_CHARACTER).next();
    let line = 1 + valid.unwrap_or_default().matches('\n').count();
    Err(io::Error::new(
        io::ErrorKind::InvalidData,
        format!("line {line} is neither UTF-8 nor UTF-16; save the file as UTF-8"),
    ))
}

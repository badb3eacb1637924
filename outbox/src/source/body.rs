//! Removes the wrappings around a body: compression, a schema registry's prefix, a byte-order mark, and Kafka Connect's envelope.

use std::borrow::Cow;

use serde_json::{Value, value::RawValue};

use super::{field::members, record::Bytes};

/// Removes the wrappings that need no setting, because no JSON text starts as they do. Decompression stops after `limit` bytes.
pub(super) fn unpack(body: &Bytes, limit: usize) -> Result<Cow<'_, Bytes>, String> {
    let mut body = Cow::Borrowed(body);
    if let bytes @ ([0x1f, 0x8b, 8, ..] | [0x78, 0x01 | 0x5e | 0x9c | 0xda, ..]) = body.as_slice() {
        body = Cow::Owned(Bytes::new(decompress(bytes, limit)?));
    }
    // Confluent's serializers write the schema's id in 4 bytes, or its GUID in 16.
    let after_prefix = match body.as_slice() {
        [0, rest @ ..] => rest.get(4..),
        [1, rest @ ..] => rest.get(16..),
        _ => None,
    };
    // Avro and Protobuf have the same prefix, and can look like a JSON number.
    if let Some(json) =
        after_prefix.filter(|rest| matches!(rest.trim_ascii_start(), [b'{' | b'[' | 0xef, ..]))
    {
        body = Cow::Owned(Bytes::new(json));
    }
    let unmarked = match body.as_slice() {
        [0xef, 0xbb, 0xbf, rest @ ..] => Some(Bytes::new(rest)),
        [0xff, 0xfe, rest @ ..] => from_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => from_utf16(rest, u16::from_be_bytes),
        _ => None,
    };
    Ok(unmarked.map_or(body, Cow::Owned))
}

#[cfg(feature = "gzip")]
fn decompress(bytes: &[u8], limit: usize) -> Result<Vec<u8>, String> {
    use std::io::Read;

    use flate2::bufread::{MultiGzDecoder, ZlibDecoder};

    let decoder: &mut dyn Read = match bytes {
        [0x1f, ..] => &mut MultiGzDecoder::new(bytes),
        _ => &mut ZlibDecoder::new(bytes),
    };
    let mut plain = Vec::new();
    match decoder
        .take((limit as u64).saturating_add(1))
        .read_to_end(&mut plain)
    {
        Ok(length) if length > limit => Err(format!(
            "its decompressed body exceeds the limit of {limit} bytes"
        )),
        Ok(_) => Ok(plain),
        Err(error) => Err(format!("its body can't be decompressed: {error}")),
    }
}

#[cfg(not(feature = "gzip"))]
fn decompress(_: &[u8], _: usize) -> Result<Vec<u8>, String> {
    Err("its body is compressed; enable the feature `gzip` of `outbox`".to_owned())
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<Bytes> {
    let (pairs @ [_, ..], []) = bytes.as_chunks() else {
        return None;
    };
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    text.ok().map(Bytes::new)
}

/// Unwraps a key or a value of Kafka Connect's `JsonConverter`. Returns `None` for a null.
pub(super) fn from_connect_json(bytes: &Bytes) -> Option<Bytes> {
    let Some(json) = bytes.text() else {
        return Some(bytes.clone());
    };
    let envelope =
        members(json).filter(|members| members.len() == 2 && members.contains_key("schema"));
    let json = envelope
        .and_then(|mut members| members.remove("payload"))
        .map_or(json, RawValue::get);
    match serde_json::from_str::<Option<String>>(json) {
        Ok(text) => text.map(Bytes::new),
        Err(_) => Some(Bytes::new(json)),
    }
}

/// Returns a string or an integer. Other numbers are refused, because rounding could make two ids equal.
pub(super) fn scalar(value: &Value) -> Option<Bytes> {
    match value {
        Value::String(text) => Some(Bytes::new(text.as_str())),
        Value::Number(number) if !number.is_f64() => Some(Bytes::Text(number.to_string())),
        _ => None,
    }
}

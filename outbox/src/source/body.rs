//! Removes the wrappings around a body: compression, a schema registry's prefix, a byte-order mark, and Kafka Connect's envelope.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};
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
    // Invalid bytes stay as they are, for a `decode` function or for the dead letter.
    if Encoding::for_bom(body.as_slice()).is_some()
        && let (text, _, false) = UTF_8.decode(body.as_slice())
    {
        body = Cow::Owned(Bytes::new(text.into_owned()));
    }
    Ok(body)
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

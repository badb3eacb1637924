//! The parts of an HTTP request that must be equal in its repeats.

use std::fmt;

use axum_0_8::http::{Uri, header::CONTENT_TYPE, request::Parts};
use memchr::memmem;
use mime::Mime;
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::inbox::fingerprint::Content;

/// Deeper JSON is compared as it is written, because each level reads its contents once more.
const DEEPEST: usize = 16;

/// The method, the URI and the body. Each time that a client sends a request, it can pick a new boundary for a multipart body, and write the
/// fields of a JSON object in a new order. So those are left out.
pub(super) fn at(uri: &Uri, request: &Parts, body: &[u8]) -> Content {
    let line = format!("{} {uri}\n", request.method);
    let sent = [line.as_bytes(), body].concat();
    let content_type = content_type(request);
    let mut parts = vec![line.as_bytes()];
    if content_type.as_ref().is_some_and(is_json)
        && let Some(json) = sorted(body)
    {
        return Content::of_parts([line.as_bytes(), json.as_bytes()], &sent);
    }
    let mut start = 0;
    if let Some(delimiter) = content_type.as_ref().and_then(delimiter) {
        for end in memmem::find_iter(body, &delimiter) {
            // Inside a line, the same text is data.
            if end == 0 || body[..end].ends_with(b"\r\n") {
                parts.push(&body[start..end]);
                start = end + delimiter.len();
            }
        }
    }
    parts.push(&body[start..]);
    Content::of_parts(parts, &sent)
}

fn content_type(request: &Parts) -> Option<Mime> {
    request
        .headers
        .get(CONTENT_TYPE)?
        .to_str()
        .ok()?
        .parse()
        .ok()
}

/// The text that separates the parts of a multipart body.
fn delimiter(content_type: &Mime) -> Option<String> {
    let boundary = content_type.get_param(mime::BOUNDARY)?;
    (content_type.type_() == mime::MULTIPART).then(|| format!("--{boundary}"))
}

fn is_json(content_type: &Mime) -> bool {
    content_type.subtype() == mime::JSON || content_type.suffix() == Some(mime::JSON)
}

/// Returns a JSON body with sorted fields and without spaces. A `Value` would round large numbers, and drop repeated fields.
fn sorted(body: &[u8]) -> Option<String> {
    let mut json = String::with_capacity(body.len());
    write_sorted(serde_json::from_slice(body).ok()?, 0, &mut json).ok()?;
    Some(json)
}

fn write_sorted(value: &RawValue, depth: usize, json: &mut String) -> serde_json::Result<()> {
    let text = value.get();
    if depth >= DEEPEST || !text.starts_with(['{', '[']) {
        *json += text;
        return Ok(());
    }
    *json += &text[..1];
    if text.starts_with('[') {
        for item in serde_json::from_str::<Vec<&RawValue>>(text)? {
            write_sorted(item, depth + 1, json)?;
            json.push(',');
        }
    } else {
        let mut fields = serde_json::Deserializer::from_str(text).deserialize_map(Fields)?;
        fields.sort_by_key(|(name, _)| name.get());
        for (name, field) in fields {
            json.extend([name.get(), ":"]);
            write_sorted(field, depth + 1, json)?;
            json.push(',');
        }
    }
    *json += &text[text.len() - 1..];
    Ok(())
}

/// Reads the names and values of an object as they are written.
struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Vec<(&'de RawValue, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| object.next_entry().transpose()).collect()
    }
}

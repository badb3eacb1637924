//! The parts of an HTTP request that must be equal in its repeats.

use axum_0_8::http::{Uri, header::CONTENT_TYPE, request::Parts};
use memchr::memmem;
use mime::Mime;

use crate::inbox::fingerprint::Content;

/// The method, the URI and the body. A client picks a new boundary each time that it sends a multipart body, so that is left out.
pub(super) fn at(uri: &Uri, request: &Parts, body: &[u8]) -> Content {
    let line = format!("{} {uri}\n", request.method);
    let mut parts = vec![line.as_bytes()];
    let mut start = 0;
    if let Some(delimiter) = delimiter(request) {
        for end in memmem::find_iter(body, &delimiter) {
            // Inside a line, the same text is data.
            if end == 0 || body[..end].ends_with(b"\r\n") {
                parts.push(&body[start..end]);
                start = end + delimiter.len();
            }
        }
    }
    parts.push(&body[start..]);
    Content::of_parts(parts, &[line.as_bytes(), body].concat())
}

/// The text that separates the parts of a multipart body.
fn delimiter(request: &Parts) -> Option<String> {
    let content_type = request.headers.get(CONTENT_TYPE)?.to_str().ok()?;
    let content_type: Mime = content_type.parse().ok()?;
    let boundary = content_type.get_param(mime::BOUNDARY)?;
    (content_type.type_() == mime::MULTIPART).then(|| format!("--{boundary}"))
}

//! A response as the inbox stores it.

use axum_0_8::{
    body::Body,
    http::{HeaderName, HeaderValue, StatusCode, header::CONTENT_TYPE, response::Parts},
    response::Response,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

/// The header that marks a replay.
const REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");

/// Credentials, and headers that describe one connection or one transmission.
const NOT_STORED: [&str; 14] = [
    "authentication-info",
    "authorization",
    "proxy-authentication-info",
    "proxy-authorization",
    "set-cookie",
    "set-cookie2",
    "connection",
    "content-length",
    "date",
    "keep-alive",
    "proxy-connection",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// The status, the `Content-Type`, the body and the other headers, as a JSON array. Legacy rows have only the first three.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredResponse(
    u16,
    Option<String>,
    StoredBody,
    #[serde(default)] Option<Vec<(String, String)>>,
);

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredBody {
    Base64(String),
    /// Versions up to 0.2.0 have stored a list of numbers.
    Bytes(Vec<u8>),
}

impl StoredResponse {
    pub(super) fn of(response: &Parts, body: &[u8]) -> Self {
        let others = response.headers.iter();
        let others = others
            .filter(|(name, _)| **name != CONTENT_TYPE && !NOT_STORED.contains(&name.as_str()));
        let others = others.map(|(name, value)| (name.to_string(), to_text(value)));
        let content_type = response.headers.get(CONTENT_TYPE).map(to_text);
        Self(
            response.status.as_u16(),
            content_type,
            StoredBody::Base64(STANDARD.encode(body)),
            Some(others.collect()),
        )
    }

    /// Whether this is a legacy row. The fingerprint of such a row covers the path without the prefix that `nest` strips.
    pub(super) fn is_legacy(&self) -> bool {
        self.3.is_none()
    }

    /// Rebuilds the response. Returns `None` if the row was altered and is not a valid response.
    pub(super) fn replay(self) -> Option<Response> {
        let Self(status, content_type, body, others) = self;
        let body = match body {
            StoredBody::Base64(text) => STANDARD.decode(text).ok()?,
            StoredBody::Bytes(bytes) => bytes,
        };
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = StatusCode::from_u16(status).ok()?;
        let content_type = content_type.map(|value| (CONTENT_TYPE.to_string(), value));
        for (name, value) in content_type.into_iter().chain(others.unwrap_or_default()) {
            let name = HeaderName::try_from(name).ok()?;
            response.headers_mut().append(name, from_text(&value)?);
        }
        let yes = HeaderValue::from_static("true");
        response.headers_mut().insert(REPLAYED, yes);
        Some(response)
    }
}

/// A header's value need not be UTF-8, so each byte becomes one character.
fn to_text(value: &HeaderValue) -> String {
    value.as_bytes().iter().copied().map(char::from).collect()
}

fn from_text(text: &str) -> Option<HeaderValue> {
    let bytes: Option<Vec<u8>> = text.chars().map(|byte| byte.try_into().ok()).collect();
    HeaderValue::from_bytes(&bytes?).ok()
}

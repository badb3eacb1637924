//! The senders that have a scheme of their own. All use HMAC-SHA256, with the text of the secret as the key.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

use super::{Event, HeaderMap, Rejection, Scheme, fields, header};

/// Limits the work that an unauthenticated request can cause.
const MOST_SIGNATURES: usize = 32;

/// GitHub. It signs only the body, and not the id, the topic or a time. Its `ping` is answered, and not stored.
#[derive(Debug, Clone, Copy)]
pub struct GitHub;

/// Shopify. It signs only the body, and not the id, the topic, the shop or a time.
#[derive(Debug, Clone, Copy)]
pub struct Shopify;

/// Slack's Events API. Its `url_verification` is answered, and not stored.
#[derive(Debug, Clone, Copy)]
pub struct Slack;

/// Stripe, with snapshot events or thin events.
#[derive(Debug, Clone, Copy)]
pub struct Stripe;

impl Scheme for GitHub {
    /// GitHub never retries, so a refused event is lost. Up to 16 MiB, an event above `max_payload` is kept whole as a dead letter.
    fn max_body(&self) -> usize {
        16 * 1024 * 1024
    }

    fn signed_at(&self, headers: &HeaderMap) -> Result<Option<u64>, Rejection> {
        header(headers, "x-hub-signature-256")
            .map(|_| None)
            .ok_or(Rejection::Unsigned("`x-hub-signature-256` is missing"))
    }

    fn verify(&self, secret: &str, headers: &HeaderMap, body: &[u8]) -> bool {
        let signature = header(headers, "x-hub-signature-256")
            .and_then(|value| hex::decode(value.strip_prefix("sha256=")?).ok());
        has_signed(secret, "", body, signature)
    }

    fn event(&self, headers: &HeaderMap, body: &[u8]) -> Result<Event, Rejection> {
        let event = match (
            header(headers, "x-github-event"),
            header(headers, "x-github-delivery"),
        ) {
            (Some("ping"), _) => return Ok(Event::handshake("")),
            (Some(topic), Some(id)) => {
                // All hooks get an event with the same `x-github-delivery`.
                let own_id = header(headers, "x-github-hook-id")
                    .map_or_else(|| id.to_owned(), |hook| format!("{hook} {id}"));
                Event {
                    common_id: Some(id.to_owned()),
                    ..Event::new().topic(topic).unsigned_id(own_id)
                }
            }
            _ => {
                return Err(Rejection::Malformed(
                    "`x-github-event` or `x-github-delivery` is missing",
                ));
            }
        };
        // A new webhook sends its JSON in a form, unless its owner chooses otherwise.
        Ok(
            match body
                .starts_with(b"payload=")
                .then(|| form_urlencoded::parse(body).next())
                .flatten()
            {
                Some((_, json)) => event.body(json.into_owned()),
                None => event,
            },
        )
    }
}

impl Shopify {
    /// The headers of Shopify's Events lack the `x-`.
    fn header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
        header(headers, name).or_else(|| header(headers, name.strip_prefix("x-")?))
    }
}

impl Scheme for Shopify {
    fn signed_at(&self, headers: &HeaderMap) -> Result<Option<u64>, Rejection> {
        Self::header(headers, "x-shopify-hmac-sha256")
            .map(|_| None)
            .ok_or(Rejection::Unsigned("`x-shopify-hmac-sha256` is missing"))
    }

    fn verify(&self, secret: &str, headers: &HeaderMap, body: &[u8]) -> bool {
        let signature = Self::header(headers, "x-shopify-hmac-sha256")
            .and_then(|value| STANDARD.decode(value).ok());
        has_signed(secret, "", body, signature)
    }

    fn event(&self, headers: &HeaderMap, _: &[u8]) -> Result<Event, Rejection> {
        let event_id = Self::header(headers, "x-shopify-event-id");
        let id = Self::header(headers, "x-shopify-webhook-id").or(event_id);
        match (Self::header(headers, "x-shopify-topic"), id) {
            // One event can cause webhooks of several topics.
            (Some(topic), Some(id)) => Ok(Event {
                common_id: event_id.map(|id| format!("{topic} {id}")),
                ..Event::new()
                    .topic(topic)
                    .unsigned_id(format!("{topic} {id}"))
            }),
            _ => Err(Rejection::Malformed(
                "`x-shopify-topic` or `x-shopify-webhook-id` is missing",
            )),
        }
    }
}

impl Scheme for Slack {
    fn signed_at(&self, headers: &HeaderMap) -> Result<Option<u64>, Rejection> {
        let seconds =
            header(headers, "x-slack-request-timestamp").and_then(|seconds| seconds.parse().ok());
        seconds.map(Some).ok_or(Rejection::Unsigned(
            "`x-slack-request-timestamp` is missing or malformed",
        ))
    }

    fn verify(&self, secret: &str, headers: &HeaderMap, body: &[u8]) -> bool {
        let signature = header(headers, "x-slack-signature")
            .and_then(|value| hex::decode(value.strip_prefix("v0=")?).ok());
        matches!(self.signed_at(headers), Ok(Some(seconds)) if has_signed(secret, &format!("v0:{seconds}:"), body, signature))
    }

    fn event(&self, _: &HeaderMap, body: &[u8]) -> Result<Event, Rejection> {
        match fields(body, ["/type", "/challenge", "/event/type", "/event_id"]) {
            [Some(kind), Some(challenge), ..] if kind == "url_verification" => {
                Ok(Event::handshake(challenge))
            }
            [_, _, Some(topic), Some(id)] => Ok(Event::new().topic(topic).signed_id(id)),
            // A notice such as `app_rate_limited` has no id, but names its workspace and its minute.
            [Some(kind), ..] => Ok(Event::new()
                .topic(kind)
                .signed_id(hex::encode(<Sha256 as sha2::Digest>::digest(body)))),
            _ => Err(Rejection::Malformed(
                "the body is not an event of Slack's Events API",
            )),
        }
    }
}

impl Stripe {
    fn values<'h>(headers: &'h HeaderMap, prefix: &'static str) -> impl Iterator<Item = &'h str> {
        let pairs = header(headers, "stripe-signature")
            .unwrap_or_default()
            .split(',');
        pairs.filter_map(move |pair| pair.trim().strip_prefix(prefix))
    }
}

impl Scheme for Stripe {
    fn check_secret(&self, secret: &str) -> Result<(), String> {
        if secret.starts_with("whsec_") {
            Ok(())
        } else {
            Err("Stripe's signing secrets begin with `whsec_`; use the endpoint's secret, not an API key".to_owned())
        }
    }

    fn signed_at(&self, headers: &HeaderMap) -> Result<Option<u64>, Rejection> {
        let seconds = Self::values(headers, "t=")
            .next()
            .and_then(|seconds| seconds.parse().ok());
        seconds.map(Some).ok_or(Rejection::Unsigned(
            "`stripe-signature` is missing or malformed",
        ))
    }

    fn verify(&self, secret: &str, headers: &HeaderMap, body: &[u8]) -> bool {
        let signatures =
            Self::values(headers, "v1=").filter_map(|signature| hex::decode(signature).ok());
        match self.signed_at(headers) {
            Ok(Some(seconds)) => has_signed(secret, &format!("{seconds}."), body, signatures),
            _ => false,
        }
    }

    fn event(&self, _: &HeaderMap, body: &[u8]) -> Result<Event, Rejection> {
        match fields(body, ["/type", "/id"]) {
            [Some(topic), _] if topic == "v2.core.event_destination.ping" => {
                Ok(Event::handshake(""))
            }
            [Some(topic), Some(id)] => Ok(Event::new().topic(topic).signed_id(id)),
            [Some(topic), None] => Ok(Event::new().topic(topic)),
            _ => Err(Rejection::Malformed(
                "the body is not an event with a `type`",
            )),
        }
    }
}

/// Whether one of the signatures covers the prefix followed by the body. Each comparison takes constant time.
fn has_signed(
    secret: &str,
    prefix: &str,
    body: &[u8],
    signatures: impl IntoIterator<Item = Vec<u8>>,
) -> bool {
    let Ok(hmac) = Hmac::<Sha256>::new_from_slice(secret.as_bytes()) else {
        return false;
    };
    let hmac = hmac.chain_update(prefix).chain_update(body);
    let mut signatures = signatures.into_iter().take(MOST_SIGNATURES);
    signatures.any(|signature| hmac.clone().verify_slice(&signature).is_ok())
}

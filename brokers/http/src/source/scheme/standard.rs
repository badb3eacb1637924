//! Standard Webhooks, and Svix, on whose scheme that standard is based.

use super::{Event, HeaderMap, Rejection, Scheme, fields, header};
use crate::signature::{self, Key};

/// The longest id that the relay accepts.
const LONGEST_ID: usize = 512;

const UNSIGNED: Rejection = Rejection::Unsigned(
    "`webhook-id`, `webhook-timestamp` or `webhook-signature` is missing or malformed",
);

/// Standard Webhooks, which this crate's sink sends. The headers may also begin with `svix-`. This is the default.
#[derive(Debug, Clone, Copy)]
pub struct Standard;

/// Senders that use Svix. The topic is the body's `type`, `event_type` or `eventType`.
#[derive(Debug, Clone, Copy)]
pub struct Svix;

struct Signed<'h> {
    id: &'h str,
    seconds: u64,
    signatures: &'h str,
}

impl<'h> Signed<'h> {
    fn of(headers: &'h HeaderMap) -> Result<Self, Rejection> {
        let prefix = if headers.contains_key("webhook-signature") {
            "webhook"
        } else {
            "svix"
        };
        let text = |name| header(headers, &format!("{prefix}-{name}")).ok_or(UNSIGNED);
        let id = text("id")?;
        let signatures = text("signature")?;
        let seconds = text("timestamp")?.parse().map_err(|_| UNSIGNED)?;
        // Dots separate the signed parts. With a dot in the id, the same signature could be valid for another id and body.
        if !(1..=LONGEST_ID).contains(&id.len()) || id.contains('.') {
            return Err(Rejection::Malformed(
                "`webhook-id` must have 1 to 512 characters, and no `.`",
            ));
        }
        Ok(Self {
            id,
            seconds,
            signatures,
        })
    }
}

impl Scheme for Standard {
    fn check_secret(&self, secret: &str) -> Result<(), String> {
        crate::builder::key(secret)
            .map(drop)
            .map_err(|error| error.0)
    }

    fn signed_at(&self, headers: &HeaderMap) -> Result<Option<u64>, Rejection> {
        Ok(Some(Signed::of(headers)?.seconds))
    }

    fn verify(&self, secret: &str, headers: &HeaderMap, body: &[u8]) -> bool {
        let (Some(key), Ok(signed)) = (
            Key::with_length(secret, 1..=usize::MAX),
            Signed::of(headers),
        ) else {
            return false;
        };
        key.verifies(
            &signature::parse_header(signed.signatures),
            signed.id,
            signed.seconds,
            body,
        )
    }

    fn event(&self, headers: &HeaderMap, _: &[u8]) -> Result<Event, Rejection> {
        Ok(Event::new().signed_id(Signed::of(headers)?.id))
    }
}

impl Scheme for Svix {
    /// Svix has issued secrets that are shorter or longer than the standard allows.
    fn check_secret(&self, secret: &str) -> Result<(), String> {
        let key = Key::with_length(secret, 16..=usize::MAX);
        key.map(drop).ok_or_else(|| {
            "a secret of Svix is `whsec_` followed by at least 16 base64-encoded bytes".to_owned()
        })
    }

    fn signed_at(&self, headers: &HeaderMap) -> Result<Option<u64>, Rejection> {
        Standard.signed_at(headers)
    }

    fn verify(&self, secret: &str, headers: &HeaderMap, body: &[u8]) -> bool {
        Standard.verify(secret, headers, body)
    }

    fn event(&self, headers: &HeaderMap, body: &[u8]) -> Result<Event, Rejection> {
        let topic = fields(body, ["/type", "/event_type", "/eventType"])
            .into_iter()
            .flatten()
            .next();
        Ok(Event {
            topic,
            ..Standard.event(headers, body)?
        })
    }
}

//! How senders sign their webhooks. See [Senders](crate#senders).

mod providers;
mod standard;

use std::fmt;

pub use axum::http::HeaderMap;

pub use self::{
    providers::{GitHub, Shopify, Slack, Stripe},
    standard::{Standard, Svix},
};

/// One sender's way to sign a request, and to name its event.
///
/// The source calls [`signed_at`](Self::signed_at), then [`verify`](Self::verify) with each secret, and [`event`](Self::event) only
/// if one of them has signed the request.
///
/// ```
/// use outbox_http::scheme::{Event, HeaderMap, Rejection, Scheme};
/// # fn is_valid_hmac(_: &str, _: &[u8], _: &[u8]) -> bool { false }
///
/// struct Bank;
///
/// impl Scheme for Bank {
///     fn verify(&self, secret: &str, headers: &HeaderMap, body: &[u8]) -> bool {
///         headers.get("bank-signature").is_some_and(|signature| is_valid_hmac(secret, body, signature.as_bytes()))
///     }
///
///     // The source's options find the id and the topic in the body, with `id_from` and `topic_from`.
///     fn event(&self, _: &HeaderMap, _: &[u8]) -> Result<Event, Rejection> {
///         Ok(Event::new())
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't verify webhooks",
    label = "not a scheme",
    note = "use a type from `outbox_http::scheme`, such as `Stripe`, or implement `Scheme`"
)]
pub trait Scheme: Send + Sync + 'static {
    /// Checks the form of a secret when the source is built. The error must not quote the secret. An empty one is always refused.
    fn check_secret(&self, secret: &str) -> Result<(), String> {
        let _ = secret;
        Ok(())
    }

    /// The source's default for [`max_body`](crate::WebhookSourceBuilder::max_body), in bytes. Default: 1 MiB.
    fn max_body(&self) -> usize {
        1024 * 1024
    }

    /// Returns the time that the signature covers, in seconds since 1970. The source refuses a request whose time is outside its
    /// tolerance, before it reads the body. Default: `None`, for a scheme that signs no time.
    ///
    /// Return [`Rejection::Unsigned`] if the request has no signature, so that a stranger raises no alert.
    fn signed_at(&self, headers: &HeaderMap) -> Result<Option<u64>, Rejection> {
        let _ = headers;
        Ok(None)
    }

    /// Whether this secret has signed the request. Compare signatures in constant time.
    fn verify(&self, secret: &str, headers: &HeaderMap, body: &[u8]) -> bool;

    /// Describes a verified request.
    fn event(&self, headers: &HeaderMap, body: &[u8]) -> Result<Event, Rejection>;
}

/// Why a request is refused. The text is sent in the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rejection {
    /// Status 401.
    Unsigned(&'static str),
    /// Status 400.
    Malformed(&'static str),
}

/// What a verified request says. The source's `id_from` and `topic_from` take precedence.
#[derive(Clone, Default)]
#[must_use]
pub struct Event {
    pub(super) id: Option<String>,
    pub(super) is_id_signed: bool,
    /// The id that the deliveries of one event to several subscriptions share.
    pub(super) common_id: Option<String>,
    pub(super) topic: Option<String>,
    pub(super) body: Option<Vec<u8>>,
    pub(super) handshake: Option<String>,
}

impl Event {
    /// Creates an event without an id or a topic.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a request that only tests the endpoint. The source answers it with status 200 and this plain text, and stores nothing.
    pub fn handshake(answer: impl Into<String>) -> Self {
        Self {
            handshake: Some(answer.into()),
            ..Self::default()
        }
    }

    /// Sets an id that the signature covers. Every later request with this id is dropped.
    pub fn signed_id(self, id: impl Into<String>) -> Self {
        Self {
            id: Some(id.into()),
            is_id_signed: true,
            common_id: None,
            ..self
        }
    }

    /// Sets an id that the signature does not cover. A later request with this id is dropped only if it has the same topic and body.
    pub fn unsigned_id(self, id: impl Into<String>) -> Self {
        Self {
            id: Some(id.into()),
            is_id_signed: false,
            common_id: None,
            ..self
        }
    }

    /// Sets the sender's name for the type of the event.
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.topic = Some(topic.into());
        self
    }

    /// Sets the payload, if it is not the whole body of the request.
    pub fn body(mut self, body: impl Into<Vec<u8>>) -> Self {
        self.body = Some(body.into());
        self
    }
}

impl fmt::Debug for Event {
    /// Omits the payload.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Event")
            .field("topic", &self.topic)
            .finish_non_exhaustive()
    }
}

fn header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name)?.to_str().ok()
}

/// Returns the texts at these JSON pointers.
fn fields<const N: usize>(body: &[u8], pointers: [&str; N]) -> [Option<String>; N] {
    pointers.map(|pointer| outbox::source::text_at(body, pointer))
}

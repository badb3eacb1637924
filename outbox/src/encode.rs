//! The `encode` function of a forward, which converts a stored JSON payload to the body that a sink sends.

use std::{fmt, panic::catch_unwind};

use crate::{
    Message,
    decode::{Undecodable, decode},
    sink::Sink,
};

/// A [`Sink`] that sends [`Outgoing::body`](crate::sink::Outgoing::body), which need not be JSON. Only such a sink can be used in a
/// forward with an [`encode` function](crate::docs::receiving#other-encodings).
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't send the result of an `encode` function",
    label = "this sink would send JSON instead",
    note = "make the sink send `Outgoing::body()` instead of `payload()`, and write `impl outbox::sink::SendsBytes for {Self} {{}}`"
)]
pub trait SendsBytes: Sink {}

/// Converts a payload of the given version to a body, and returns it with its new version.
type Convert = fn(u32, &str) -> Result<(u32, Vec<u8>), String>;

/// The arguments `encode` and `content_type` of a forward.
#[derive(Debug, Clone, Copy)]
pub struct Encoder {
    content_type: &'static str,
    convert: Convert,
}

pub(crate) struct Encoded {
    pub(crate) content_type: &'static str,
    pub(crate) version: u32,
    pub(crate) body: Vec<u8>,
}

impl Encoder {
    /// The encoder of a forward to the sink `K`.
    #[must_use]
    pub const fn new<K: SendsBytes>(content_type: &'static str, convert: Convert) -> Self {
        Self {
            content_type,
            convert,
        }
    }

    pub(crate) fn encode(self, version: u32, payload: &str) -> Result<Encoded, Undecodable> {
        let (version, body) = catch_unwind(|| (self.convert)(version, payload))
            .map_err(|_| Undecodable::plain("the forward's `encode` function panicked".to_owned()))?
            .map_err(|error| Undecodable::with_detail("the message can't be encoded", error))?;
        Ok(Encoded {
            content_type: self.content_type,
            version,
            body,
        })
    }
}

/// Decodes a payload, and calls a forward's `encode` function.
pub fn encode_with<M: Message, E: fmt::Display>(
    version: u32,
    payload: &str,
    encode: fn(&M) -> Result<Vec<u8>, E>,
) -> Result<(u32, Vec<u8>), String> {
    let message = decode(version, payload).map_err(|error| error.to_string())?;
    let body = encode(&message).map_err(|error| error.to_string())?;
    Ok((M::VERSION, body))
}

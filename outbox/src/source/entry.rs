//! The router entry `receives Message from Source`.

use std::{fmt, marker::PhantomData, panic::catch_unwind};

use super::{Source, erased::AnySource};
use crate::{
    FromRef, Message,
    event::{ReadKeyAndTenant, Types},
    expiry::Expires,
    handler::AnyState,
    publish::Contents,
};

/// A message or an event that a router with state `S` receives.
#[derive(Debug)]
pub struct Reception<S> {
    pub(crate) name: &'static str,
    pub(crate) types: Types,
    pub(crate) not_back_to: &'static str,
    source: fn(&AnyState) -> AnySource,
    decode: Option<Decode>,
    state: PhantomData<fn(&S)>,
}

impl<S> Reception<S> {
    pub(crate) fn by_topic(&self) -> impl Iterator<Item = AnyReception> {
        self.types.iter().map(|message| AnyReception {
            name: self.name,
            topic: message.topic,
            not_back_to: self.not_back_to,
            source: self.source,
            module: 0,
            message: Typed {
                expires: message.expires,
                key_and_tenant: message.key_and_tenant,
                decode: self.decode,
            },
        })
    }
}

/// One topic of a [`Reception`], without the type of its state.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AnyReception {
    /// The entry's source text: `OrderPlaced from KafkaSource`.
    pub(crate) name: &'static str,
    pub(crate) topic: &'static str,
    /// The kind of broker to which the message must not be forwarded, or an empty string.
    pub(crate) not_back_to: &'static str,
    pub(crate) source: fn(&AnyState) -> AnySource,
    /// The number of the state that has the source.
    pub(crate) module: usize,
    pub(crate) message: Typed,
}

/// What a message's type contributes to its row. The default is for a topic without a type.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Typed {
    pub(super) expires: Option<Expires>,
    pub(super) key_and_tenant: Option<ReadKeyAndTenant>,
    pub(crate) decode: Option<Decode>,
}

impl Typed {
    /// For a topic of which only the expiry is known.
    pub(crate) fn expiring(expires: Option<Expires>) -> Self {
        Self {
            expires,
            ..Self::default()
        }
    }

    /// The payload of a message without data. A unit struct reads only `null`, and a struct with optional fields only `{}`.
    pub(super) fn empty_payload(&self, version: u32) -> &'static str {
        let fits = |json| {
            self.key_and_tenant
                .is_some_and(|read| matches!(catch_unwind(|| read(version, json)), Ok(Some(_))))
        };
        if !fits("{}") && fits("null") {
            "null"
        } else {
            "{}"
        }
    }
}

/// Converts a body of the given version to JSON, and returns it with its new version.
type Decode = fn(u32, &[u8]) -> Result<(u32, String), String>;

/// A source that the state `S` provides.
#[diagnostic::on_unimplemented(
    message = "messages can't be received from `{Self}`",
    label = "`{Self}` is not a source in this router's state",
    note = "use a type that implements `outbox::source::Source`, and make it a field of a state with `#[derive(outbox::FromRef)]`"
)]
pub trait SourceIn<S> {
    /// The source itself.
    type This: Source + FromRef<S>;
}

#[diagnostic::do_not_recommend]
impl<S, K: Source + FromRef<S>> SourceIn<S> for K {
    type This = K;
}

/// Returns the entry for `receives M from K`.
#[must_use]
pub const fn reception<K: SourceIn<S>, S: 'static>(
    types: Types,
    name: &'static str,
    forward_back: bool,
    decode: Option<Decode>,
) -> Reception<S> {
    Reception {
        name,
        types,
        not_back_to: if forward_back { "" } else { K::This::BROKER },
        source: |state| AnySource::of(<K::This as FromRef<S>>::from_ref(state.get())),
        decode,
        state: PhantomData,
    }
}

/// Calls an entry's `decode` function, and serializes the message.
pub fn decode_with<M: Message, E: fmt::Display>(
    version: u32,
    body: &[u8],
    decode: fn(u32, &[u8]) -> Result<M, E>,
) -> Result<(u32, String), String> {
    let message = decode(version, body).map_err(|error| error.to_string())?;
    let json = match M::validate(&message) {
        Ok(()) => {
            Contents::of(&message, usize::MAX)
                .map_err(|error| error.to_string())?
                .payload
        }
        // The delivery dead-letters it. Stored as a message, it has a key to block.
        Err(_) => serde_json::to_string(&message).map_err(|error| error.to_string())?,
    };
    Ok((M::VERSION, json))
}

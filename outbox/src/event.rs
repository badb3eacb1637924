//! The message types that a Rust type stands for: itself if it is a message, or its variants if it is an event enum.

use std::marker::PhantomData;

use crate::{
    Message,
    decode::{Undecodable, decode},
    expiry::Expires,
    row::fnv::hash_64,
    version::{Lineage, step::Step},
};

/// A message, or an enum whose variants are messages. A router can forward, receive and require such a type.
///
/// [`#[outbox::message]`](macro@crate::message), [`#[outbox::event]`](macro@crate::event) and
/// [`#[derive(outbox::Event)]`](derive@crate::Event) implement this trait. Don't implement it yourself.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an outbox message",
    label = "this type has no topic",
    note = "annotate the type with `#[outbox::message(topic = \"...\")]`, or an enum with `#[outbox::event(prefix = \"...\")]`, above its derives"
)]
pub trait Messages {
    #[doc(hidden)]
    const OUTBOX_TYPES: Types;
}

/// [`Messages`] that borrow nothing, so that a handler can take them.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an outbox message",
    label = "this type has no topic, or it borrows",
    note = "annotate the type with `#[outbox::message(topic = \"...\")]`, or an enum with `#[outbox::event(prefix = \"...\")]`, above its derives",
    note = "to handle one variant of an `#[outbox::event]`, such as `OrderEvent::Paid(..)`, take its message, `OrderEventPaid`",
    note = "the message must be a handler's first parameter; put other parameters, such as `State` and `Delivery`, after it",
    note = "to handle a batch, as `Vec<M>` or `outbox::handle::Batch<M>`, write `#[outbox::handler(batch = 100)]`"
)]
pub trait OwnedMessages: Messages + Sized {
    /// Decodes and validates a payload. The topic must be one of the type's own.
    #[doc(hidden)]
    fn outbox_decode(payload: Stored<'_>) -> Result<Self, Undecodable>;
}

#[diagnostic::do_not_recommend]
impl<M: Message> Messages for M {
    const OUTBOX_TYPES: Types = Types::One(MessageType::of::<M>());
}

#[diagnostic::do_not_recommend]
impl<M: Message> OwnedMessages for M {
    fn outbox_decode(stored: Stored<'_>) -> Result<Self, Undecodable> {
        decode(stored.version, stored.payload)
    }
}

/// The type behind a pointer in a variant, which must be a message. An event there could contain the outer one, and the compiler would
/// refuse that cycle even if no router listed the event.
#[derive(Debug)]
pub struct Pointee<M>(pub M);

#[diagnostic::do_not_recommend]
impl<M: Message> Messages for Pointee<M> {
    const OUTBOX_TYPES: Types = M::OUTBOX_TYPES;
}

#[diagnostic::do_not_recommend]
impl<M: Message> OwnedMessages for Pointee<M> {
    fn outbox_decode(stored: Stored<'_>) -> Result<Self, Undecodable> {
        M::outbox_decode(stored).map(Self)
    }
}

/// A payload, with the columns that select its type.
#[derive(Debug, Clone, Copy)]
pub struct Stored<'r> {
    pub(crate) topic: &'r str,
    pub(crate) version: u32,
    pub(crate) payload: &'r str,
}

/// The result of decoding a [`Stored`].
pub type Decoded<M> = Result<M, Undecodable>;

impl Stored<'_> {
    /// Decodes the message of a variant, and wraps it in its enum.
    pub fn decode<M: OwnedMessages, E>(self, wrap: fn(M) -> E) -> Decoded<E> {
        M::outbox_decode(self).map(wrap)
    }

    /// Returns the index of the variant of `E` that reads this payload. A variant of exactly this version is preferred.
    pub fn variant_of<E: Messages>(self) -> usize {
        let Types::Event { variants, .. } = E::OUTBOX_TYPES else {
            return 0;
        };
        let find = |is_exact: bool| {
            variants.iter().position(|variant| {
                variant.iter().any(|message| {
                    message.topic == self.topic
                        && (!is_exact || message.lineage.version == self.version)
                })
            })
        };
        find(true)
            .or_else(|| find(false))
            .expect("the topic belongs to the enum")
    }
}

/// The description of a message, or of the variants of an enum. A variant may be another enum.
#[derive(Debug, Clone, Copy)]
pub enum Types {
    /// A message.
    One(MessageType),
    /// An enum.
    Event {
        /// In the order of their declaration.
        variants: &'static [Types],
        /// The number of messages at all depths.
        count: usize,
        /// Whether every variant is a message.
        is_flat: bool,
    },
}

impl Types {
    /// The description of `M`.
    pub const fn of<M: Messages>() -> Self {
        M::OUTBOX_TYPES
    }

    /// The description of `M` as the variant with this name, such as `OrderEvent::Placed`.
    pub const fn variant<M: Messages>(variant: &'static str) -> Self {
        match M::OUTBOX_TYPES {
            Self::One(message) => Self::One(MessageType { variant, ..message }),
            event => event,
        }
    }

    /// The description of an enum.
    pub const fn event(variants: &'static [Self]) -> Self {
        let mut count = 0;
        let mut is_flat = true;
        let mut at = 0;
        while at < variants.len() {
            count += variants[at].count();
            is_flat &= matches!(variants[at], Self::One(_));
            at += 1;
        }
        Self::Event {
            variants,
            count,
            is_flat,
        }
    }

    /// Version 1 of a topic that has no message type.
    pub const fn topic(topic: &'static str) -> Self {
        Self::One(MessageType::untyped(topic, Lineage::of_topic(topic, 1)))
    }

    /// The number of messages.
    pub const fn count(&self) -> usize {
        match self {
            Self::One(_) => 1,
            Self::Event { count, .. } => *count,
        }
    }

    pub(crate) const fn get(&self, mut index: usize) -> &MessageType {
        match self {
            Self::One(message) => message,
            Self::Event {
                variants,
                is_flat: true,
                ..
            } => variants[index].get(0),
            Self::Event { variants, .. } => {
                let mut at = 0;
                while index >= variants[at].count() {
                    index -= variants[at].count();
                    at += 1;
                }
                variants[at].get(index)
            }
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &MessageType> {
        (0..self.count()).map(|index| self.get(index))
    }

    /// The variants of the innermost enum through which the message at `index` is listed.
    fn variants_around(&self, mut index: usize) -> Option<&'static [Self]> {
        let &Self::Event { variants, .. } = self else {
            return None;
        };
        for variant in variants {
            if index < variant.count() {
                return variant.variants_around(index).or(Some(variants));
            }
            index -= variant.count();
        }
        None
    }

    /// The enum to which the message at `index` belongs.
    pub(crate) fn enum_of(&self, index: usize) -> Option<EnumOf> {
        let message = self.get(index);
        let listed = self.variants_around(index);
        let Some(Self::Event { variants, .. }) = message.event.map(|event| event()) else {
            return listed.map(|variants| EnumOf {
                variants,
                name: message.variant.split("::").next(),
                is_whole: true,
            });
        };
        Some(EnumOf {
            variants,
            name: None,
            is_whole: listed.is_some_and(|listed| topics(listed).eq(topics(variants))),
        })
    }
}

fn topics(variants: &'static [Types]) -> impl Iterator<Item = &'static str> {
    let messages = variants.iter().flat_map(Types::iter);
    messages.map(|message| message.topic)
}

/// The enum of a message that a handler or forward takes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EnumOf {
    variants: &'static [Types],
    /// Set for `derive(Event)`, whose messages exist without the enum.
    pub(crate) name: Option<&'static str>,
    /// Whether the handler or forward takes the enum, and not only this variant.
    pub(crate) is_whole: bool,
}

impl EnumOf {
    pub(crate) fn topics(self) -> impl Iterator<Item = &'static str> {
        topics(self.variants)
    }
}

/// The description of one message type.
#[derive(Debug, Clone, Copy)]
pub struct MessageType {
    pub(crate) topic: &'static str,
    /// The topic's hash. Comparing many strings would exceed the compiler's limit on const evaluation.
    pub(crate) hash: u64,
    /// The variant through which the message was listed, or an empty string.
    pub(crate) variant: &'static str,
    /// See [`Message::OUTBOX_EVENT`].
    event: Option<fn() -> Types>,
    pub(crate) lineage: Lineage,
    pub(crate) steps: &'static [Step],
    /// Set by `subscribers`.
    pub(crate) all_have_names: bool,
    pub(crate) is_read: bool,
    pub(crate) expires: Option<Expires>,
    /// Both functions are `None` for a topic without a type.
    pub(crate) reads: Option<Read>,
    pub(crate) key_and_tenant: Option<ReadKeyAndTenant>,
}

/// Decodes a payload of the given version, and returns the reason if that fails.
pub(crate) type Read = fn(u32, &str) -> Result<(), Undecodable>;

/// Returns `None` if the payload of this version cannot be decoded.
pub(crate) type ReadKeyAndTenant = fn(u32, &str) -> Option<(Option<String>, Option<String>)>;

impl MessageType {
    const fn of<M: Message>() -> Self {
        Self {
            event: M::OUTBOX_EVENT,
            steps: M::OUTBOX_STEPS,
            all_have_names: M::SUBSCRIBERS,
            is_read: M::IS_READ,
            expires: M::EXPIRES,
            reads: Some(|version, payload| decode::<M>(version, payload).map(drop)),
            key_and_tenant: Some(|version, payload| {
                // A message that breaks a rule still has a key, which its dead letter must block.
                let message: M = if version == M::VERSION {
                    serde_json::from_str(payload).ok()?
                } else {
                    M::from_earlier(version, payload).ok()?
                };
                Some((
                    M::key(&message).map(Into::into),
                    M::outbox_tenant(&message).map(Into::into),
                ))
            }),
            ..Self::untyped(M::TOPIC, Lineage::of::<M>())
        }
    }

    pub(crate) const fn untyped(topic: &'static str, lineage: Lineage) -> Self {
        Self {
            topic,
            hash: hash_64(topic),
            variant: "",
            event: None,
            lineage,
            steps: &[],
            all_have_names: false,
            is_read: true,
            expires: None,
            reads: None,
            key_and_tenant: None,
        }
    }
}

/// Answers questions about a type that a macro knows only by name. If an inherent constant does not apply to the type, the compiler
/// takes the one of [`ProbeDefault`].
#[derive(Debug)]
pub struct Probe<T: ?Sized>(PhantomData<T>);

impl<M: Messages> Probe<M> {
    /// The type's messages.
    pub const TYPES: Types = M::OUTBOX_TYPES;
}

impl<T> Probe<Option<T>> {
    /// Whether the type is an `Option`, under any name.
    pub const IS_OPTION: bool = true;
}

/// The answers of [`Probe`] for all other types.
pub trait ProbeDefault {
    /// No messages.
    const TYPES: Types = Types::event(&[]);
    /// Not an `Option`.
    const IS_OPTION: bool = false;
    /// Not an `Option` of an `Option`.
    const IS_NESTED_OPTION: bool = false;
    /// No known validation rules.
    const RULES: u8 = 0;
    /// No impl of garde's trait.
    const IMPLEMENTED_RULES: u8 = 0;
    /// Not a batch.
    const BATCHED: Option<()> = None;
    /// Not a source.
    const SOURCE_BROKER: &'static str = "";
}

impl<T: ?Sized> ProbeDefault for Probe<T> {}

/// Returns an array with one of [`Probe`]'s constants for each type.
#[doc(hidden)]
#[macro_export]
macro_rules! __probe {
    ($constant:ident $(, $type:ty)*) => {{
        use $crate::__private::ProbeDefault as _;
        [$($crate::__private::Probe::<$type>::$constant),*]
    }};
}

//! The trait of message types: topic, version, key and validation rules.

use std::{borrow::Cow, fmt};

use serde::{Serialize, de::DeserializeOwned};
use uuid::Uuid;

use crate::{Publish, decode::Undecodable, expiry::Expires, lane::Order, version::Lineage};

/// A type that can be published and handled.
///
/// [`#[outbox::message]`](macro@crate::message) implements it. The functions take no receiver, so
/// that they can't clash with methods of the type itself, such as `garde::Validate::validate`.
///
/// An implementation by hand needs one of [`Publish`] as well, whose `publication` is
/// [`Publication::new(self)`](crate::Publication::new).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an outbox message",
    label = "this type has no topic",
    note = "annotate the type with `#[outbox::message(topic = \"...\")]`, above its derives",
    note = "an enum with `#[derive(outbox::Event)]` is not a message itself: name the messages that it wraps, with one handler for each",
    note = "a handler takes its message first; what else it needs, such as `State` and `Delivery`, stands after it",
    note = "it takes many at once, as `Vec<M>` or `outbox::Batch<M>`, with `#[outbox::handler(batch = 100)]`"
)]
pub trait Message: Publish + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The name by which a relay finds the handler: 1 to 255 bytes of lowercase ASCII letters,
    /// digits, `-`, `_` and `.`.
    const TOPIC: &'static str;

    /// The version of the payload's shape, from 1 up.
    const VERSION: u32;

    /// The type's path, by which a router distinguishes two messages of one topic. It is empty in
    /// an implementation by hand.
    #[doc(hidden)]
    const PATH: &'static str = "";

    /// Whether the messages of a key are delivered one after the other: `ordered`.
    #[doc(hidden)]
    const ORDER: Order = Order::None;

    /// For how long it may be tried: `expires`.
    #[doc(hidden)]
    const EXPIRES: Option<Expires> = None;

    /// All its handlers are subscribers with names: `subscribers`.
    #[doc(hidden)]
    const SUBSCRIBERS: bool = false;

    /// A field is its tenant: `#[outbox(tenant)]`.
    #[doc(hidden)]
    const HAS_TENANT: bool = false;

    /// The earlier versions that this build still reads.
    #[doc(hidden)]
    const EARLIER: Option<&'static Lineage> = None;

    /// What the message is about, such as a customer's id: at most 1,024 bytes. Handlers and
    /// operators see it, and change data capture can use it as the broker's partition key. A relay
    /// delivers in its order if the topic is [`ordered`](crate::docs::order).
    ///
    /// ```
    /// use outbox::Message;
    ///
    /// #[outbox::message(topic = "orders.placed")]
    /// struct OrderPlaced {
    ///     #[outbox(key)]
    ///     customer: i64,
    /// }
    ///
    /// assert_eq!(OrderPlaced::key(&OrderPlaced { customer: 7 }).as_deref(), Some("7"));
    /// ```
    fn key(this: &Self) -> Option<Cow<'_, str>>;

    /// Its tenant, by a name that no other trait of the type has.
    #[doc(hidden)]
    fn outbox_tenant(_this: &Self) -> Option<Cow<'_, str>> {
        None
    }

    /// Checks the message against its rules.
    ///
    /// The publisher calls it before any SQL, and the relay before the handler.
    ///
    /// ```
    /// use outbox::Message;
    ///
    /// fn has_items(order: &OrderPlaced) -> Result<(), &'static str> {
    ///     if order.items > 0 { Ok(()) } else { Err("an order has items") }
    /// }
    ///
    /// #[outbox::message(topic = "orders.placed", validate = has_items)]
    /// struct OrderPlaced {
    ///     items: u32,
    /// }
    ///
    /// assert!(OrderPlaced::validate(&OrderPlaced { items: 0 }).is_err());
    /// ```
    fn validate(this: &Self) -> Result<(), Invalid>;

    /// The names of the fields that the key is made of; empty without a key.
    #[cfg(feature = "schema")]
    #[doc(hidden)]
    const KEY: &'static str = "";

    /// False for another team's message that the program only handles: `role = reader`.
    #[doc(hidden)]
    const IS_PUBLISHED: bool = true;

    /// The JSON Schema of the message, made by this generator.
    #[cfg(feature = "schema")]
    #[doc(hidden)]
    fn json_schema(_: schemars::SchemaGenerator) -> Option<schemars::Schema> {
        None
    }

    /// Decodes a payload of an earlier version.
    #[doc(hidden)]
    fn from_earlier(version: u32, _payload: &str) -> Result<Self, Undecodable> {
        Err(Undecodable::of_version(version))
    }
}

/// The facts about a message's type that a catalogue lists.
#[cfg(feature = "schema")]
#[derive(Debug, Clone, Copy)]
pub(crate) struct MessageInfo {
    pub(crate) topic: &'static str,
    pub(crate) version: u32,
    /// The oldest version that this build still reads.
    pub(crate) oldest: u32,
    /// The fields that the key is made of; empty without one.
    pub(crate) key: &'static str,
    /// The messages of one key are delivered in their order.
    pub(crate) is_ordered: bool,
    pub(crate) json_schema: fn(schemars::SchemaGenerator) -> Option<schemars::Schema>,
}

#[cfg(feature = "schema")]
impl MessageInfo {
    pub(crate) const fn of<M: Message>() -> Self {
        Self {
            topic: M::TOPIC,
            version: M::VERSION,
            oldest: Lineage::of::<M>().oldest(),
            key: M::KEY,
            is_ordered: !matches!(M::ORDER, Order::None),
            json_schema: M::json_schema,
        }
    }
}

/// A value that can serve as a message's key.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be the key of a message",
    label = "not a string, an integer or a `Uuid`",
    note = "name a function that makes the key: `#[outbox(key = path::to_fn)]`, `fn(&Field) -> String`"
)]
pub trait Key {
    /// The key's text; `None` for a message without one.
    ///
    /// ```
    /// use std::borrow::Cow;
    ///
    /// use outbox::Key;
    ///
    /// struct Country([u8; 2]);
    ///
    /// impl Key for Country {
    ///     fn key(&self) -> Option<Cow<'_, str>> {
    ///         Some(String::from_utf8_lossy(&self.0))
    ///     }
    /// }
    ///
    /// #[outbox::message(topic = "taxes.due")]
    /// struct TaxesDue {
    ///     #[outbox(key)]
    ///     account: i64,
    /// }
    ///
    /// assert_eq!(Country(*b"DE").key().as_deref(), Some("DE"));
    /// assert_eq!(42_u64.key().as_deref(), Some("42"));
    /// ```
    fn key(&self) -> Option<Cow<'_, str>>;
}

impl Key for str {
    fn key(&self) -> Option<Cow<'_, str>> {
        Some(Cow::Borrowed(self))
    }
}

impl Key for String {
    fn key(&self) -> Option<Cow<'_, str>> {
        Some(Cow::Borrowed(self))
    }
}

impl Key for Cow<'_, str> {
    fn key(&self) -> Option<Cow<'_, str>> {
        Some(Cow::Borrowed(self))
    }
}

impl<K: Key + ?Sized> Key for &K {
    fn key(&self) -> Option<Cow<'_, str>> {
        (**self).key()
    }
}

impl<K: Key + ?Sized> Key for Box<K> {
    fn key(&self) -> Option<Cow<'_, str>> {
        (**self).key()
    }
}

impl<K: Key> Key for Option<K> {
    fn key(&self) -> Option<Cow<'_, str>> {
        self.as_ref().and_then(Key::key)
    }
}

macro_rules! key_by_display {
    ($($type:ty),*) => {$(
        impl Key for $type {
            fn key(&self) -> Option<Cow<'_, str>> {
                Some(Cow::Owned(self.to_string()))
            }
        }
    )*};
}

key_by_display!(
    i8, i16, i32, i64, i128, isize, u8, u16, u32, u64, u128, usize, Uuid
);

/// The broken rules of a message.
///
/// ```
/// use outbox::Invalid;
///
/// let invalid = Invalid::new("lines[2].quantity", "has to be at least 1");
/// assert_eq!(invalid.to_string(), "`lines[2].quantity`: has to be at least 1");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invalid {
    fields: Vec<(String, String)>,
}

impl Invalid {
    /// One broken rule. `path` names the field (`lines[2].quantity`); it is empty if the rule
    /// concerns the whole message. Don't put the field's value into `reason`, because it is logged
    /// and stored.
    ///
    /// ```
    /// let invalid = outbox::Invalid::new("lines[2].quantity", "is 0; order at least 1");
    /// assert_eq!(invalid.to_string(), "`lines[2].quantity`: is 0; order at least 1");
    /// ```
    pub fn new(path: impl Into<String>, reason: impl Into<String>) -> Self {
        Self {
            fields: vec![(path.into(), reason.into())],
        }
    }

    /// The broken rules as (path of the field, reason).
    ///
    /// ```
    /// let invalid = outbox::Invalid::new("quantity", "is 0");
    /// for (field, reason) in invalid.fields() {
    ///     println!("{field}: {reason}"); // for the answer to a client
    /// }
    /// ```
    pub fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.fields
            .iter()
            .map(|(path, reason)| (path.as_str(), reason.as_str()))
    }

    #[cfg(feature = "garde")]
    pub(crate) fn from_garde(report: &garde::Report) -> Self {
        let fields = report
            .iter()
            .map(|(path, error)| (path.to_string(), error.to_string()));
        Self {
            fields: fields.collect(),
        }
    }
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, (path, reason)) in self.fields().enumerate() {
            if n > 0 {
                f.write_str("; ")?;
            }
            if path.is_empty() {
                f.write_str(reason)?;
            } else {
                write!(f, "`{path}`: {reason}")?;
            }
        }
        Ok(())
    }
}

impl std::error::Error for Invalid {}

//! The trait of message types: topic, version, key and validation rules.

use std::{borrow::Cow, fmt};

use serde::{Serialize, de::DeserializeOwned};
use uuid::Uuid;

use crate::{
    Publish,
    decode::Undecodable,
    expiry::Expires,
    row::lane::Order,
    version::{Lineage, step::Step},
};

/// A type that can be published and handled.
///
/// Implement it with [`#[outbox::message]`](macro@crate::message). Its functions take no receiver, so that they can't clash with the
/// type's other methods, such as `garde::Validate::validate`.
///
/// If you implement it by hand, also implement [`Publish`], and return [`Publication::new(self)`](crate::publish::Publication::new) from
/// `publication`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an outbox message",
    label = "this type has no topic",
    note = "annotate the type with `#[outbox::message(topic = \"...\")]`, above its derives",
    note = "an event enum has several topics, and is not accepted here; name the message of one variant, such as `OrderEventPlaced`"
)]
pub trait Message: Publish + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The name by which a relay finds the handler: 1 to 255 bytes of lowercase ASCII letters,
    /// digits, `-`, `_` and `.`.
    const TOPIC: &'static str;

    /// The version of the payload's structure, starting at 1.
    const VERSION: u32;

    /// The type's path, which a router uses to distinguish two message types of one topic. It is empty in a manual implementation.
    #[doc(hidden)]
    const PATH: &'static str = "";

    /// Whether the messages of a key are delivered in order. Set by `ordered`.
    #[doc(hidden)]
    const ORDER: Order = Order::None;

    /// The group whose topics share one order for each key, or an empty string. Set by `ordered(group = "...")`.
    #[doc(hidden)]
    const ORDER_GROUP: &'static str = "";

    /// Set by `ordered = false`.
    #[doc(hidden)]
    const DECLINES_ORDER: bool = false;

    /// How long the message may be attempted. Set by `expires`.
    #[doc(hidden)]
    const EXPIRES: Option<Expires> = None;

    /// Whether all handlers of the topic must be named subscribers. Set by `subscribers`.
    #[doc(hidden)]
    const SUBSCRIBERS: bool = false;

    /// Whether only an outbox with a seal may store the message. Set by `sealed`, and inherited by later versions.
    #[doc(hidden)]
    const SEALED_ONLY: bool = false;

    /// The changes that must come with the message. Set by `announces`, or inherited.
    #[doc(hidden)]
    const OUTBOX_ANNOUNCES: &'static [TableChanges] = match Self::EARLIER {
        Some(earlier) => earlier.announces,
        None => &[],
    };

    /// Whether a field is marked `#[outbox(tenant)]`.
    #[doc(hidden)]
    const HAS_TENANT: bool = false;

    /// The earlier versions that this build still reads.
    #[doc(hidden)]
    const EARLIER: Option<&'static Lineage> = None;

    /// The steps, oldest first.
    #[doc(hidden)]
    const OUTBOX_STEPS: &'static [Step] = &[];

    /// Where the message's schema files and samples are.
    #[cfg(feature = "contracts")]
    #[doc(hidden)]
    const OUTBOX_SCHEMA_FILES: Option<crate::schema::steps::Files> = None;

    /// Returns the message's key, which identifies what the message is about, such as a customer id. It is limited to 1,024 bytes.
    ///
    /// Handlers and operators can see the key, and change data capture can use it as the broker's partition key. If the topic is
    /// [`ordered`](crate::docs::order), messages with the same key are delivered in order.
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

    /// Returns the message's tenant. The prefix avoids a clash with methods of the type's other traits.
    #[doc(hidden)]
    fn outbox_tenant(_this: &Self) -> Option<Cow<'_, str>> {
        None
    }

    /// Checks the message against its validation rules.
    ///
    /// The publisher calls this before it sends any SQL, and the relay calls it again before it runs the handler.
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

    /// The names of the fields that form the key. Empty if there is no key.
    #[cfg(feature = "contracts")]
    #[doc(hidden)]
    const KEY: &'static str = "";

    /// The key, the tenant and the custom code, as in a schema file. Anything can be custom in a manual implementation.
    #[cfg(feature = "contracts")]
    #[doc(hidden)]
    const OUTBOX_TERMS: &'static str = r#"{"custom": [{"kind": "validate"}]}"#;

    /// Runs garde's rules, without the `validate` function.
    #[cfg(feature = "contracts")]
    #[doc(hidden)]
    const OUTBOX_RULES: Option<CheckRules<Self>> = None;

    /// False for another team's message that this program only handles. Set by `role = reader`.
    #[doc(hidden)]
    const IS_PUBLISHED: bool = true;

    /// False for a type with `role = publisher`, which may be unable to read what other programs publish.
    #[doc(hidden)]
    const IS_READ: bool = true;

    /// Whether the type has a `role`, so that it need not read what it writes.
    #[doc(hidden)]
    const OUTBOX_HAS_ROLE: bool = false;

    /// Set by `read_elsewhere`.
    #[doc(hidden)]
    const OUTBOX_IS_READ_ELSEWHERE: bool = false;

    /// Describes the enum for whose variant `#[outbox::event]` generated the type. A constant would refer to itself.
    #[doc(hidden)]
    const OUTBOX_EVENT: Option<fn() -> crate::event::Types> = None;

    /// Generates the JSON Schema of the message.
    #[cfg(feature = "contracts")]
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

/// One `announces(...)` of a message. An empty list stands for the default: all columns, the primary key, or all operations.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct TableChanges {
    pub table: &'static str,
    pub columns: &'static [&'static str],
    /// Fixed texts that alternate with column names.
    pub key: &'static [&'static str],
    pub operations: &'static [&'static str],
}

#[cfg(feature = "contracts")]
type CheckRules<M> = fn(&M) -> Result<(), Invalid>;

/// The properties of a message type that schema files and catalogues list.
#[cfg(feature = "contracts")]
#[derive(Debug, Clone, Copy)]
pub(crate) struct MessageInfo {
    pub(crate) topic: &'static str,
    pub(crate) version: u32,
    /// The oldest version that this build still reads.
    pub(crate) oldest: u32,
    /// The fields that form the key. Empty if there is no key.
    pub(crate) key: &'static str,
    /// Whether the messages of a key are delivered in order.
    pub(crate) is_ordered: bool,
    pub(crate) json_schema: fn(schemars::SchemaGenerator) -> Option<schemars::Schema>,
    pub(crate) lineage: Lineage,
    /// See [`Message::OUTBOX_TERMS`].
    pub(crate) terms: &'static str,
    pub(crate) expires: Option<Expires>,
    pub(crate) subscribers: bool,
    pub(crate) has_rules: bool,
    pub(crate) steps: &'static [Step],
    pub(crate) files: Option<crate::schema::steps::Files>,
    /// Decodes and validates a payload of any version, and serializes the message.
    pub(crate) read: fn(u32, &str) -> Result<Option<String>, Undecodable>,
    /// Decodes a payload, and runs garde's rules on it.
    pub(crate) probe: fn(&str) -> serde_json::Result<Result<(), Invalid>>,
    /// Decodes a payload, and runs all its validation.
    pub(crate) is_valid: fn(&str) -> bool,
    pub(crate) key_and_tenant: fn(&str) -> Option<[Option<String>; 2]>,
    /// Decodes a payload, and serializes it again.
    pub(crate) rewrite: fn(&str) -> Option<String>,
    /// Decodes a payload with a deserializer that looks for custom code. Returns whether it was decoded.
    pub(crate) trace: fn(outbox_contracts::schema::Tracer<'_>) -> bool,
}

#[cfg(feature = "contracts")]
impl MessageInfo {
    pub(crate) const fn of<M: Message>() -> Self {
        Self {
            topic: M::TOPIC,
            version: M::VERSION,
            oldest: Lineage::of::<M>().oldest(),
            key: M::KEY,
            is_ordered: !matches!(M::ORDER, Order::None),
            json_schema: M::json_schema,
            lineage: Lineage::of::<M>(),
            terms: M::OUTBOX_TERMS,
            expires: M::EXPIRES,
            subscribers: M::SUBSCRIBERS,
            has_rules: M::OUTBOX_RULES.is_some(),
            steps: M::OUTBOX_STEPS,
            files: M::OUTBOX_SCHEMA_FILES,
            read: |version, payload| {
                Ok(serde_json::to_string(&crate::decode::decode::<M>(version, payload)?).ok())
            },
            trace: |tracer| M::deserialize(tracer).is_ok(),
            rewrite: |payload| {
                serde_json::to_string(&serde_json::from_str::<M>(payload).ok()?).ok()
            },
            probe: |payload| {
                let message = serde_json::from_str(payload)?;
                Ok(M::OUTBOX_RULES.map_or(Ok(()), |check| check(&message)))
            },
            is_valid: |payload| {
                serde_json::from_str(payload).is_ok_and(|message| M::validate(&message).is_ok())
            },
            key_and_tenant: |payload| {
                let message = serde_json::from_str(payload).ok()?;
                let keys = [M::key(&message), M::outbox_tenant(&message)];
                Some(keys.map(|key| key.map(Cow::into_owned)))
            },
        }
    }
}

/// A value that can serve as a message's key.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be the key of a message",
    label = "not a string, an integer or a `Uuid`",
    note = "for a newtype, write `#[outbox::payload(key)]` above its derives, in place of any `#[outbox::payload]`",
    note = "or name a function that makes the key of a field: `#[outbox(key = path::to_fn)]`, `fn(&Field) -> String`"
)]
pub trait Key {
    /// Returns the key as text, or `None` if the message has no key.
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

/// The validation failures of a message.
///
/// ```
/// use outbox::Invalid;
///
/// let invalid = Invalid::new("lines[2].quantity", "has to be at least 1");
/// assert_eq!(invalid.to_string(), "`lines[2].quantity`: has to be at least 1");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invalid {
    pub(crate) fields: Vec<(String, String)>,
}

impl Invalid {
    /// Creates a single validation failure. `path` names the field, such as `lines[2].quantity`. Leave it empty if the rule concerns
    /// the whole message. Don't put the field's value into `reason`, because it is logged and stored.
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

    /// Returns each failure as a pair of the field's path and the reason.
    ///
    /// ```
    /// let invalid = outbox::Invalid::new("quantity", "is 0");
    /// for (field, reason) in invalid.fields() {
    ///     println!("{field}: {reason}"); // for example, in a response to a client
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

//! Compile-time checks of routers, handlers and messages.
//!
//! The macros call them in `const _` items, so that a broken rule is a compile error. The user
//! reads the message of the panic.

mod const_string;
mod table;

#[cfg(feature = "schedule")]
use crate::decode::Undecodable;
#[cfg(feature = "schema")]
use crate::message::MessageInfo;
use crate::{
    Message,
    handler::Batched,
    lane::Order,
    router::Handler,
    topic,
    version::{Lineage, Successor},
};

pub(crate) use self::const_string::ConstString;
pub use self::table::{Part, Table, count, flatten, slots};

/// What the compile-time checks know about a handler. It does not depend on the type of the state.
#[derive(Debug, Clone, Copy)]
pub struct HandlerInfo {
    pub(crate) topic: &'static str,
    /// The message and its earlier versions.
    pub(crate) lineage: Lineage,
    pub(crate) order: Order,
    /// The name by which it has the messages of the topic for itself.
    pub(crate) subscriber: Option<&'static str>,
    /// No handler of the message is without such a name.
    pub(crate) all_have_names: bool,
    pub(crate) name: &'static str,
    /// Its place in the source, as `file:line`.
    pub(crate) at: &'static str,
    /// What a catalogue lists of the message; `None` if the handler did not compile.
    #[cfg(feature = "schema")]
    pub(crate) message: Option<MessageInfo>,
    /// Whether it can read a payload of a version; `None` if it reads any.
    #[cfg(feature = "schedule")]
    pub(crate) reads: Option<Read>,
}

/// Reads a payload of a version, and says why if it can't.
#[cfg(feature = "schedule")]
pub(crate) type Read = fn(u32, &str) -> Result<(), Undecodable>;

/// The message a handler takes. The type that implements it is private, as the message may be.
pub trait Payload {
    /// The message.
    type Message: Message;
}

/// The messages that a handler takes together; implemented in place of [`Payload`].
pub trait PayloadOfMany {
    /// The type of its first argument.
    type Taken: Batched;
}

impl<P: PayloadOfMany> Payload for P {
    type Message = <P::Taken as Batched>::Message;
}

impl HandlerInfo {
    /// A handler that takes the message of `P`.
    #[must_use]
    pub const fn of<P: Payload>(name: &'static str, at: &'static str) -> Self {
        Self {
            topic: <P::Message as Message>::TOPIC,
            lineage: Lineage::of::<P::Message>(),
            order: <P::Message as Message>::ORDER,
            subscriber: None,
            all_have_names: <P::Message as Message>::SUBSCRIBERS,
            name,
            at,
            #[cfg(feature = "schema")]
            message: Some(MessageInfo::of::<P::Message>()),
            #[cfg(feature = "schedule")]
            reads: Some(|version, payload| {
                crate::decode::decode::<P::Message>(version, payload).map(drop)
            }),
        }
    }

    /// The same for one of several subscribers to the topic, if this is its name.
    #[must_use]
    pub const fn subscribed(mut self, subscriber: Option<&'static str>) -> Self {
        self.subscriber = subscriber;
        self
    }

    /// What forwards messages of a topic that no type describes.
    pub(crate) const fn of_topic(
        topic: &'static str,
        version: u32,
        name: &'static str,
        at: &'static str,
    ) -> Self {
        Self {
            topic,
            lineage: Lineage::of_topic(topic, version),
            order: Order::None,
            subscriber: None,
            all_have_names: false,
            name,
            at,
            #[cfg(feature = "schema")]
            message: None,
            #[cfg(feature = "schedule")]
            reads: None,
        }
    }

    /// A handler that did not compile. Its topic is one that no message has.
    #[must_use]
    pub const fn unknown(name: &'static str, topic: &'static str) -> Self {
        Self {
            topic,
            lineage: Lineage::unknown(),
            order: Order::None,
            subscriber: None,
            all_have_names: false,
            name,
            at: "",
            #[cfg(feature = "schema")]
            message: None,
            #[cfg(feature = "schedule")]
            reads: None,
        }
    }

    /// Whether this is a forward. `router!` names a forward `Message => Sink`, and a function's name has no `=`.
    const fn is_forward(&self) -> bool {
        let (name, mut at) = (self.name.as_bytes(), 0);
        while at < name.len() && name[at] != b'=' {
            at += 1;
        }
        at < name.len()
    }

    /// The path of its message; empty if that is not known.
    const fn message_path(&self) -> &'static str {
        self.lineage.path
    }
}

/// A message that needs a handler in the router.
#[derive(Debug, Clone, Copy)]
pub struct Required {
    topic: &'static str,
    version: u32,
    path: &'static str,
}

impl Required {
    /// The message `M`.
    #[must_use]
    pub const fn of<M: Message>() -> Self {
        Self {
            topic: M::TOPIC,
            version: M::VERSION,
            path: M::PATH,
        }
    }
}

/// Panics unless the handler's topic is the one that its attribute declares.
#[track_caller]
pub const fn assert_declared_topic<H: Handler>(message: &str, topic: &str) {
    let handler = H::INFO;
    if !same(handler.topic, topic) {
        ConstString::new()
            .and("handler `")
            .and(handler.name)
            .and("` is declared for topic \"")
            .and(topic)
            .and("\"\nbut its message `")
            .and(message)
            .and("` has topic \"")
            .and(handler.topic)
            .and("\"")
            .panic();
    }
}

/// Panics unless the message's topic follows the grammar. The macro checks a literal itself; this
/// is for constants.
#[track_caller]
pub const fn assert_valid_topic<M: Message>() {
    let topic = M::TOPIC;
    let wrong = match topic::check(topic) {
        Ok(()) => return,
        Err(topic::Malformed::Empty) => ConstString::new().and("empty topic"),
        Err(topic::Malformed::TooLong(bytes)) => ConstString::new()
            .and("topic of ")
            .and_number(bytes)
            .and(" bytes, at most 255 are allowed"),
        Err(topic::Malformed::Character(at)) => ConstString::new()
            .and("invalid character '")
            .and_character(topic, at)
            .and("' at byte ")
            .and_number(at)
            .and(" in topic \"")
            .and(topic)
            .and("\""),
    };
    wrong
        .and("; topics are lowercase ASCII letters, digits, `-`, `_` and `.`")
        .panic()
}

/// Panics unless the message that `M` names by `from` is the previous version of the same topic.
#[track_caller]
pub const fn assert_previous_version<M: Successor>(earlier: &str) {
    let (topic, of_earlier) = (M::TOPIC, <M::Earlier as Message>::TOPIC);
    if !same(topic, of_earlier) {
        ConstString::new()
            .and("`")
            .and(earlier)
            .and("` has topic \"")
            .and(of_earlier)
            .and("\", not \"")
            .and(topic)
            .and("\"; `from` names the previous version of the same topic")
            .panic();
    }
    let (version, of_earlier) = (
        M::VERSION as usize,
        <M::Earlier as Message>::VERSION as usize,
    );
    if of_earlier >= version {
        ConstString::new()
            .and("`")
            .and(earlier)
            .and("` is version ")
            .and_number(of_earlier)
            .and(", and this is version ")
            .and_number(version)
            .and("; `from` names the previous version")
            .panic();
    }
    if of_earlier + 1 < version {
        ConstString::new()
            .and("`")
            .and(earlier)
            .and("` is version ")
            .and_number(of_earlier)
            .and(": stored messages of version ")
            .and_number(of_earlier + 1)
            .and(" could not be read; name version ")
            .and_number(version - 1)
            .and(", which in turn comes from an earlier one")
            .panic();
    }
}

/// Whether two texts are equal; `==` is not `const`.
const fn same(a: &str, b: &str) -> bool {
    let (a, b) = (a.as_bytes(), b.as_bytes());
    if a.len() != b.len() {
        return false;
    }
    let mut at = 0;
    while at < a.len() {
        if a[at] != b[at] {
            return false;
        }
        at += 1;
    }
    true
}

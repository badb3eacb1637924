//! The descriptions of handlers and forwards that the compile-time checks use. They don't depend on the state's type.

use super::{Payload, same};
use crate::{
    event::{MessageType, Read, Types},
    row::lane::Order,
    version::Lineage,
};

/// A handler or a forward as it is listed in a router. It has several topics if it takes an enum.
#[derive(Debug, Clone, Copy)]
pub struct EntryInfo {
    pub(crate) types: Types,
    pub(super) name: &'static str,
    pub(super) at: &'static str,
    subscriber: Option<&'static str>,
    version: Option<u32>,
    pub(crate) sends: Option<u32>,
}

impl EntryInfo {
    /// An entry that takes these messages. `at` is its source location, as `file:line`.
    #[must_use]
    pub const fn new(types: Types, name: &'static str, at: &'static str) -> Self {
        Self {
            types,
            name,
            at,
            subscriber: None,
            version: None,
            sends: None,
        }
    }

    /// A handler that takes the messages of `P`.
    #[must_use]
    pub const fn of<P: Payload>(name: &'static str, at: &'static str) -> Self {
        Self::new(Types::of::<P::Message>(), name, at)
    }

    /// A placeholder for a handler that did not compile. Its topic matches no message.
    #[must_use]
    pub const fn unknown(name: &'static str, topic: &'static str) -> Self {
        Self::new(
            Types::One(MessageType::untyped(topic, Lineage::unknown())),
            name,
            "",
        )
    }

    /// Sets the argument `subscriber`.
    #[must_use]
    pub const fn subscriber(mut self, name: &'static str) -> Self {
        self.subscriber = Some(name);
        self
    }

    /// Sets the argument `version`.
    #[must_use]
    pub const fn version(mut self, version: u32) -> Self {
        self.version = Some(version);
        self
    }

    /// Sets the argument `sends`.
    #[must_use]
    pub const fn sends(mut self, version: u32) -> Self {
        self.sends = Some(version);
        self
    }

    pub(crate) const fn get(&self, index: usize) -> HandlerInfo {
        let message = self.types.get(index);
        HandlerInfo {
            topic: message.topic,
            hash: message.hash,
            lineage: message.lineage,
            order: message.lineage.order,
            subscriber: self.subscriber,
            declared_version: self.version,
            sends: self.sends,
            all_have_names: message.all_have_names,
            name: self.name,
            at: self.at,
            reads: message.reads,
        }
    }
}

/// A handler or a forward of one topic.
#[derive(Debug, Clone, Copy)]
pub struct HandlerInfo {
    pub(crate) topic: &'static str,
    pub(crate) hash: u64,
    /// The message and its earlier versions.
    pub(crate) lineage: Lineage,
    pub(crate) order: Order,
    /// The subscriber name, if the handler receives its own copy of each message of the topic.
    pub(crate) subscriber: Option<&'static str>,
    /// The argument `version`, by which the user confirms that the handler reads fewer versions than the router's other entries.
    pub(crate) declared_version: Option<u32>,
    /// The version to which a forward is pinned.
    pub(crate) sends: Option<u32>,
    /// Whether the message is declared with `subscribers`, which requires every handler to have a subscriber name.
    pub(crate) all_have_names: bool,
    pub(crate) name: &'static str,
    /// The source location, as `file:line`.
    pub(crate) at: &'static str,
    /// Checks that the handler can decode a payload of a given version. `None` if it accepts any payload.
    pub(crate) reads: Option<Read>,
}

impl HandlerInfo {
    /// A forward for a topic that has no message type.
    pub(crate) const fn of_topic(
        topic: &'static str,
        version: u32,
        name: &'static str,
        at: &'static str,
    ) -> Self {
        let message = MessageType::untyped(topic, Lineage::of_topic(topic, version));
        EntryInfo::new(Types::One(message), name, at).get(0)
    }

    /// Whether the entry has a message type, rather than only a topic.
    pub(crate) const fn is_typed(&self) -> bool {
        !self.lineage.path.is_empty() && !same(self.lineage.path, self.topic)
    }

    /// Whether this is a forward. `router!` names a forward `Message => Sink`, and a function's name has no `=`.
    pub(super) const fn is_forward(&self) -> bool {
        let name = self.name.as_bytes();
        let mut at = 0;
        while at < name.len() && name[at] != b'=' {
            at += 1;
        }
        at < name.len()
    }

    /// The path of the handler's message type, or an empty string if it is unknown.
    pub(super) const fn message_path(&self) -> &'static str {
        self.lineage.path
    }
}

//! Compile-time checks of routers, handlers and messages.
//!
//! The macros call these checks in `const _` items, so a violated rule is a compile error. The panic message is the error that
//! the user sees.

mod const_string;
pub(crate) mod fields;
mod groups;
mod info;
mod pairs;
pub(crate) mod pins;
pub(crate) mod receptions;
mod required;
mod table;
pub mod unread;
pub(crate) mod variants;

pub(crate) use self::const_string::ConstString;
pub use self::{
    info::{EntryInfo, HandlerInfo},
    table::{Part, Table, count, flatten, slots},
};
use crate::{
    Message,
    event::{OwnedMessages, Types},
    handler::Batched,
    router::Handler,
    row::{lane::Order, topic},
    version::Successor,
};

/// Names the message type that a handler takes. The implementing type is private, because the message type may be private too.
pub trait Payload {
    /// The message type.
    type Message: OwnedMessages;
}

/// Names the messages that a batch handler takes. The macro implements it instead of [`Payload`].
pub trait PayloadOfMany {
    /// The type of the handler's first argument.
    type Taken: Batched;
}

impl<P: PayloadOfMany> Payload for P {
    type Message = <P::Taken as Batched>::Message;
}

/// Returns the value of a limit that is given as a constant, and panics if it is below `least` or too large.
#[must_use]
#[track_caller]
pub const fn limit(name: &str, least: u32, value: i128) -> u32 {
    if value < least as i128 || value > u32::MAX as i128 {
        ConstString::new()
            .and("`")
            .and(name)
            .and("` must be between ")
            .and_number(least as usize)
            .and(" and 4294967295 here; change the constant")
            .panic();
    }
    value as u32
}

/// Panics unless the handler's topic is the one that its attribute declares.
#[track_caller]
pub const fn assert_declared_topic<H: Handler>(message: &str, topic: &str) {
    if matches!(H::INFO.types, Types::Event { .. }) {
        ConstString::new().and("`").and(message).and("` has a topic for each variant; remove `topic`, or take the message of one variant").panic();
    }
    let handler = H::INFO.get(0);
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

/// Panics unless the message's topic is a valid topic name. The macro checks literals itself, so this check is for constants.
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

/// Panics unless the message that `M` names in `from` is the previous version of the same topic, and `M` keeps its order or gives
/// it up explicitly.
#[track_caller]
pub const fn assert_previous_version<M: Successor>(earlier: &str) {
    let topic = M::TOPIC;
    let of_earlier = <M::Earlier as Message>::TOPIC;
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
    if M::OUTBOX_EVENT.is_some()
        && !M::ORDER_GROUP.is_empty()
        && !same(M::ORDER_GROUP, <M::Earlier as Message>::ORDER_GROUP)
    {
        ConstString::new()
            .and("later events could overtake a `")
            .and(earlier)
            .and("`; give that type the enum's key, and `ordered(group = \"")
            .and(M::ORDER_GROUP)
            .and("\")`")
            .panic();
    }
    let version = match M::OUTBOX_STEPS.first() {
        Some(step) => step.from,
        None => M::VERSION,
    } as usize;
    let of_earlier = <M::Earlier as Message>::VERSION as usize;
    if of_earlier >= version {
        ConstString::new()
            .and("`")
            .and(earlier)
            .and("` is version ")
            .and_number(of_earlier)
            .and(if M::OUTBOX_STEPS.is_empty() {
                ", and this is version "
            } else {
                ", and the first step is from version "
            })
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
    let order = <M::Earlier as Message>::ORDER;
    if !matches!(order, Order::None) && matches!(M::ORDER, Order::None) && !M::DECLINES_ORDER {
        ConstString::new()
            .and("`")
            .and(earlier)
            .and("` is ordered, so this version must state its order\nadd `")
            .and_order(order, <M::Earlier as Message>::ORDER_GROUP)
            .and("` next to `from` to keep the order, or `ordered = false` to give it up, also for the stored messages of earlier versions")
            .panic();
    }
}

/// Whether two strings are equal. `==` is not available in `const` code.
const fn same(a: &str, b: &str) -> bool {
    let a = a.as_bytes();
    let b = b.as_bytes();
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

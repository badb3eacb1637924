//! A hash table from topics to handlers, filled while the program compiles.
//!
//! Topics are compared by a hash first and found by open addressing. Comparing the texts of some
//! hundred topics pairwise takes so long that the compiler refuses it.

use super::{ConstString, HandlerInfo, Required, same};
use crate::{
    Router,
    fnv::hash_64,
    lane::{LONGEST, Order},
    topic::MAX_TOPIC,
};

/// One entry of a router's list: a handler, or a joined router with all its handlers.
#[derive(Debug, Clone, Copy)]
pub struct Part {
    /// Its place in the list. Entries that `#[cfg]` removes are counted.
    place: usize,
    handlers: Handlers,
}

#[derive(Debug, Clone, Copy)]
enum Handlers {
    One(HandlerInfo),
    Many(&'static [HandlerInfo]),
}

impl Part {
    /// The handler at this place.
    #[must_use]
    pub const fn handler(place: usize, handler: HandlerInfo) -> Self {
        Self {
            place,
            handlers: Handlers::One(handler),
        }
    }

    /// The router joined at this place.
    #[must_use]
    pub const fn joined<S>(place: usize, router: &'static Router<S>) -> Self {
        Self {
            place,
            handlers: Handlers::Many(router.handlers),
        }
    }

    /// What is forwarded at this place.
    #[must_use]
    pub const fn forwards(place: usize, infos: &'static [HandlerInfo]) -> Self {
        Self {
            place,
            handlers: Handlers::Many(infos),
        }
    }

    const fn handlers(&self) -> &[HandlerInfo] {
        match &self.handlers {
            Handlers::One(handler) => std::slice::from_ref(handler),
            Handlers::Many(handlers) => handlers,
        }
    }
}

/// How many handlers the parts have together.
#[must_use]
pub const fn count(parts: &[Part]) -> usize {
    let (mut count, mut at) = (0, 0);
    while at < parts.len() {
        count += parts[at].handlers().len();
        at += 1;
    }
    count
}

/// All handlers of all parts; `N` is their [`count`].
#[must_use]
pub const fn flatten<const N: usize>(parts: &[Part]) -> [HandlerInfo; N] {
    let mut all = [HandlerInfo::unknown("", ""); N];
    let (mut filled, mut at) = (0, 0);
    while at < parts.len() {
        let handlers = parts[at].handlers();
        let mut n = 0;
        while n < handlers.len() {
            all[filled] = handlers[n];
            filled += 1;
            n += 1;
        }
        at += 1;
    }
    all
}

/// The number of slots for a table of these parts. At least one slot stays free, so that a search
/// ends.
#[must_use]
pub const fn slots(parts: &[Part]) -> usize {
    (count(parts) * 2 + 1).next_power_of_two()
}

/// The handlers by topic, in `N` slots. They are added in the order of the parts.
#[derive(Debug)]
pub struct Table<const N: usize> {
    slots: [Option<Slot>; N],
    parts: &'static [Part],
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    key: u64,
    place: usize,
    /// Its number within its part.
    number: usize,
    handler: HandlerInfo,
}

impl<const N: usize> Table<N> {
    /// The table of these parts. Of two handlers for one topic and subscriber the first is kept.
    #[must_use]
    pub const fn new(parts: &'static [Part]) -> Self {
        let mut slots = [None; N];
        let mut at = 0;
        while at < parts.len() {
            let handlers = parts[at].handlers();
            let mut number = 0;
            while number < handlers.len() {
                let handler = handlers[number];
                let key = hash_64(handler.topic);
                let slot = find(&slots, key, handler.topic, Some(handler.subscriber));
                if slots[slot].is_none() {
                    slots[slot] = Some(Slot {
                        key,
                        place: parts[at].place,
                        number,
                        handler,
                    });
                }
                number += 1;
            }
            at += 1;
        }
        Self { slots, parts }
    }

    /// Panics if a handler of the part at `place` serves a topic that has a handler already.
    #[track_caller]
    pub const fn check(&self, place: usize) {
        // A part's index is at most its place; it is smaller if `#[cfg]` removed entries before it.
        let mut at = if place < self.parts.len() {
            place
        } else {
            self.parts.len() - 1
        };
        while self.parts[at].place > place {
            at -= 1;
        }
        let handlers = self.parts[at].handlers();
        let mut number = 0;
        while number < handlers.len() {
            let second = handlers[number];
            check_subscriber(second);
            if let Some(first) = self.get(second.topic, Some(second.subscriber))
                && !(first.place == place && first.number == number)
            {
                ConstString::new()
                    .and("topic \"")
                    .and(second.topic)
                    .and("\" already has a handler\n  first:  ")
                    .and_handler(first.handler)
                    .and("\n  second: ")
                    .and_handler(second)
                    .and_advice(first.handler, second)
                    .panic();
            }
            number += 1;
        }
    }

    /// Panics if no handler serves the topic of `message`, or if its handler takes another message.
    #[track_caller]
    pub const fn require(&self, required: Required, message: &str) {
        let Some(Slot { handler, .. }) = self.get(required.topic, None) else {
            // The missing handler may be one that did not compile, which has an error already.
            if self.has_unknown() {
                return;
            }
            ConstString::new()
                .and("no handler for topic \"")
                .and(required.topic)
                .and("\" (message `")
                .and(message)
                .and("`) in this router")
                .panic();
        };
        if handler.message_path().is_empty() || required.path.is_empty() {
            return;
        }
        let served = handler.lineage.path_of(required.version);
        if let Some(path) = served
            && same(path, required.path)
        {
            return;
        }
        // If another handler takes the message, the topic has two handlers, and `check` has
        // reported that.
        if self.takes(required.path) {
            return;
        }
        let text = ConstString::new()
            .and("topic \"")
            .and(required.topic)
            .and("\" is served by ")
            .and_handler(handler)
            .and("\nwhich takes `")
            .and(handler.message_path())
            .and("`");
        let Some(path) = served else {
            let repair = if required.version > handler.lineage.version {
                "have it take that one"
            } else {
                "name that one by `from`"
            };
            text.and(" and can't read version ")
                .and_number(required.version as usize)
                .and(", `")
                .and(required.path)
                .and("`; ")
                .and(repair)
                .panic();
        };
        if required.version != handler.lineage.version {
            text.and(" and, as version ")
                .and_number(required.version as usize)
                .and(", `")
                .and(path)
                .and("`, not `")
                .and(required.path)
                .and("`; each version of a topic is one message")
                .panic();
        }
        text.and(", not `")
            .and(required.path)
            .and("`; give each message a topic of its own")
            .panic();
    }

    const fn has_unknown(&self) -> bool {
        self.takes("")
    }

    /// Whether a handler takes the message of this path. The path is empty for a handler that did
    /// not compile.
    const fn takes(&self, message: &str) -> bool {
        let mut at = 0;
        while at < self.parts.len() {
            let handlers = self.parts[at].handlers();
            let mut number = 0;
            while number < handlers.len() {
                if same(handlers[number].message_path(), message) {
                    return true;
                }
                number += 1;
            }
            at += 1;
        }
        false
    }

    /// The handler of the topic: that of this subscriber, or any.
    const fn get(&self, topic: &str, subscriber: Option<Option<&str>>) -> Option<Slot> {
        self.slots[find(&self.slots, hash_64(topic), topic, subscriber)]
    }
}

/// The slot of this topic, and of this subscriber if one is given; or the free slot for it.
const fn find<const N: usize>(
    slots: &[Option<Slot>; N],
    key: u64,
    topic: &str,
    subscriber: Option<Option<&str>>,
) -> usize {
    let mut at = (key % N as u64) as usize;
    while let Some(slot) = &slots[at] {
        if slot.key == key && same(slot.handler.topic, topic) && is(slot.handler, subscriber) {
            break;
        }
        at = (at + 1) % N;
    }
    at
}

/// Whether the handler is this subscriber; any is, if none is asked for.
const fn is(handler: HandlerInfo, subscriber: Option<Option<&str>>) -> bool {
    match (subscriber, handler.subscriber) {
        (None, _) | (Some(None), None) => true,
        (Some(Some(asked)), Some(name)) => same(asked, name),
        _ => false,
    }
}

/// Panics if the handler can't have the messages of its topic as one of several, or can only have them so.
#[track_caller]
const fn check_subscriber(handler: HandlerInfo) {
    let Some(name) = handler.subscriber else {
        if handler.all_have_names {
            ConstString::new()
                .and_handler(handler)
                .and(" has no name, and its message is for `subscribers`\nname it: ")
                .and_naming(handler)
                .panic();
        }
        return;
    };
    let (longest, most) = match handler.order {
        Order::None => (
            MAX_TOPIC,
            " has a name that is too long: it has at most 254 bytes together with its topic",
        ),
        _ => (
            LONGEST,
            " has a name that is too long: it has at most 234 bytes together with its topic, which is ordered",
        ),
    };
    if handler.topic.len() + 1 + name.len() > longest {
        ConstString::new().and_handler(handler).and(most).panic();
    }
}

impl ConstString {
    const fn and_advice(self, first: HandlerInfo, second: HandlerInfo) -> Self {
        let versions = (first.lineage.version, second.lineage.version);
        if same(first.name, second.name)
            && same(first.at, second.at)
            && same(first.message_path(), second.message_path())
        {
            return self.and(
                "\nboth are the same handler, by two ways into this router: list it, or join its router",
            );
        }
        let known = !first.message_path().is_empty() && !second.message_path().is_empty();
        if known && versions.0 != versions.1 {
            return self
                .and("\nthey take its versions ")
                .and_number(versions.0 as usize)
                .and(" and ")
                .and_number(versions.1 as usize)
                .and(
                    ": keep the one of the newest, which gets the earlier ones as well by `from`",
                );
        }
        if known && !same(first.message_path(), second.message_path()) {
            return self
                .and("\nthey take different messages, `")
                .and(first.message_path())
                .and("` and `")
                .and(second.message_path())
                .and("`: give each a topic of its own");
        }
        if let Some(name) = first.subscriber {
            return self
                .and("\nboth are the subscriber \"")
                .and(name)
                .and("\": give each a name of its own");
        }
        let advice = self
            .and("\nto have each of them called, name them: ")
            .and_naming(first);
        match first.is_forward() || second.is_forward() {
            true => advice.and(" and ").and_naming(second),
            false => advice,
        }
    }

    /// The syntax that gives a handler or a forward a subscriber's name.
    const fn and_naming(self, handler: HandlerInfo) -> Self {
        match handler.is_forward() {
            true => self
                .and("`")
                .and(handler.name)
                .and("(subscriber = \"...\")`"),
            false => self.and("`#[outbox::handler(subscriber = \"...\")]`"),
        }
    }

    const fn and_handler(self, handler: HandlerInfo) -> Self {
        self.and("`").and(handler.name).and("` at ").and(handler.at)
    }
}

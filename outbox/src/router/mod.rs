//! The router: which handler serves which topic, decided at compile time.

pub(crate) mod check;
pub(crate) mod forward;
pub(crate) mod forwards;
pub(crate) mod join;

use std::{marker::PhantomData, ops::RangeInclusive};

use self::{
    check::{EntryInfo, HandlerInfo, receptions::Outbound},
    join::{Contents, Outer, PartOf},
};
use crate::{
    encode::Encoder,
    event::EnumOf,
    event::Stored,
    handler::{Answering, AnyState, CallItem, Delivery, Policy, Started},
    sink::{Exit, Sink},
    source::entry::Reception,
    version::back::Pin,
};

/// The handlers of a relay with state `S`. Create it with [`router!`](crate::router!).
#[derive(Debug)]
pub struct Router<S: 'static = ()> {
    entries: &'static [Entry<S>],
    outbound: &'static [Outbound],
    receptions: &'static [Reception<S>],
    /// Never called. Compiling it checks that no received message is forwarded back.
    _check: fn(),
    /// All handlers, including those of joined routers.
    pub(crate) handlers: &'static [HandlerInfo],
}

impl<S> Clone for Router<S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S> Copy for Router<S> {}

/// The metadata that a router needs about a handler. [`#[outbox::handler]`](macro@crate::handler) implements this trait for a
/// marker type that has the function's name.
///
/// The message type appears in no signature of this trait, so a function can take a message type that is less visible than the
/// function itself.
#[diagnostic::on_unimplemented(
    message = "not an outbox handler",
    label = "this is not a handler, or not found",
    note = "annotate the function with `#[outbox::handler]`",
    note = "another router is joined with two dots: `router![..billing::ROUTES]`"
)]
pub trait Handler: Send + Sync + 'static {
    /// The marker type itself.
    type This: Handler;

    /// The handler's messages, name and source location.
    const INFO: EntryInfo;
    /// The settings from the handler's attribute, which override those of the relay's builder.
    const POLICY: Policy;
}

/// A handler that a router with state `S` can call; implemented together with [`Handler`].
#[diagnostic::on_unimplemented(
    message = "not an outbox handler",
    label = "this is not a handler, or not found",
    note = "annotate the function with `#[outbox::handler]`",
    note = "another router is joined with two dots: `router![..billing::ROUTES]`"
)]
pub trait Handle<S>: Handler {
    /// Decodes the payload, extracts the function's other arguments from the delivery and the state, and calls the function.
    fn start(payload: Stored<'_>, delivery: Delivery, state: &S) -> Started {
        let _ = (payload, delivery, state);
        unreachable!("a handler with `batch` takes many messages")
    }

    /// Like `start`, for a handler with `batch`: calls the function with several messages and reports a result for each.
    fn start_many(messages: Vec<CallItem>, state: &S) -> Answering {
        let _ = (messages, state);
        unreachable!("a handler without `batch` takes one message")
    }
}

/// One element of a router's list.
#[derive(Debug)]
pub struct Entry<S: 'static>(EntryKind<S>);

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a constant can't hold a `Box`")]
enum EntryKind<S> {
    /// The function returns the path of a handler's marker type, which a constant can't compute.
    Own(EntryInfo, Policy, Work, Option<fn() -> &'static str>),
    Joined(fn(Outer<S>) -> Contents),
}

/// A handler or forward of one topic, without the type of its state.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AnyEntry {
    pub(crate) info: HandlerInfo,
    pub(crate) policy: Policy,
    pub(crate) work: Work,
    /// The path of the handler's function. `None` for a forward.
    pub(crate) path: Option<&'static str>,
    pub(crate) enum_of: Option<EnumOf>,
    /// The oldest version that the entry serves. The newest is in `info`.
    pub(crate) oldest: u32,
    /// The number of the state that the entry runs with.
    pub(crate) module: usize,
    /// The first topic of the entry's enum, or its own. The variants of an enum have one handler.
    pub(crate) first_topic: &'static str,
}

/// How a relay delivers the messages of an entry.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Work {
    /// Calls a handler once per message.
    One(Start),
    /// Calls a batch handler or a sink with several messages, and receives a result for each.
    Many(Callee),
}

/// Starts the handler with a payload of any version that the handler can read.
pub(crate) type Start = fn(Stored<'_>, Delivery, &AnyState) -> Started;

/// A batch handler or a sink, which is called with several messages of one topic and version.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Callee {
    Handler(fn(Vec<CallItem>, &AnyState) -> Answering),
    Sink(Exit),
}

impl<S: 'static> Entry<S> {
    /// The entry of handler `H`.
    #[must_use]
    pub const fn of<H: Handle<S>>() -> Self {
        let work = match H::POLICY.batch {
            None => Work::One(|payload, delivery, state| H::start(payload, delivery, state.get())),
            Some(_) => Work::Many(Callee::Handler(|messages, state| {
                H::start_many(messages, state.get())
            })),
        };
        Self(EntryKind::Own(
            H::INFO,
            H::POLICY,
            work,
            Some(std::any::type_name::<H>),
        ))
    }

    /// The entry `Message => K`.
    #[must_use]
    pub const fn forward<K: Sink + PartOf<S>>(
        info: &EntryInfo,
        policy: Policy,
        encoder: Option<Encoder>,
    ) -> Self {
        Self(EntryKind::Own(
            *info,
            policy,
            Work::Many(Callee::Sink(Exit::of::<K, S>(encoder))),
            None,
        ))
    }

    /// The entry `..ROUTES`.
    #[must_use]
    pub const fn joined(contents: fn(Outer<S>) -> Contents) -> Self {
        Self(EntryKind::Joined(contents))
    }
}

impl AnyEntry {
    pub(crate) const fn forward(info: HandlerInfo, policy: Policy, exit: Exit) -> Self {
        Self {
            info,
            policy,
            work: Work::Many(Callee::Sink(exit)),
            path: None,
            enum_of: None,
            oldest: info.lineage.oldest(),
            module: 0,
            first_topic: info.topic,
        }
    }

    /// The entry for the message at `index` of a handler or forward.
    fn of_message(listed: &EntryInfo, index: usize, policy: Policy, mut work: Work) -> Self {
        let info = listed.get(index);
        if let Work::Many(Callee::Sink(exit)) = &mut work {
            // An invalid message must not be forwarded.
            exit.examine = info.reads.unwrap_or(exit.examine);
            // An `encode` function gets the current type, whatever version it writes.
            let sends = info.sends.filter(|_| exit.encoder.is_none());
            let steps = listed.types.get(index).steps;
            exit.pin = sends.map(|version| Pin { version, steps });
        }
        Self {
            info,
            policy,
            work,
            path: None,
            enum_of: listed.types.enum_of(index),
            oldest: info.lineage.oldest(),
            module: 0,
            first_topic: listed.types.get(0).topic,
        }
    }

    /// The versions of the topic that the entry serves.
    pub(crate) fn versions(&self) -> RangeInclusive<u32> {
        self.oldest..=self.info.lineage.version
    }
}

impl<S: 'static> Router<S> {
    #[doc(hidden)]
    #[must_use]
    pub const fn new(
        entries: &'static [Entry<S>],
        outbound: &'static [Outbound],
        handlers: &'static [HandlerInfo],
    ) -> Self {
        Self {
            entries,
            outbound,
            receptions: &[],
            _check: || (),
            handlers,
        }
    }

    /// Adds the entries after `receives`.
    #[doc(hidden)]
    #[must_use]
    pub const fn receiving(self, receptions: &'static [Reception<S>], check: fn()) -> Self {
        Self {
            receptions,
            _check: check,
            ..self
        }
    }

    pub(crate) fn contents(&self) -> Contents {
        let mut contents = Contents {
            receptions: self
                .receptions
                .iter()
                .flat_map(Reception::by_topic)
                .collect(),
            ..Contents::default()
        };
        for Entry(entry) in self.entries {
            match entry {
                EntryKind::Own(info, policy, work, path) => {
                    let path = path.map(|path| path());
                    contents
                        .entries
                        .extend((0..info.types.count()).map(|index| AnyEntry {
                            path,
                            ..AnyEntry::of_message(info, index, *policy, *work)
                        }));
                }
                EntryKind::Joined(joined) => contents.append(joined(Outer(PhantomData)), 0),
            }
        }
        contents
    }

    /// All handlers and forwards, including those of joined routers.
    pub(crate) fn entries(&self) -> Vec<AnyEntry> {
        self.contents().entries
    }
}

#[cfg(test)]
#[expect(
    unused_imports,
    reason = "rustc lints the imports of `reads!` in the crate that defines it"
)]
mod tests {
    use crate::{Router, State};

    // The macros write `::outbox`, which has to resolve inside the library as well.
    #[crate::message(topic = "inside.first")]
    struct First;

    #[crate::message(topic = "inside.second", crate = crate)]
    struct Second;

    #[crate::handler]
    async fn first(_: First, _: State<u8>) {}

    #[crate::handler]
    async fn second(_: Second) {}

    static JOINED: Router<u8> = crate::router![second];
    static ROUTER: Router<u8> = crate::router![..JOINED, first; requires First, Second];

    #[test]
    fn router_includes_handlers_of_joined_routers() {
        let mut names: Vec<_> = ROUTER
            .entries()
            .iter()
            .map(|entry| (entry.info.topic, entry.info.name))
            .collect();
        names.sort_unstable();
        assert_eq!(
            names,
            [("inside.first", "first"), ("inside.second", "second")]
        );
    }
}

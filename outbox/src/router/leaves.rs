//! The traits through which `router!` turns `Message => Sink` into entries.

use std::marker::PhantomData;

use super::{
    Entry,
    check::{HandlerInfo, Payload},
};
use crate::{
    FromRef, Message, Router, Sink,
    decode::{decode, is_json},
    encode::Encoder,
    handler::Policy,
    sink::Exit,
};

/// The options of a router entry `Message => Sink(..)`. The macro generates a type for each entry and implements this for it.
#[doc(hidden)]
pub trait Way: 'static {
    /// The entry's source text.
    const NAME: &'static str;
    /// The entry's source location, as `file:line`.
    const AT: &'static str;
    /// The topic, if the entry names a topic instead of a message type.
    const TOPIC: &'static str;
    /// The entry's settings.
    const POLICY: Policy;
    /// The subscriber name under which the entry receives its own copy of each message.
    const SUBSCRIBER: Option<&'static str> = None;
    /// The entry's `encode` function.
    const ENCODER: Option<Encoder> = None;
}

/// A type that a router can forward: a message, an event, or a [`Topic`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be forwarded",
    label = "neither a message nor an event of messages",
    note = "annotate the type with `#[outbox::message(topic = \"...\")]`, or, if it is an enum of messages, with `#[derive(outbox::Event)]`"
)]
#[doc(hidden)]
pub trait Leaves<W> {
    /// The descriptions that the router's compile-time checks need.
    const INFOS: &'static [HandlerInfo];
}

/// Like `Leaves`, for the sink `K` and the router state `S`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be forwarded to `{K}`",
    label = "`{K}` is not a sink in this router's state",
    note = "implement `outbox::sink::Sink` for `{K}`, and make it a field of a state with `#[derive(outbox::FromRef)]`"
)]
#[doc(hidden)]
pub trait LeavesBy<K, S: 'static, W> {
    /// An entry for each topic.
    const ENTRIES: &'static [Entry<S>];
}

/// A message, as a variant of an event.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be forwarded as part of an event",
    label = "not a message; every variant of a forwarded event must wrap a message"
)]
#[doc(hidden)]
pub trait Variant<W> {
    /// See [`Leaves::INFOS`].
    const INFO: HandlerInfo;
}

/// Like `Variant`, for the sink `K` and the router state `S`.
#[doc(hidden)]
pub trait VariantBy<K, S: 'static, W> {
    /// See [`LeavesBy::ENTRIES`].
    const ENTRY: Entry<S>;
}

/// The untyped messages of the topic that `W` names. They are published with plain SQL and have version 1.
#[derive(Debug)]
#[doc(hidden)]
pub struct Topic<W>(PhantomData<fn() -> W>);

/// A marker for the message type of an entry.
struct Leaving<M>(PhantomData<fn() -> M>);

impl<M: Message> Payload for Leaving<M> {
    type Message = M;
}

#[diagnostic::do_not_recommend]
impl<M: Message, W: Way> Variant<W> for M {
    const INFO: HandlerInfo =
        HandlerInfo::of::<Leaving<M>>(W::NAME, W::AT).subscribed(W::SUBSCRIBER);
}

#[diagnostic::do_not_recommend]
impl<M: Message, W: Way> Leaves<W> for M {
    const INFOS: &'static [HandlerInfo] = &[<M as Variant<W>>::INFO];
}

#[diagnostic::do_not_recommend]
impl<M: Message, K: Sink + FromRef<S>, S: 'static, W: Way> VariantBy<K, S, W> for M {
    const ENTRY: Entry<S> = Entry::forward(
        <M as Variant<W>>::INFO,
        W::POLICY,
        // An invalid message must not be forwarded.
        Exit::of::<K, S>(
            |row| decode::<M>(row.version, row.payload).map(drop),
            W::ENCODER,
        ),
    );
}

#[diagnostic::do_not_recommend]
impl<M: Message, K: Sink + FromRef<S>, S: 'static, W: Way> LeavesBy<K, S, W> for M {
    const ENTRIES: &'static [Entry<S>] = &[<M as VariantBy<K, S, W>>::ENTRY];
}

impl<W: Way> Leaves<W> for Topic<W> {
    const INFOS: &'static [HandlerInfo] =
        &[HandlerInfo::of_topic(W::TOPIC, 1, W::NAME, W::AT).subscribed(W::SUBSCRIBER)];
}

impl<K: Sink + FromRef<S>, S: 'static, W: Way> LeavesBy<K, S, W> for Topic<W> {
    const ENTRIES: &'static [Entry<S>] = &[Entry::forward(
        HandlerInfo::of_topic(W::TOPIC, 1, W::NAME, W::AT).subscribed(W::SUBSCRIBER),
        W::POLICY,
        Exit::of::<K, S>(is_json, None),
    )];
}

/// Makes an event forwardable by a router. The input is `[attributes] [parameters] [type] [bounds] messages`.
///
/// Each bound names a type parameter that the event does not have, so the compiler checks the bounds only where a router forwards the
/// event. An event can therefore wrap anything that can be published.
#[doc(hidden)]
#[macro_export]
macro_rules! __leaves {
    ([$($allow:tt)*] [$($params:tt)*] [$($event:tt)*] [$($given:tt)*] $($message:ty,)*) => {
        $($allow)*
        impl<$($params)* OutboxWay> $crate::__private::Leaves<OutboxWay> for $($event)*
        where
            OutboxWay: $crate::__private::Way,
            $($message: $crate::__private::Variant<OutboxWay>,)*
            $($given)*
        {
            const INFOS: &'static [$crate::__private::HandlerInfo] =
                &[$(<$message as $crate::__private::Variant<OutboxWay>>::INFO),*];
        }

        $($allow)*
        impl<$($params)* OutboxSink, OutboxState, OutboxWay>
            $crate::__private::LeavesBy<OutboxSink, OutboxState, OutboxWay> for $($event)*
        where
            OutboxState: 'static,
            OutboxWay: $crate::__private::Way,
            $($message: $crate::__private::VariantBy<OutboxSink, OutboxState, OutboxWay>,)*
            $($given)*
        {
            const ENTRIES: &'static [$crate::__private::Entry<OutboxState>] = &[$(
                <$message as $crate::__private::VariantBy<OutboxSink, OutboxState, OutboxWay>>::ENTRY
            ),*];
        }
    };
}

/// Returns the router entries for `X => K`.
#[must_use]
#[doc(hidden)]
pub const fn forwards<X, K, S: 'static, W>() -> Router<S>
where
    X: Leaves<W> + LeavesBy<K, S, W>,
{
    Router::new(X::ENTRIES, &[], X::INFOS)
}

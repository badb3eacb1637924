//! The library's part of the warning about a message that no router reads. `unread.rs` of the macro crate explains the mechanism.
//!
//! Some readers do not name a message's type: a forward by name, a view, and a generic enum. Each of them implements [`ReadBy`] for the
//! topics that it may read. A message finds out whether such an impl exists through type inference:
//!
//! * Without one, the compiler knows that the argument of [`ask`] is [`Nobody`]. It passes that expectation through `!` to [`offer`], and
//!   coerces the message to `dyn Any`, whose `__outbox_read` is the default one.
//! * With one, the argument's type is still open. The message keeps its type, and its own `__outbox_read` is used.
//!
//! Both cases compile, so a change to the compiler's inference could only add or remove the warning.

use std::{any::Any, marker::PhantomData, ops::Not};

use crate::{event::Probe, handler::Batched, row::fnv::hash_64};

/// Supplies `__outbox_read` for a type that has no inherent function of that name, or a private one in another crate.
pub trait ReadDefault {
    /// Does nothing.
    fn __outbox_read(&self) {}
}

impl<T: ?Sized> ReadDefault for T {}

impl<B: Batched> Probe<B> {
    /// Has the type of the batch's messages. Naming that type directly would repeat the error about a wrong argument.
    pub const BATCHED: Option<B::Message> = None;
}

/// A version of a topic.
#[derive(Debug)]
pub struct TopicId<const HASH: u64, const VERSION: u32>;

/// The first argument of [`TopicId`].
#[must_use]
pub const fn hash(topic: &str) -> u64 {
    hash_64(topic)
}

/// Each reader has a private type of its own, so that the impls do not overlap.
pub trait ReadBy<Reader> {}

impl<const HASH: u64, const VERSION: u32> ReadBy<Nobody> for TopicId<HASH, VERSION> {}

/// The type that the compiler has chosen for a message.
#[derive(Debug)]
pub struct Offered<T>(PhantomData<T>);

/// The default argument of [`ReadBy`], which stands for no reader.
pub type Nobody = Offered<&'static dyn Any>;

impl<T> Not for Offered<T> {
    type Output = Nobody;

    fn not(self) -> Nobody {
        Offered(PhantomData)
    }
}

/// Expects a reader of the topic.
pub fn ask<Topic: ReadBy<Reader>, Reader>(_: Reader) {}

/// Gives the closure's parameter the type to which the message is coerced.
pub fn offer<T>(_: T, _: fn(T)) -> Offered<T> {
    Offered(PhantomData)
}

/// Uses `__outbox_read` of each type, or of the messages `in` a batch, so that rustc does not count it as dead code. After `if`, that
/// depends on [`ReadBy`].
#[doc(hidden)]
#[macro_export]
macro_rules! __reads {
    (in $batch:ty) => {{
        use $crate::__private::{ProbeDefault as _, unread::ReadDefault as _};
        let _ = $crate::__private::Probe::<$batch>::BATCHED.map(|outbox_message| outbox_message.__outbox_read());
    }};
    (if $type:ty, $version:literal) => {{
        use $crate::__private::unread::{self as outbox_unread, ReadDefault as _};
        let _ = |outbox_message: &'static $type| {
            outbox_unread::ask::<outbox_unread::TopicId<{ outbox_unread::hash(<$type as $crate::Message>::TOPIC) }, $version>, _>(
                !outbox_unread::offer(outbox_message, |outbox_offered| outbox_offered.__outbox_read()),
            );
        };
    }};
    ($($type:ty),*) => {{
        use $crate::__private::unread::ReadDefault as _;
        $(let _ = <$type>::__outbox_read;)*
    }};
}

/// Implements [`ReadBy`] for all topics, for all versions of one, or for one version.
#[doc(hidden)]
#[macro_export]
macro_rules! __reads_topic {
    (*) => {
        $crate::__private::reads_topic!(impl [const OUTBOX_HASH: ::core::primitive::u64, const OUTBOX_VERSION: ::core::primitive::u32]
            OUTBOX_HASH, OUTBOX_VERSION);
    };
    (impl [$($parameters:tt)*] $hash:tt, $version:tt) => {
        enum __OutboxReader {}
        impl<$($parameters)*> $crate::__private::unread::ReadBy<__OutboxReader> for $crate::__private::unread::TopicId<$hash, $version> {}
    };
    ($topic:expr) => {
        $crate::__private::reads_topic!(impl [const OUTBOX_VERSION: ::core::primitive::u32]
            { $crate::__private::unread::hash($topic) }, OUTBOX_VERSION);
    };
    ($topic:expr, $version:tt) => {
        $crate::__private::reads_topic!(impl [] { $crate::__private::unread::hash($topic) }, $version);
    };
}

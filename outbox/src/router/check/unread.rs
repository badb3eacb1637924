//! The library's part of the warning about a message that no router reads. `unread.rs` of the macro crate explains the mechanism.

use crate::{event::Probe, handler::Batched};

/// Supplies `__outbox_read` for a type that has no inherent function of that name, or a private one in another crate.
pub trait ReadDefault {
    /// Does nothing.
    fn __outbox_read(&self) {}

    /// A generic enum returns its first type arguments here. Its own `__outbox_read` cannot name their inherent functions.
    fn __outbox_arguments(&self) -> Option<(&(), &(), &(), &())> {
        None
    }
}

impl<T: ?Sized> ReadDefault for T {}

impl<B: Batched> Probe<B> {
    /// Has the type of the batch's messages. Naming that type directly would repeat the error about a wrong argument.
    pub const BATCHED: Option<B::Message> = None;
}

/// Uses `__outbox_read` of each type, or of the messages `in` a batch, so that rustc does not count it as dead code. A type after
/// `as` may be a generic enum.
#[doc(hidden)]
#[macro_export]
macro_rules! __reads {
    (in $batch:ty) => {{
        use $crate::__private::ProbeDefault as _;
        let _ = $crate::__private::Probe::<$batch>::BATCHED.map(|outbox_message| $crate::__private::reads!(ref &outbox_message));
    }};
    ($(as $type:ty),+) => {{
        $(let _ = |outbox_message: &$type| $crate::__private::reads!(ref outbox_message);)+
    }};
    (ref $message:expr) => {{
        use $crate::__private::ReadDefault as _;
        $message.__outbox_read();
        if let ::core::option::Option::Some(outbox_arguments) = $message.__outbox_arguments() {
            outbox_arguments.0.__outbox_read();
            outbox_arguments.1.__outbox_read();
            outbox_arguments.2.__outbox_read();
            outbox_arguments.3.__outbox_read();
        }
    }};
    ($($type:ty),*) => {{
        use $crate::__private::ReadDefault as _;
        $(let _ = <$type>::__outbox_read;)*
    }};
}

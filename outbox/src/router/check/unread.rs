//! The library's part of the warning about a message that no router reads. `unread.rs` of the macro crate explains the mechanism.

use crate::{event::Probe, handler::Batched};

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

/// Uses `__outbox_read` of each type, or of the messages `in` a batch, so that rustc does not count it as dead code.
#[doc(hidden)]
#[macro_export]
macro_rules! __reads {
    (in $batch:ty) => {{
        use $crate::__private::{ProbeDefault as _, ReadDefault as _};
        let _ = $crate::__private::Probe::<$batch>::BATCHED.map(|outbox_message| outbox_message.__outbox_read());
    }};
    ($($type:ty),*) => {{
        use $crate::__private::ReadDefault as _;
        $(let _ = <$type>::__outbox_read;)*
    }};
}

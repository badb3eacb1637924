//! A relay's state without its type.

use std::{any::Any, sync::Arc};

/// The application's state, as the relay passes it to the functions of a router.
///
/// If the relay's tasks were generic over the state, every application would compile all of them again, for each type of state.
#[derive(Clone)]
pub(crate) struct AnyState(Arc<dyn Any + Send + Sync>);

impl AnyState {
    pub(crate) fn new<S: Send + Sync + 'static>(state: Arc<S>) -> Self {
        Self(state)
    }

    pub(crate) fn get<S: 'static>(&self) -> &S {
        self.0
            .downcast_ref()
            .expect("a builder takes a router and a state of the same type")
    }

    /// Identifies the state for as long as it exists.
    #[cfg(feature = "testing")]
    pub(crate) fn address(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }
}

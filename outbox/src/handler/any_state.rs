//! A relay's state without its type.

use std::{any::Any, sync::Arc};

/// The application's state, as the relay passes it to the functions of a router.
///
/// If the relay's tasks were generic over the state, every application would compile all of them again, for each type of state.
#[derive(Clone)]
pub(crate) struct AnyState {
    value: Arc<dyn Any + Send + Sync>,
    /// The state that the builder was given. It differs from `value` in a joined router with a state of its own.
    root: Arc<dyn Any + Send + Sync>,
    modules: Vec<Self>,
}

/// How a joined router gets its state from that of the router which joins it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Module {
    pub(crate) parent: usize,
    pub(crate) extract: fn(&AnyState) -> AnyState,
}

impl AnyState {
    pub(crate) fn new<S: Send + Sync + 'static>(state: Arc<S>) -> Self {
        Self {
            value: state.clone(),
            root: state,
            modules: Vec::new(),
        }
    }

    /// Extracts the states of joined routers. Each module comes after its parent.
    pub(crate) fn with_modules(mut self, modules: &[Module]) -> Self {
        for Module { parent, extract } in modules {
            let state = Self {
                root: Arc::clone(&self.root),
                ..extract(self.of(*parent))
            };
            self.modules.push(state);
        }
        self
    }

    /// The state of a module, or this one for the number 0.
    pub(crate) fn of(&self, module: usize) -> &Self {
        module
            .checked_sub(1)
            .map_or(self, |index| &self.modules[index])
    }

    pub(crate) fn get<S: 'static>(&self) -> &S {
        self.value
            .downcast_ref()
            .expect("a builder takes a router and a state of the same type")
    }

    /// Identifies the relay's state for as long as it exists.
    #[cfg(feature = "testing")]
    pub(crate) fn address(&self) -> usize {
        Arc::as_ptr(&self.root).addr()
    }
}

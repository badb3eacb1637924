//! Typestates that track whether a relay's builder has been given the application state.

use std::sync::Arc;

/// Marks a builder that has not been given a state. It can build a relay only if the router needs no state.
#[derive(Debug)]
pub struct NeedsState(pub(in crate::relay) ());

/// Marks a builder that has been given the router's state.
#[derive(Debug)]
pub struct HasState<S>(pub(in crate::relay) Arc<S>);

/// Implemented by the builder typestates that can supply the state `S` to the router's handlers.
#[diagnostic::on_unimplemented(
    message = "the relay was not given its state `{S}`",
    label = "the router's handlers need this state",
    note = "pass the state before `.build()`: `Relay::builder(\"shop\", &pool, &ROUTER).state(state).build()`"
)]
pub trait StateOf<S> {
    /// Returns the state.
    #[doc(hidden)]
    fn into_state(self) -> Arc<S>;
}

#[diagnostic::do_not_recommend]
impl StateOf<()> for NeedsState {
    fn into_state(self) -> Arc<()> {
        Arc::new(())
    }
}

impl<S> StateOf<S> for HasState<S> {
    fn into_state(self) -> Arc<S> {
        self.0
    }
}

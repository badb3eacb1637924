//! Joins a router whose state may differ from that of the outer router.
//!
//! `router!` writes `|outer| outer.join(&ROUTES).outbox_contents()`. There are three such methods, and the compiler takes the first that
//! applies: for the same state, for no state, and for a state that `FromRef` provides. One trait could not cover these, because they
//! overlap. If the outer state is not known yet, the first method applies, so the outer router gets the state of the joined one.

use std::{marker::PhantomData, ops::Deref, sync::Arc};

use super::{AnyEntry, Router};
use crate::{
    FromRef,
    handler::{AnyState, Module},
    source::entry::AnyReception,
};

/// Everything in a router and in the routers that it joins, with one entry for each topic.
#[derive(Debug, Default)]
pub struct Contents {
    pub(crate) entries: Vec<AnyEntry>,
    pub(crate) receptions: Vec<AnyReception>,
    /// The states of joined routers. Their numbers start at 1, and 0 is the router's own state.
    pub(crate) modules: Vec<Module>,
}

impl Contents {
    /// Adds the contents of a router whose own state has the number `state` here.
    pub(super) fn append(&mut self, other: Self, state: usize) {
        let offset = self.modules.len();
        let renumbered = |module| if module == 0 { state } else { module + offset };
        self.entries
            .extend(other.entries.into_iter().map(|entry| AnyEntry {
                module: renumbered(entry.module),
                ..entry
            }));
        self.receptions
            .extend(other.receptions.into_iter().map(|entry| AnyReception {
                module: renumbered(entry.module),
                ..entry
            }));
        self.modules
            .extend(other.modules.into_iter().map(|module| Module {
                parent: renumbered(module.parent),
                ..module
            }));
    }

    fn with_state(self, extract: fn(&AnyState) -> AnyState) -> Self {
        let mut outer = Self {
            modules: vec![Module { parent: 0, extract }],
            ..Self::default()
        };
        outer.append(self, 1);
        outer
    }
}

/// A router with the state `S` that joins another.
#[derive(Debug)]
pub struct Outer<S>(pub(super) PhantomData<fn(&S)>);

impl<S> Outer<S> {
    /// Begins the choice of a method.
    pub fn join<T>(self, router: &'static Router<T>) -> SameState<T, S> {
        SameState(Stateless(OwnState(router, self)))
    }
}

#[derive(Debug)]
pub struct SameState<T: 'static, S>(Stateless<T, S>);

#[derive(Debug)]
pub struct Stateless<T: 'static, S>(OwnState<T, S>);

#[derive(Debug)]
pub struct OwnState<T: 'static, S>(&'static Router<T>, Outer<S>);

impl<S> SameState<S, S> {
    pub fn outbox_contents(&self) -> Contents {
        self.router().contents()
    }
}

impl<S> Stateless<(), S> {
    pub fn outbox_contents(&self) -> Contents {
        self.router()
            .contents()
            .with_state(|_| AnyState::new(Arc::new(())))
    }
}

impl<T, S> OwnState<T, S> {
    pub fn outbox_contents(&self) -> Contents
    where
        T: PartOf<S> + Send + Sync,
        S: 'static,
    {
        self.router()
            .contents()
            .with_state(|outer| AnyState::new(Arc::new(T::extract(outer.get()))))
    }

    fn router(&self) -> &'static Router<T> {
        self.0
    }
}

impl<T, S> Deref for SameState<T, S> {
    type Target = Stateless<T, S>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T, S> Deref for Stateless<T, S> {
    type Target = OwnState<T, S>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// [`FromRef`] for a sink or for the state of a joined router, with an error that fits them.
#[diagnostic::on_unimplemented(
    message = "the state `{S}` does not provide a `{Self}`",
    label = "this entry needs a `{Self}` in the router's state",
    note = "make it a field of a state with `#[derive(outbox::FromRef)]`, and name that state in the router's type: `Router<App>`",
    note = "the relay shares its state itself, so the state needs no `Arc` around it"
)]
pub trait PartOf<S> {
    fn extract(state: &S) -> Self;
}

#[diagnostic::do_not_recommend]
impl<S, T: FromRef<S>> PartOf<S> for T {
    fn extract(state: &S) -> Self {
        T::from_ref(state)
    }
}

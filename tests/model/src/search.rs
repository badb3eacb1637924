//! The search that all models share.

use std::{fmt::Debug, hash::Hash};

use stateright::{Checker as _, HasDiscoveries, Model};

/// Searches a model with this fault for a counterexample to this property, and prints it.
///
/// # Panics
///
/// If there is no counterexample.
pub fn found<M>(model: M, fault: impl Debug, property: &'static str)
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Debug + PartialEq + Hash + Send + Sync + 'static,
    M::Action: Clone + Debug + PartialEq + Send + Sync + 'static,
{
    let wanted = HasDiscoveries::AllOf([property].into());
    let checker = model.checker().finish_when(wanted).spawn_bfs().join();
    let path = checker.discovery(property);
    let path = path.unwrap_or_else(|| panic!("{fault:?} breaks no \"{property}\""));
    println!("{fault:?}: {:?}", path.into_actions());
}

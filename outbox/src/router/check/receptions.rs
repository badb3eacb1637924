//! Checks that a received message is not forwarded to the kind of broker that it came from.

use super::{ConstString, EntryInfo, same, variants::find};
use crate::{
    Router,
    event::{Probe, Types},
    router::{AnyEntry, Callee, Work},
    sink::Sink,
    source::{Source, entry::AnyReception},
};

/// Where a router sends messages. Unlike its entries, this does not depend on the type of its state.
#[derive(Debug, Clone, Copy)]
pub enum Outbound {
    /// A forward, and the kind of its broker.
    Forward(&'static EntryInfo, &'static str),
    /// The forwards of a joined router.
    Joined(&'static [Outbound]),
}

impl Outbound {
    /// A forward to the sink `K`.
    #[must_use]
    pub const fn forward<K: Sink>(info: &'static EntryInfo) -> Self {
        Self::Forward(info, K::BROKER)
    }

    /// The forwards of a joined router.
    #[must_use]
    pub const fn joined<S>(router: &'static Router<S>) -> Self {
        Self::Joined(router.outbound)
    }
}

impl<K: Source> Probe<K> {
    /// The kind of the source's broker.
    pub const SOURCE_BROKER: &'static str = K::BROKER;
}

/// Panics if one of these forwards sends a received message back to the kind of broker that it came `from`.
#[track_caller]
pub const fn assert_not_forwarded_back(
    types: &Types,
    name: &str,
    from: &str,
    mut outbound: &[Outbound],
) {
    while let [first, others @ ..] = outbound {
        match *first {
            Outbound::Joined(joined) => assert_not_forwarded_back(types, name, from, joined),
            Outbound::Forward(info, broker) if !broker.is_empty() && same(broker, from) => {
                let mut at = 0;
                while at < types.count() {
                    if find(std::slice::from_ref(&info.types), types.get(at), false).is_some() {
                        error(info.name, info.at, broker, name).panic();
                    }
                    at += 1;
                }
            }
            Outbound::Forward(..) => {}
        }
        outbound = others;
    }
}

/// Returns the error if the entry forwards this message back.
pub(crate) fn forwarded_back(
    reception: &AnyReception,
    AnyEntry { info, work, .. }: &AnyEntry,
) -> Option<ConstString> {
    let Work::Many(Callee::Sink(exit)) = work else {
        return None;
    };
    (!exit.broker.is_empty()
        && exit.broker == reception.not_back_to
        && info.topic == reception.topic)
        .then(|| error(info.name, info.at, exit.broker, reception.name))
}

const fn error(forward: &str, at: &str, broker: &str, reception: &str) -> ConstString {
    ConstString::new()
        .and("`")
        .and(forward)
        .and("` at ")
        .and(at)
        .and(" sends a message back to ")
        .and(broker)
        .and(", where it came from, so it could circle forever\nif the source never reads that destination, write `receives ")
        .and(reception)
        .and("(forward_back)`")
}

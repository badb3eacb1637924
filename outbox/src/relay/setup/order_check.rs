//! Warns at startup about routers that lose an order, and refuses those that would lose the order of an event enum.

use std::collections::BTreeMap;

use crate::{
    Error,
    handler::AnyState,
    router::{AnyEntry, Callee, Work},
    row::lane::Order,
};

/// The destinations of each sink, each with one of its topics.
type Sinks = BTreeMap<&'static str, BTreeMap<String, &'static str>>;

pub(in crate::relay) fn check(entries: &[AnyEntry], state: &AnyState) -> Result<(), Error> {
    let mut groups = BTreeMap::<_, Sinks>::new();
    for AnyEntry {
        info, work, module, ..
    } in entries
    {
        let lineage = info.lineage;
        if info.order == Order::None && lineage.has_order() && !lineage.declines_order {
            tracing::warn!(
                topic = info.topic,
                "an earlier version of this topic is ordered, but `{}` cannot inherit the order, because that needs a key and no \
                 tenant; all versions are delivered in any order, which `ordered = false` confirms",
                lineage.path
            );
        }
        if let (Work::Many(Callee::Sink(exit)), false) = (work, lineage.group.is_empty()) {
            let (sink, destination) = (exit.destination)(state.of(*module), exit.slot, info.topic);
            let sinks = groups.entry((lineage.group, info.subscriber)).or_default();
            let known = sinks.entry(sink).or_default();
            if !destination.is_empty() {
                known.entry(destination).or_insert(info.topic);
            }
        }
    }
    for ((group, subscriber), sinks) in groups {
        let destinations = names(&sinks);
        if destinations.len() < 2 {
            continue;
        }
        let destinations = destinations.join(", ");
        if entries.iter().any(|AnyEntry { info, .. }| {
            info.lineage.is_in_enum && (info.lineage.group, info.subscriber) == (group, subscriber)
        }) {
            return Err(Error::config(format!(
                "the ordered events of `{group}` are forwarded to several destinations ({destinations}), whose consumers could see the \
                 events of a key in any order; configure the sink to send all of their topics to one destination"
            )));
        }
        tracing::warn!(
            group,
            "the topics of an order group are forwarded to several destinations ({destinations}), whose consumers can see the messages \
             of a key in any order; send the whole group to one destination"
        );
    }
    Ok(())
}

/// A sink that names no destination counts as one.
fn names(sinks: &Sinks) -> Vec<String> {
    let mut names = Vec::new();
    for (sink, known) in sinks {
        names.extend(known.is_empty().then(|| sink.to_string()));
        names.extend(
            known
                .iter()
                .map(|(destination, topic)| format!("{sink} {destination} for `{topic}`")),
        );
    }
    names
}

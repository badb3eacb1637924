//! Warns at startup about routers that lose an order, and refuses those that would lose the order of an event enum.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Error,
    handler::AnyState,
    router::{AnyEntry, Callee, Work},
    row::lane::Order,
};

pub(in crate::relay) fn check(entries: &[AnyEntry], state: &AnyState) -> Result<(), Error> {
    let mut destinations = BTreeMap::<_, BTreeSet<_>>::new();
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
            let of_group = destinations.entry((lineage.group, info.subscriber));
            of_group
                .or_default()
                .insert(format!("{sink} {destination}").trim_end().to_owned());
        }
    }
    for ((group, subscriber), destinations) in
        destinations.into_iter().filter(|(_, all)| all.len() > 1)
    {
        let destinations = Vec::from_iter(destinations).join(", ");
        if entries.iter().any(|AnyEntry { info, .. }| {
            info.lineage.is_variant && (info.lineage.group, info.subscriber) == (group, subscriber)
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

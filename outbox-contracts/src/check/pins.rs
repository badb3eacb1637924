//! Finds the version that a reader behind a broker gets, which a pinned forward keeps at an earlier one.

use super::topic::{Party, Topic, new, replaced};
use crate::{
    schema::Schema,
    service::{Entry, Reader},
};

impl<'s> Topic<'s> {
    /// The payloads that reach a reader when `from` publishes `written`, each with the build that decides on them.
    ///
    /// The reader is behind the forward whose subscriber has its service's name. Without one, it may be behind any forward that is not
    /// named after another receiver.
    pub(super) fn arriving(
        &self,
        (from, written): (Party<'s>, &'s Schema),
        (to, reader): (Party<'s>, &Reader),
    ) -> Vec<(Party<'s>, &'s Schema)> {
        let mut all = self.readers.iter().flat_map(|(_, reader)| &reader.forwards);
        if reader.sources.is_empty()
            || from.name == to.name
            || all.all(|forward| forward.sends.is_none())
        {
            return vec![(from, written)];
        }
        let forwarders = self.readers.iter().filter(|(party, forwarder)| {
            if party.name == from.name {
                (party.is_new, party.origin) == (from.is_new, from.origin)
            } else {
                forwarder.sources.is_empty() && !party.is_replaced()
            }
        });
        let forwards = forwarders.flat_map(|(party, forwarder)| {
            forwarder
                .forwards
                .iter()
                .map(move |forward| (*party, *forwarder, forward))
        });
        let is_for =
            |forward: &Entry, service: &str| forward.subscriber.as_deref() == Some(service);
        let rank = |forward: &Entry| {
            let mut receivers = self
                .readers
                .iter()
                .filter(|(_, reader)| !reader.sources.is_empty());
            (
                !is_for(forward, to.name),
                receivers.any(|(party, _)| is_for(forward, party.name)),
            )
        };
        let best = forwards.clone().map(|(.., forward)| rank(forward)).min();
        let chosen = forwards.filter(|(.., forward)| Some(rank(forward)) == best);
        let mut arriving = Vec::from_iter(chosen.map(|(party, forwarder, forward)| {
            let pinned = forward.sends.filter(|version| *version != written.version);
            let sent = pinned.and_then(|version| forwarder.version(version));
            (
                if party.is_new { party } else { from },
                sent.unwrap_or(written),
            )
        }));
        arriving.extend(arriving.is_empty().then_some((from, written)));
        arriving
    }

    /// The schemas of this version that the deployed builds send through pins.
    pub(super) fn pinned_before(&self, version: u32) -> impl Iterator<Item = &'s Schema> + Clone {
        let is_pinned = move |reader: &&Reader| {
            reader
                .forwards
                .iter()
                .any(|forward| forward.sends == Some(version))
        };
        replaced(&self.readers)
            .filter(is_pinned)
            .filter_map(move |reader| reader.version(version))
    }

    /// Whether the checked build keeps each of its forwards at an earlier version, which is the one that the deployed build sends.
    pub(super) fn keeps_forwards(&self) -> bool {
        let sent = |reader: &Reader| {
            let newest = reader.versions.last().map(|schema| schema.version);
            Vec::from_iter(reader.forwards.iter().map(|forward| {
                (
                    forward.name.clone(),
                    forward.subscriber.clone(),
                    forward.converts,
                    forward.sends.or(newest),
                )
            }))
        };
        let is_pinned = |reader: &Reader| {
            let newest = reader.versions.last().map(|schema| schema.version);
            reader
                .forwards
                .iter()
                .all(|forward| forward.sends.is_some() && forward.sends < newest)
        };
        let now = Vec::from_iter(new(&self.readers).flat_map(sent));
        let before = Vec::from_iter(replaced(&self.readers).flat_map(sent));
        !now.is_empty()
            && new(&self.readers).all(is_pinned)
            && now.iter().all(|forward| before.contains(forward))
            && before.iter().all(|forward| now.contains(forward))
    }
}

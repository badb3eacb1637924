//! Order groups: one order for each key across several topics. Each topic keeps its own lanes and its own queues of blocked keys.
//!
//! A topic outside an order group is claimed as a group of one. It needs neither places nor the gate.
//!
//! A relay holds the same lanes in all topics of a group. One claim merges them in due order. If that claim proves that a
//! key's earlier messages are settled or in flight, the row waits only for those (`state/places.rs`). Any other row is checked in the
//! table after its claim (`deliver/gate.rs`).

mod claim;
mod members;
mod merge;

use std::sync::Arc;

use tokio::time::Instant;

use super::{
    claim::LaneClaims,
    sizes::{backlogs::LaneBacklogs, prefetch::LanePrefetch},
};
use crate::{
    relay::{
        setup::Setup,
        state::lanes::{GroupLoad, LaneStates},
        support::log_limit::LogLimiter,
    },
    row::{lane::LANES, route::UNNAMED},
};

#[derive(Default)]
pub(super) struct GroupClaims {
    /// Empty until the relay has recorded its topics in the database.
    pub(super) groups: Vec<Group>,
    failures: LogLimiter,
}

/// The queues of one order group that the relay serves for one reader. Those of the unnamed handlers are the published messages, and
/// their copies in the topics that also have subscribers.
pub(super) struct Group {
    /// `None` for a lone topic.
    pub(super) name: Option<&'static str>,
    /// The column `subscriber` of the reader's copies.
    subscriber: &'static str,
    /// Indexes in `Setup::ordered`. They are sorted by name, which is the order in which statements lock lanes.
    members: Vec<usize>,
    /// See [`GroupClaim::expects_few`](crate::store::GroupClaim::expects_few).
    expects_few_from: Instant,
    load: Arc<GroupLoad>,
    prefetch: [LanePrefetch; LANES],
    /// Since when each lane has been waiting for a recovery or a restart in one of the topics.
    recovering_since: [Option<Instant>; LANES],
    /// Since when each lane has had no room.
    full_since: [Option<Instant>; LANES],
    backlogs: LaneBacklogs,
}

impl Group {
    /// Lists the relay's groups, and tells each topic the index of its own. The relay must have recorded its topics.
    pub(super) fn all(claims: &mut LaneClaims<'_>) -> Vec<Self> {
        let run = claims.run;
        let ordered = &run.setup.ordered;
        let mut groups = Vec::<Self>::new();
        let mut topics: Vec<_> = (0..ordered.len()).collect();
        topics.sort_by_key(|topic| ordered[*topic].queue);
        for topic in topics {
            let queue = ordered[topic].queue;
            let name = run.setup.subscribed.group_of(queue.topic);
            let subscriber = if queue.is_published() {
                UNNAMED
            } else {
                queue.subscriber
            };
            let known = groups.iter().position(|group| {
                name.is_some() && (group.name, group.subscriber) == (name, subscriber)
            });
            let index = known.unwrap_or(groups.len());
            claims.topics[topic].group = index;
            if name.is_some() {
                claims.ordered.topics[topic].group.get_or_init(|| index);
            }
            if known.is_none() {
                groups.push(Self {
                    name,
                    subscriber,
                    members: Vec::new(),
                    expects_few_from: Instant::now(),
                    load: Arc::new(GroupLoad {
                        lanes: LaneStates::default(),
                        budget: claims.admission.budgets[ordered[topic].first].sibling(),
                    }),
                    prefetch: [LanePrefetch::new(Instant::now()); LANES],
                    full_since: [None; LANES],
                    backlogs: LaneBacklogs::default(),
                    recovering_since: [None; LANES],
                });
            }
            groups[index].members.push(topic);
        }
        groups
    }

    /// The members with published messages, or else those with copies.
    pub(super) fn members_of_kind(
        &self,
        setup: &Setup,
        is_published: bool,
    ) -> impl Iterator<Item = usize> {
        let members = self.members.iter().copied();
        members.filter(move |topic| setup.ordered[*topic].queue.is_published() == is_published)
    }
}

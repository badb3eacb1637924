//! Order groups: one order for each key across several topics. Each topic keeps its own lanes and its own queues of blocked keys.
//!
//! A topic outside an order group is claimed as a group of one. It needs neither places nor the gate.

mod claim;
pub(in crate::relay) mod gate;
mod members;
mod merge;
mod predecessors;

use std::sync::Arc;

use tokio::time::Instant;

use super::{deliver::OrderedDeliveries, topic::Topic};
use crate::{
    relay::{
        scheduler::{lane_backlogs::LaneBacklogs, lane_prefetch::LanePrefetch},
        state::{
            admission::Admission,
            lanes::{GroupLoad, LaneStates},
        },
    },
    row::lane::LANES,
};

/// The topics of one order group that the relay serves for one subscriber.
pub(super) struct Group {
    /// `None` for a lone topic.
    name: Option<&'static str>,
    subscriber: &'static str,
    /// Indexes in `Setup::ordered`. They are sorted by name, which is the order in which statements lock lanes.
    pub(super) members: Vec<usize>,
    /// The earliest time for the next search for keys that wait for another topic.
    next_search_at: Instant,
    /// See [`GroupClaim::expects_few`](crate::store::GroupClaim::expects_few).
    expects_few_from: Instant,
    load: Arc<GroupLoad>,
    prefetch: [LanePrefetch; LANES],
    /// Since when each lane has been waiting for a restore or a restart in one of the topics.
    recovering_since: [Option<Instant>; LANES],
    /// Since when each lane has had no room.
    full_since: [Option<Instant>; LANES],
    backlogs: LaneBacklogs,
}

impl Group {
    /// Lists the relay's groups, and tells each topic the index of its own. The relay must have recorded its topics.
    pub(super) fn all(
        deliveries: &OrderedDeliveries,
        admission: &Admission,
        holdings: &mut [Topic],
    ) -> Vec<Self> {
        let run = &deliveries.deliveries.run;
        let (ordered, mut groups) = (&run.setup.ordered, Vec::<Self>::new());
        let mut topics: Vec<_> = (0..ordered.len()).collect();
        topics.sort_by_key(|topic| ordered[*topic].queue);
        for topic in topics {
            let queue = ordered[topic].queue;
            let name = run.setup.subscribed.group_of(queue.topic);
            let known = groups.iter().position(|it| {
                name.is_some() && (it.name, it.subscriber) == (name, queue.subscriber)
            });
            let index = known.unwrap_or(groups.len());
            holdings[topic].group = index;
            if name.is_some() {
                deliveries.topics[topic].group.get_or_init(|| index);
            }
            if known.is_none() {
                groups.push(Self {
                    name,
                    subscriber: queue.subscriber,
                    members: Vec::new(),
                    next_search_at: Instant::now(),
                    expects_few_from: Instant::now(),
                    load: Arc::new(GroupLoad {
                        lanes: LaneStates::default(),
                        budget: admission.budgets[ordered[topic].first].sibling(),
                    }),
                    prefetch: [LanePrefetch::new(Instant::now(), LANES); LANES],
                    full_since: [None; LANES],
                    backlogs: LaneBacklogs::default(),
                    recovering_since: [None; LANES],
                });
            }
            groups[index].members.push(topic);
        }
        groups
    }
}

//! Finds the tasks of a relay that a publisher's notification concerns.

use std::collections::HashMap;

use crate::{
    relay::{Run, Setup},
    row::{lane::LANES, route::lane_of_column},
    store::Announcement,
};

/// The relay's readers of each topic, by the topic's hash.
pub(super) struct Audience(HashMap<u32, Vec<Reader>>);

#[derive(Debug, Clone, Copy)]
enum Reader {
    /// Claims from the unordered route with this index.
    Route(usize),
    /// Holds lanes of the ordered topic with this index.
    Lanes(usize),
}

impl Audience {
    pub(super) fn of(setup: &Setup) -> Self {
        let routes = setup.routes.iter().enumerate();
        let routes = routes.map(|(index, route)| (route.queue.topic, Reader::Route(index)));
        let lanes = setup.ordered.iter().enumerate();
        let lanes = lanes.map(|(index, ordered)| (ordered.queue.topic, Reader::Lanes(index)));
        let mut readers = HashMap::<_, Vec<_>>::new();
        for (topic, reader) in routes.chain(lanes) {
            let of_topic = readers.entry(Announcement::topic(topic));
            of_topic.or_default().push(reader);
        }
        Self(readers)
    }

    /// Whether the announcement may be for one of the relay's unordered routes.
    pub(super) fn has_route_for(&self, announced: Option<Announcement>) -> bool {
        announced.is_none_or(|it| it.lane == 0 && self.0.contains_key(&it.topic))
    }

    pub(super) fn may_read(&self, announced: Option<Announcement>) -> bool {
        announced.is_none_or(|it| self.0.contains_key(&it.topic))
    }

    /// Wakes the tasks that can use the rows. A relay that does not serve an announced topic sends no statement.
    pub(super) fn tell(&self, run: &Run, announced: Option<Announcement>) {
        let wake = &run.wake;
        let Some(announced) = announced else {
            wake.lanes.published();
            if run.peers.turns().answers(None) {
                wake.claims.published();
                wake.fan_out.published();
            }
            return;
        };
        let mut routes = Vec::new();
        for reader in self.0.get(&announced.topic).into_iter().flatten() {
            match (*reader, announced.lane) {
                (Reader::Route(route), 0) => {
                    routes.extend(tell_route(run, route, announced).then_some(route))
                }
                // The publisher and the relay disagree on whether the topic is ordered.
                (Reader::Route(_), _) | (Reader::Lanes(_), 0) => wake.look(),
                (Reader::Lanes(topic), _) => tell_lanes(run, topic, announced),
            }
        }
        // All at once, so that one claim can serve them.
        wake.claims.announce(routes);
    }
}

/// Returns true if the relay should claim from the route.
fn tell_route(run: &Run, index: usize, announced: Announcement) -> bool {
    let (wake, served) = (&run.wake, &run.setup.served[index]);
    let has_copies = !served.route.queue.is_published();
    if served.route.variant != announced.variant || (announced.is_copy && !has_copies) {
        return false;
    }
    // The route of an unnamed handler has no turns until its topic has subscribers.
    let answers = run
        .peers
        .turns()
        .answers(Some(index).filter(|it| *it < run.setup.routes().len()));
    if has_copies && !announced.is_copy {
        if answers {
            wake.fan_out.announce([index]);
        }
        return false;
    }
    if index >= run.setup.routes().len() {
        // Only a probe tells an unnamed handler that its topic has gained subscribers.
        wake.claims.look();
        return false;
    }
    answers
}

fn tell_lanes(run: &Run, topic: usize, announced: Announcement) {
    let ordered = &run.setup.ordered[topic];
    if ordered.queue.is_published() == announced.is_copy {
        return;
    }
    match lane_of_column(announced.lane).filter(|lane| *lane < LANES) {
        Some(lane) => run.wake.lanes.announce([(topic, lane)]),
        None => run.wake.lanes.published(),
    }
}

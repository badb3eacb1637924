//! Finds the tasks of a relay that a publisher's notification concerns.

use std::collections::HashMap;

use crate::{
    relay::{
        setup::Setup,
        state::{
            peers::Peers,
            wake::{Wake, awaited::Poll},
        },
    },
    row::{lane::LANES, route::lane_of_column},
    store::Announcement,
};

pub(super) struct Audience<'r> {
    setup: &'r Setup,
    peers: &'r Peers,
    wake: &'r Wake,
    /// The readers of each topic, by the topic's hash.
    readers: HashMap<u32, Vec<Reader>>,
}

#[derive(Debug, Clone, Copy)]
enum Reader {
    /// Claims from the unordered route with this index.
    Route(usize),
    /// Holds lanes of the ordered topic with this index.
    Lanes(usize),
}

impl<'r> Audience<'r> {
    pub(super) fn new(setup: &'r Setup, peers: &'r Peers, wake: &'r Wake) -> Self {
        let routes = setup.routes.iter().enumerate();
        let routes = routes.map(|(index, route)| (route.queue.topic, Reader::Route(index)));
        let lanes = setup.ordered.iter().enumerate();
        let lanes = lanes.map(|(index, ordered)| (ordered.queue.topic, Reader::Lanes(index)));
        let mut readers = HashMap::<_, Vec<_>>::new();
        for (topic, reader) in routes.chain(lanes) {
            let of_topic = readers.entry(Announcement::topic(topic));
            of_topic.or_default().push(reader);
        }
        Self {
            setup,
            peers,
            wake,
            readers,
        }
    }

    /// Whether the announcement may be for one of the relay's unordered routes.
    pub(super) fn has_route_for(&self, announced: Option<Announcement>) -> bool {
        announced.is_none_or(|announcement| {
            announcement.lane == 0 && self.readers.contains_key(&announcement.topic)
        })
    }

    pub(super) fn may_read(&self, announced: Option<Announcement>) -> bool {
        announced.is_none_or(|announcement| self.readers.contains_key(&announcement.topic))
    }

    /// Makes the tasks poll for messages that this process has published.
    pub(super) fn poll(&self, poll: Poll) {
        match poll {
            // Whether the file has changed is the cheapest question, and it takes no lock for which the publisher could wait.
            _ if self.setup.store.watch_interval().is_some() => {
                self.wake.check_file.send_replace(())
            }
            Poll::Probe => self.wake.look(),
            Poll::Claim(announcements) => {
                for announcement in announcements {
                    self.tell(Some(announcement));
                }
            }
        }
    }

    /// Like [`Wake::look`], for a signal that all relays receive. Unordered messages are left to the relay on shift.
    pub(super) fn look_on_shift(&self) {
        self.wake.lanes.look();
        if self.peers.shifts().answers(None) {
            self.wake.look_unordered();
        }
    }

    /// Wakes the tasks that can use the rows. A relay that does not serve an announced topic sends no statement.
    pub(super) fn tell(&self, announced: Option<Announcement>) {
        let wake = self.wake;
        let Some(announced) = announced else {
            wake.lanes.published();
            if self.peers.shifts().answers(None) {
                wake.claims.published();
                wake.fan_out.published();
            }
            return;
        };
        let mut routes = Vec::new();
        for reader in self.readers.get(&announced.topic).into_iter().flatten() {
            match (*reader, announced.lane) {
                (Reader::Route(route), 0) => {
                    routes.extend(self.tell_route(route, announced).then_some(route))
                }
                // The publisher and the relay disagree on whether the topic is ordered.
                (Reader::Route(_), _) | (Reader::Lanes(_), 0) => wake.look(),
                (Reader::Lanes(topic), _) => self.tell_lanes(topic, announced),
            }
        }
        // All at once, so that one claim can serve them.
        wake.claims.announce(routes);
    }

    /// Returns true if the relay should claim from the route.
    fn tell_route(&self, index: usize, announced: Announcement) -> bool {
        let wake = self.wake;
        let served = &self.setup.served[index];
        let has_copies = !served.route.queue.is_published();
        if served.route.variant != announced.variant || (announced.is_copy && !has_copies) {
            return false;
        }
        // The route of an unnamed handler has no shifts until its topic has subscribers.
        let answers = self
            .peers
            .shifts()
            .answers(Some(index).filter(|index| *index < self.setup.routes().len()));
        if has_copies && !announced.is_copy {
            if answers {
                wake.fan_out.announce([index]);
            }
            return false;
        }
        if index >= self.setup.routes().len() {
            // Only a probe tells an unnamed handler that its topic has gained subscribers.
            wake.claims.look();
            return false;
        }
        answers
    }

    fn tell_lanes(&self, topic: usize, announced: Announcement) {
        let ordered = &self.setup.ordered[topic];
        if ordered.queue.is_published() == announced.is_copy {
            return;
        }
        match lane_of_column(announced.lane).filter(|lane| *lane < LANES) {
            Some(lane) => self.wake.lanes.announce([(topic, lane)]),
            None => self.wake.lanes.published(),
        }
    }
}

//! Tracks the routes from which the relay must not claim. Logs pauses, and detects topics that have gained subscribers.

use std::collections::BTreeSet;

use super::Claimer;
use crate::{
    relay::{Mode, fan_out},
    store::Withheld,
};

/// What the last probe found.
#[derive(Debug, Default)]
pub(super) struct PausedRoutes {
    /// The names of the queues that an operator has paused.
    paused: BTreeSet<&'static str>,
    /// The routes that were withheld, for whatever reason.
    withheld: BTreeSet<usize>,
}

impl PausedRoutes {
    pub(super) fn withholds(&self, route: usize) -> bool {
        self.withheld.contains(&route)
    }

    /// Logs the topics that an operator has paused or resumed since the last probe.
    fn update(&mut self, paused: BTreeSet<&'static str>) {
        for topic in paused.difference(&self.paused) {
            tracing::info!(
                topic,
                "the topic is paused, so the relay claims none of its messages"
            );
        }
        for topic in self.paused.difference(&paused) {
            tracing::info!(topic, "the topic is resumed");
        }
        self.paused = paused;
    }
}

impl Claimer<'_> {
    /// Records which routes are withheld. Returns true if the topic of an unnamed handler has just gained its first subscribers, or lost
    /// all of them. That handler then receives its messages through a different route.
    pub(super) async fn withheld(&mut self, withheld: &[Withheld]) -> bool {
        let run = self.run;
        let setup = &self.run.setup;
        let served = |is_chosen: fn(&&Withheld) -> bool| {
            let chosen = withheld.iter().filter(is_chosen);
            chosen.map(|withheld| &setup.served[withheld.route])
        };
        let paused = served(|route| route.is_paused).map(|served| served.display_name);
        self.paused.update(paused.collect());
        self.paused.withheld = withheld.iter().map(|withheld| withheld.route).collect();
        let with_subscribers = served(|route| route.has_subscribers).map(|served| served.topic);
        let with_subscribers = Vec::from_iter(with_subscribers);
        let has_lost_subscribers = run.registration.has_row()
            && !setup
                .subscribed
                .all_still_have_subscribers(&with_subscribers);
        if has_lost_subscribers {
            run.registration.lost_subscribers();
        }
        if !setup.subscribed.set_with_subscribers(with_subscribers) {
            return has_lost_subscribers;
        }
        if run.mode == Mode::Drain {
            Box::pin(fan_out::drain(run, &self.admission.peers, self.wake)).await;
        }
        self.watermarks.reset();
        true
    }
}

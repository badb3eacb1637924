//! Tracks which topics an operator has paused and logs the changes. Also detects topics that have gained subscribers.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use super::Claimer;
use crate::{
    Error,
    error::Context as _,
    relay::{Mode, connection::within, fan_out},
    store::{Route, has_subscribers},
};

/// The indexes of the routes that the last probe found paused.
#[derive(Debug, Default)]
pub(super) struct PausedRoutes {
    routes: Vec<usize>,
    /// The routes whose pause is a fan-out guard. Their topics have subscribers, and are paused only for older relays.
    fenced: Vec<usize>,
    /// When the pauses were last listed to distinguish fan-out guards from operators' pauses.
    listed_at: Option<Instant>,
}

impl PausedRoutes {
    pub(super) fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }

    /// Whether `paused` is unchanged and the last listing is still valid. A topic that an operator has paused can gain subscribers, so
    /// such pauses are listed again after each poll interval.
    fn is_known(&self, paused: &[usize], poll_interval: Duration) -> bool {
        let is_recent = |listed_at: Instant| listed_at.elapsed() < poll_interval;
        self.routes == paused
            && (self.fenced.len() == paused.len() || self.listed_at.is_some_and(is_recent))
    }

    /// Logs the topics that an operator has paused or resumed since the last probe.
    fn update(&mut self, paused: &[usize], routes: &[Route]) {
        let topics = |of: &[usize], not_of: &[usize]| {
            let changed = of
                .iter()
                .filter(|route| !not_of.contains(route) && !self.fenced.contains(route));
            BTreeSet::from_iter(changed.map(|route| routes[*route].topic))
        };
        for topic in topics(paused, &self.routes) {
            tracing::info!(
                topic,
                "the topic is paused, so the relay claims none of its messages"
            );
        }
        for topic in topics(&self.routes, paused) {
            tracing::info!(topic, "the topic is resumed");
        }
        self.routes = paused.to_vec();
    }
}

impl<S: Send + Sync + 'static> Claimer<'_, S> {
    /// Records which routes are paused. Returns true if the relay has just learned that the topic of an unnamed handler has
    /// subscribers. That handler then receives its messages through a different route.
    pub(super) async fn paused(&mut self, paused: &[usize]) -> Result<bool, Error> {
        const LISTING: &str = "listing paused topics";
        let (run, setup) = (self.run, &self.run.setup);
        if self.paused.is_known(paused, setup.config.poll_interval) {
            return Ok(false);
        }
        let listed = async { setup.store.admin().paused().await.context(LISTING) };
        let listed = within(setup.config.store_timeout, LISTING, listed).await?;
        let routes = setup.routes();
        let fenced = paused.iter().copied();
        let fenced = fenced.filter(|route| has_subscribers(&listed, routes[*route].topic));
        let mut fenced: Vec<_> = fenced.collect();
        std::mem::swap(&mut self.paused.fenced, &mut fenced);
        // The removal of a fan-out guard must not be logged as an operator's resume.
        self.paused.routes.retain(|route| !fenced.contains(route));
        self.paused.update(paused, routes);
        self.paused.listed_at = Some(Instant::now());
        let fenced = self.paused.fenced.iter();
        let shared = fenced.map(|route| routes[*route].topic).collect();
        if !setup.subscribed.shares(shared) {
            return Ok(false);
        }
        if run.mode == Mode::Drain {
            fan_out::drain(run).await?;
        }
        self.watermarks.reset();
        Ok(true)
    }
}

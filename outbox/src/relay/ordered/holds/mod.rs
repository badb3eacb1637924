//! Holds lanes. Relays coordinate them only through the table.
//!
//! After acquiring a lane, a relay first *recovers* it: it waits until the previous holder's leases have expired, and makes the rows
//! that were left claimed pending again. Whenever the relay cannot be sure of a lane's state, for example after it lost a lease, it
//! *restarts* the lane by recovering it in the same way.
//!
//! The wait stops all keys of the lane for up to a lease, although only a few may have been in flight. But an expired hold does not prove
//! that the previous holder has stopped: it may only be cut off from the database, and its handlers may run until their leases end. A new
//! holder that claimed earlier could run a key's next message beside them. A lane that moves for balance has nothing in flight, so the wait
//! follows only a fault, such as a crash, a pause or a lost connection.

pub(super) mod balance;
mod quota;
mod recover;
mod renew;
pub(super) mod topic;

use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use self::topic::{Lane, TopicHolds};
use crate::{
    Error,
    relay::{
        connection::{Connection, with_session},
        state::{context::RunContext, in_flight::InFlight, peers::Peers},
        support::breaks::Expected,
    },
    row::lane::LANES,
    store::{LaneId, Release},
};

/// Maximum time that a relay holds a lane without renewing it. The hold is also never longer than a lease, since both delay the next
/// holder.
const LONGEST_HOLD: Duration = Duration::from_secs(10);

/// The indexes of a topic and of one of its lanes.
pub(super) type TopicLane = (usize, usize);

/// The lanes that the relay holds, in all ordered topics.
pub(super) struct Holds<'r> {
    run: &'r RunContext,
    in_flight: &'r InFlight,
    peers: &'r Peers,
    /// How long the hold on a lane lasts. It is renewed after a third of this time.
    pub(super) hold: Duration,
    /// How often the relay checks for free lanes and for keys that have been unblocked.
    pub(super) poll: Duration,
    topics: Vec<TopicHolds>,
    /// The time from which the interval to the next renewal counts.
    renewed_at: Instant,
    /// Makes handlers that block their threads pause while the next renewal is late.
    next_renewal: Option<Expected<'r>>,
    /// Since when a lock on a lane's row has made the renewals fail.
    locked_since: Option<Instant>,
    /// The time of the view from which the quotas were derived.
    counted_at: Option<Instant>,
    /// The lanes that the last poll could not release, because they had rows in flight.
    pub(super) leaving: Vec<TopicLane>,
}

impl<'r> Holds<'r> {
    pub(super) fn new(run: &'r RunContext, in_flight: &'r InFlight, peers: &'r Peers) -> Self {
        let config = &run.setup.config;
        let hold = config.lease.min(LONGEST_HOLD);
        let mut holds = Self {
            run,
            in_flight,
            peers,
            hold,
            poll: config.poll_interval.min(hold / 3),
            topics: run
                .setup
                .ordered
                .iter()
                .map(|_| TopicHolds::new())
                .collect(),
            renewed_at: Instant::now(),
            next_renewal: None,
            locked_since: None,
            counted_at: None,
            leaving: Vec::new(),
        };
        holds.expect_renewal();
        holds
    }

    pub(super) fn lanes(&self, topic: usize) -> &[Lane; LANES] {
        &self.topics[topic].lanes
    }

    /// The token that claims from the topic's lanes must show.
    pub(super) fn token(&self, topic: usize) -> Uuid {
        self.topics[topic].token
    }

    /// Whether the relay may claim from this lane.
    pub(super) fn is_open(&self, topic: usize, lane: usize) -> bool {
        self.topics[topic].lanes[lane] == Lane::Held
            && self.in_flight.lanes(topic).stopped(lane).is_none()
    }

    /// Whether a lane that is to be released has become idle. Its keys wait until the next poll releases it, so that poll comes early.
    pub(super) fn has_lane_to_release(&self) -> bool {
        self.leaving.iter().any(|lane| self.is_idle(*lane))
    }

    /// The lanes of these topics that the relay holds, and that have no rows in flight.
    pub(super) fn idle_lanes(&self, topics: impl Iterator<Item = usize>) -> Vec<TopicLane> {
        let ours = self.lanes_of(topics);
        ours.filter(|lane| self.is_idle(*lane)).collect()
    }

    fn is_idle(&self, (topic, lane): TopicLane) -> bool {
        self.in_flight.lanes(topic).in_flight(lane) == 0
    }

    /// The lanes of these topics that the relay holds.
    fn lanes_of(&self, topics: impl Iterator<Item = usize>) -> impl Iterator<Item = TopicLane> {
        let all = topics.flat_map(|topic| (0..LANES).map(move |lane| (topic, lane)));
        all.filter(|&(topic, lane)| self.topics[topic].lanes[lane].is_ours())
    }

    fn ids(&self, lanes: &[TopicLane]) -> Vec<LaneId<'static>> {
        let ordered = &self.run.setup.ordered;
        lanes
            .iter()
            .map(|&(topic, lane)| (ordered[topic].queue, lane))
            .collect()
    }

    /// Releases these lanes. A locked or refused lane keeps only those of its own topic from being released.
    pub(super) async fn release(
        &mut self,
        connection: &mut Connection,
        lanes: &[TopicLane],
        release: Release,
    ) -> Result<(), Error> {
        let id = self.run.id;
        let mut lists = vec![lanes];
        let mut result = Ok(());
        while let Some(lanes @ [(first, _), ..]) = lists.pop() {
            let ids = self.ids(lanes);
            match with_session!(connection, "releasing lanes", |session| session
                .release_lanes(id, &ids, release))
            {
                // Only now, so that a release which failed or was never sent is repeated.
                Ok(()) => lanes
                    .iter()
                    .for_each(|&(topic, lane)| self.topics[topic].lanes[lane] = Lane::Free),
                Err(error) if connection.affects_all(&error) => {
                    return Err(error);
                }
                Err(_) if lanes.iter().any(|(topic, _)| topic != first) => {
                    lists.extend(lanes.chunk_by(|one, other| one.0 == other.0))
                }
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Releases each lane as soon as it has no rows in flight, and keeps renewing the others.
    pub(super) async fn finish(&mut self, connection: &mut Connection) {
        let topics = 0..self.topics.len();
        while topics
            .clone()
            .any(|topic| self.in_flight.lanes(topic).total() > 0)
        {
            let mut has_failed = self.renew(connection).await.is_err();
            let idle = self.idle_lanes(topics.clone());
            has_failed |= self
                .release(connection, &idle, Release::Surplus)
                .await
                .is_err();
            let left = self.in_flight.next_removal();
            if has_failed || self.idle_lanes(topics.clone()).is_empty() {
                let _ = tokio::time::timeout(self.hold / 6, left).await;
            }
        }
    }

    /// Releases all lanes, so that other relays can acquire them. After a failure, a hold expires on its own.
    pub(super) async fn leave(&mut self, connection: &mut Connection) {
        let ours: Vec<_> = self.lanes_of(0..self.topics.len()).collect();
        if let Err(error) = self.release(connection, &ours, Release::Surplus).await
            && connection.affects_all(&error)
        {
            let _ = self.release(connection, &ours, Release::Surplus).await;
        }
    }
}

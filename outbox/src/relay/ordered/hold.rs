//! Renews, restarts and releases the lanes that the relay holds.

use std::collections::HashSet;

use tokio::time::Instant;
use uuid::Uuid;

use super::{
    LaneHolder, keys::TopicState, maintain::TopicLane, topic::Lane, watermark::LaneWatermark,
};
use crate::{
    Error,
    relay::{Mode, connection::with_session, state::lanes::Stop},
    row::lane::LANES,
    store::{Fault, KeptLane},
};

/// If the lanes of this many topics are locked, the whole table probably is, and a renewal tries no further topics.
const MOST_LOCKED: usize = 3;

impl LaneHolder<'_> {
    /// The lanes that this relay holds.
    fn ours(&self) -> Vec<KeptLane> {
        let topics = self.run.setup.ordered.iter().zip(&self.topics);
        let ours = topics.flat_map(|(ordered, holding)| {
            let ours = holding
                .lanes
                .iter()
                .enumerate()
                .filter(|(_, lane)| lane.is_ours());
            ours.map(|(number, lane)| KeptLane {
                queue: ordered.queue,
                lane: number,
                token: holding.restored_with[number].filter(|_| lane.is_in_order()),
            })
        });
        ours.collect()
    }

    /// Renews the hold on the lanes. A lane whose hold has expired is lost.
    pub(super) async fn renew_lanes(&mut self) -> Result<(), Error> {
        // Once the lanes have expired, every round tries, so that the relay stays degraded.
        let have_expired = self
            .locked_since
            .is_some_and(|at| at.elapsed() >= self.hold);
        if self.renewed_at.elapsed() < self.hold / 3 && !have_expired {
            return Ok(());
        }
        self.renewed_at = Instant::now();
        let lanes = self.ours();
        let kept = self.keep(&lanes).await;
        self.expect_renewal();
        let Some(error) = kept? else {
            // A slow renewal would be due again before each topic's turn. Leave a sixth of the hold for claims, but at most
            // half of what remains of it.
            let took = self.renewed_at.elapsed();
            let for_claims = (self.hold / 6).min(self.hold.saturating_sub(took) / 2);
            self.renewed_at += (took + for_claims).saturating_sub(self.hold / 3);
            self.locked_since = None;
            return Ok(());
        };
        // A locked lane must not cost the other topics their lanes.
        let topics: Vec<_> = lanes
            .chunk_by(|one, other| one.queue == other.queue)
            .collect();
        let mut locked = Vec::new();
        for &of_topic in &topics {
            let has_time = topics.len() > 1 && locked.len() < MOST_LOCKED;
            if !has_time || self.keep(of_topic).await?.is_some() {
                locked.push(of_topic);
            }
        }
        if locked.is_empty() {
            self.locked_since = None;
            return Ok(());
        }
        let locked_for = self.locked_since.get_or_insert_with(Instant::now).elapsed();
        if locked_for < self.hold && self.run.mode == Mode::Serve {
            // Try again soon. Claims check the hold themselves, so they can continue meanwhile.
            self.renewed_at = Instant::now()
                .checked_sub(self.hold / 4)
                .unwrap_or(self.renewed_at);
        } else if locked.len() < topics.len() && self.run.mode == Mode::Serve {
            locked
                .into_iter()
                .flatten()
                .for_each(|lane| self.lose(lane));
        } else {
            return Err(error);
        }
        Ok(())
    }

    /// A renewal is due at the first poll after a third of the hold. It is not late before half of the hold.
    pub(super) fn expect_renewal(&mut self) {
        let late_at = Instant::now() + (self.hold / 3 + self.poll).max(self.hold / 2);
        self.next_renewal = Some(self.run.setup.breaks.expect(late_at));
    }

    /// Renews these lanes. If one of them is locked, renews none, and returns that error in `Ok`.
    async fn keep(&mut self, lanes: &[KeptLane]) -> Result<Option<Error>, Error> {
        if lanes.is_empty() {
            return Ok(None);
        }
        let (id, hold) = (self.run.id, self.hold);
        let kept = with_session!(self.connection, "renewing lanes", |session| session
            .keep_lanes(id, lanes, hold));
        let kept: HashSet<_> = match kept {
            Err(error) if self.connection.fault(&error) == Fault::Locked => return Ok(Some(error)),
            kept => kept?.into_iter().collect(),
        };
        for (_, lost) in lanes.iter().enumerate().filter(|(n, _)| !kept.contains(n)) {
            self.lose(lost);
        }
        Ok(None)
    }

    fn lose(&mut self, lost: &KeptLane) {
        let mut ordered = self.run.setup.ordered.iter();
        if let Some(topic) = ordered.position(|ordered| ordered.queue == lost.queue) {
            self.topics[topic].lanes[lost.lane] = Lane::Free;
            self.ordered.topics[topic].lanes.stop(lost.lane, Stop::Lost);
        }
    }

    /// Restarts all lanes of a topic. The new token fences off a claim that may still be on its way to the database.
    pub(super) fn restart(&mut self, topic: usize) {
        self.topics[topic].token = Uuid::new_v4();
        (0..LANES).for_each(|lane| self.ordered.topics[topic].lanes.stop(lane, Stop::Lost));
    }

    /// Resumes the stopped lanes that have no rows in flight. After a loss, a lane has to be restored first.
    pub(super) fn resume_lanes(&mut self, topic: usize) {
        let holding = &mut self.topics[topic];
        for lane in 0..LANES {
            let Some(stop) = self.ordered.topics[topic].lanes.resume(lane) else {
                continue;
            };
            // The released rows are behind the watermark.
            holding.watermarks[lane] = LaneWatermark::default();
            if stop == Stop::Lost {
                (holding.needs_listing, self.polled_at) = (true, None);
                if holding.lanes[lane].is_ours() {
                    holding.lanes[lane] = Lane::Taken(Instant::now());
                }
            }
        }
    }

    /// Releases each lane as soon as it has no rows in flight, and keeps renewing the others.
    pub(super) async fn finish(&mut self) {
        while !self.ordered.topics.iter().all(TopicState::is_empty) {
            let mut has_failed = self.renew_lanes().await.is_err();
            has_failed |= self.release(&self.idle_lanes()).await.is_err();
            let left = self.admission.in_flight.next_removal();
            if has_failed || self.idle_lanes().is_empty() {
                let _ = tokio::time::timeout(self.hold / 6, left).await;
            }
        }
    }

    pub(super) fn is_idle(&self, topic: usize, lane: usize) -> bool {
        self.topics[topic].lanes[lane].is_ours()
            && self.ordered.topics[topic].lanes.in_flight(lane) == 0
    }

    fn idle_lanes(&self) -> Vec<TopicLane> {
        self.lanes_where(|topic, lane| self.is_idle(topic, lane))
    }

    /// Releases all lanes, so that other relays can acquire them. After a failure, a hold expires on its own.
    pub(super) async fn leave(&mut self) {
        let ours = self.lanes_where(|topic, lane| self.topics[topic].lanes[lane].is_ours());
        if let Err(error) = self.release(&ours).await
            && self.affects_all(&error)
        {
            let _ = self.release(&ours).await;
        }
    }
}

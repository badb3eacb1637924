//! Renews the holds on lanes.

use std::collections::HashSet;

use tokio::time::Instant;

use super::{Holds, topic::Lane};
use crate::{
    Error,
    relay::{
        Mode,
        connection::{Connection, with_session},
        state::lanes::Stop,
    },
    store::{Fault, KeptLane},
};

/// If the lanes of this many topics are locked, the whole table probably is, and a renewal tries no further topics.
const MOST_LOCKED: usize = 3;

impl Holds<'_> {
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
                token: holding.recovered_with[number].filter(|_| lane.is_in_order()),
            })
        });
        ours.collect()
    }

    pub(in crate::relay::ordered) fn renewal_due_at(&self) -> Instant {
        self.renewed_at + self.hold / 3
    }

    /// Renews the hold on the lanes, if that is due. A lane whose hold has expired is lost.
    pub(in crate::relay::ordered) async fn renew(
        &mut self,
        connection: &mut Connection,
    ) -> Result<(), Error> {
        // Once the lanes have expired, every round tries, so that the relay stays degraded.
        let have_expired = self
            .locked_since
            .is_some_and(|at| at.elapsed() >= self.hold);
        if self.renewed_at.elapsed() < self.hold / 3 && !have_expired {
            return Ok(());
        }
        self.renewed_at = Instant::now();
        let lanes = self.ours();
        let kept = self.keep(connection, &lanes).await;
        self.expect_renewal();
        let Some(error) = kept? else {
            // A slow renewal would be due again before each topic's claims. Leave a sixth of the hold for claims, but at most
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
            if !has_time || self.keep(connection, of_topic).await?.is_some() {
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
    async fn keep(
        &mut self,
        connection: &mut Connection,
        lanes: &[KeptLane],
    ) -> Result<Option<Error>, Error> {
        if lanes.is_empty() {
            return Ok(None);
        }
        let id = self.run.id;
        let hold = self.hold;
        let kept = with_session!(connection, "renewing lanes", |session| session
            .keep_lanes(id, lanes, hold));
        let kept: HashSet<_> = match kept {
            Err(error) if connection.fault(&error) == Fault::Locked => return Ok(Some(error)),
            kept => kept?.into_iter().collect(),
        };
        for (_, lost) in lanes.iter().enumerate().filter(|(n, _)| !kept.contains(n)) {
            self.lose(lost);
        }
        Ok(None)
    }

    fn lose(&mut self, lost: &KeptLane) {
        self.run.registration.request_check();
        let mut ordered = self.run.setup.ordered.iter();
        if let Some(topic) = ordered.position(|ordered| ordered.queue == lost.queue) {
            self.topics[topic].lanes[lost.lane] = Lane::Free;
            self.in_flight.lanes(topic).stop(lost.lane, Stop::Lost);
        }
    }
}

//! Finds the lanes and keys that wait for a version which this relay does not read. A claim just stops at such a row.

use std::{collections::BTreeSet, mem::take};

use tokio::time::Instant;

use super::{Claimed, LaneClaims};
use crate::{
    Error,
    relay::{
        connection::with_session,
        ordered::{held_lanes::HeldLanes, holds::topic::Lane, readers::Readers},
        status::health::Operation,
    },
    row::lane::{LANES, LaneKey},
};

/// A lane, or the queue of one of its keys.
type Place = (usize, Option<LaneKey>);

/// An empty claim is common, so a place is examined only if its claims stay empty from one poll to the next.
#[derive(Default)]
pub(in crate::relay::ordered) struct Stalls {
    /// The places whose claims have been empty since the last poll, and in the period before it.
    empty: [BTreeSet<Place>; 2],
    confirmed: BTreeSet<Place>,
}

impl Stalls {
    /// Makes the next check examine the places that have had just one empty claim.
    pub(in crate::relay::ordered) fn skip_waiting(&mut self) {
        self.empty[1] = self.empty[0].clone();
    }

    pub(super) fn claimed(&mut self, asked: &[Place], claimed: &Claimed) {
        for place @ (lane, key) in asked {
            if key.map_or(claimed.lanes[*lane] > 0, |key| claimed.keys.contains(&key)) {
                self.empty
                    .iter_mut()
                    .for_each(|places| _ = places.remove(place));
            } else {
                self.empty[0].insert(*place);
            }
        }
    }
}

impl LaneClaims<'_> {
    /// Reports the topic's stalls to the relay's health, and lets their lanes move to a relay that reads the version.
    pub(in crate::relay::ordered) async fn check_stalls(
        &mut self,
        held: &mut HeldLanes<'_>,
        topic: usize,
    ) -> Result<(), Error> {
        let run = self.run;
        let holding = &mut self.topics[topic];
        let ordered = &run.setup.ordered[topic];
        let states = &self.ordered.topics[topic].lanes;
        let Stalls {
            empty: [recent, earlier],
            confirmed,
        } = take(&mut holding.stalls);
        let mut places: Vec<_> = confirmed
            .iter()
            .chain(recent.intersection(&earlier))
            .copied()
            .collect();
        holding.stalls.empty[1] = recent;
        let is_claiming = !holding.is_paused && held.readers.of(topic) == Readers::One;
        // One place of each lane is enough, however many of its keys are blocked.
        let mut is_examined = [false; LANES];
        places.retain(|&(lane, key)| {
            let is_idle = key.is_some() || states.in_flight(lane) == 0;
            is_claiming
                && is_idle
                && held.holds.lanes(topic)[lane] == Lane::Held
                && !std::mem::replace(&mut is_examined[lane], true)
        });
        let mut result = Ok(());
        for (lane, key) in places {
            let versions =
                with_session!(held.connection, "looking for unread versions", |session| {
                    session.waiting_versions(ordered.queue, lane, key)
                })?;
            if let Some(version) = versions
                .into_iter()
                .find(|version| !ordered.versions.contains(version))
            {
                self.topics[topic].stalls.confirmed.insert((lane, key));
                self.admission.peers.step_back(ordered.first).stalled(
                    lane,
                    version,
                    Instant::now(),
                );
                self.admission.peers.review_soon();
                result = Err(format!(
                    "later messages wait behind one of version {version}, which this relay does not read; deploy a build that reads it, \
                     or cancel that message"
                ));
            }
        }
        run.setup
            .health_state
            .note(Operation::DeliveringAllVersions(ordered.name), result);
        Ok(())
    }
}

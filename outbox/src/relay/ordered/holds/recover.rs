//! Recovers lanes that were acquired, and restarts those whose state is uncertain.

use tokio::time::Instant;
use uuid::Uuid;

use super::{Holds, TopicLane, topic::Lane};
use crate::{
    Error,
    relay::{
        connection::{Connection, with_session},
        state::lanes::Stop,
        task::polling::Step,
    },
    row::lane::LANES,
    store::{Fault, Recoverer},
};

impl Holds<'_> {
    /// Restarts all lanes of a topic. The new token fences off a claim that may still be on its way to the database.
    pub(in crate::relay::ordered) fn restart(&mut self, topic: usize) {
        self.topics[topic].token = Uuid::new_v4();
        (0..LANES).for_each(|lane| self.in_flight.lanes(topic).stop(lane, Stop::Lost));
    }

    /// Resumes a stopped lane if it has no rows in flight, and returns why it was stopped. After a loss, it has to be recovered first.
    pub(in crate::relay::ordered) fn resume(&mut self, topic: usize, lane: usize) -> Option<Stop> {
        let stop = self.in_flight.lanes(topic).resume(lane)?;
        let state = &mut self.topics[topic].lanes[lane];
        if stop == Stop::Lost && state.is_ours() {
            *state = Lane::Taken(Instant::now());
        }
        Some(stop)
    }

    /// Recovers newly acquired lanes: rows that a previous holder left claimed become pending again, in their original order.
    /// Adds each lane that a statement has changed to `changed`, even if a later statement fails.
    pub(in crate::relay::ordered) async fn recover(
        &mut self,
        connection: &mut Connection,
        topics: &[usize],
        changed: &mut Vec<TopicLane>,
    ) -> Result<Step, Error> {
        let mut step = Step::Idle(None);
        let mut due = Vec::new();
        let now = Instant::now();
        for &topic in topics {
            for (lane, state) in self.topics[topic].lanes.iter().enumerate() {
                match *state {
                    Lane::Taken(_) if self.in_flight.lanes(topic).stopped(lane).is_some() => {}
                    Lane::Taken(from) if from > now => step = step.and(Step::until(from)),
                    Lane::Taken(_) => due.push((topic, lane)),
                    _ => {}
                }
            }
        }
        if due.is_empty() {
            return Ok(step);
        }
        let ids = self.ids(&due);
        let by: Vec<_> = due
            .iter()
            .map(|&(topic, lane)| Recoverer {
                token: self.topics[topic].token,
                before: self.topics[topic].recovered_with[lane],
            })
            .collect();
        let mut together = Vec::new();
        if due.len() > 1 {
            match with_session!(connection, "recovering lanes", |session| session
                .recover_lanes(&ids, &by))
            {
                // A locked row must delay only its own lane.
                Err(error) if topics.len() == 1 && connection.fault(&error) == Fault::Locked => {}
                recovered => together = recovered?,
            }
        }
        for (n, (topic, lane)) in due.into_iter().enumerate() {
            let recovered = match together.get(n) {
                Some(recovered) => *recovered,
                None => {
                    // With a distant database, this loop can take longer than a hold lasts.
                    self.renew(connection).await?;
                    if !self.topics[topic].lanes[lane].is_ours() {
                        continue;
                    }
                    with_session!(connection, "recovering a lane", |session| session
                        .recover_lane(ids[n].0, lane, by[n]))?
                }
            };
            self.topics[topic].recovered(lane, recovered);
            changed.push((topic, lane));
        }
        Ok(Step::Again)
    }
}

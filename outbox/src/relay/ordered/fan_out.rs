//! Fan-out for ordered topics. The relay that holds a lane copies its messages to the subscribers, in order.

use std::{collections::HashSet, time::Duration};

use uuid::Uuid;

use super::{
    LaneHolder,
    fetch::{Claimed, number_of},
};
use crate::{
    Error,
    relay::{
        Mode,
        connection::with_session,
        fan_out::may_fan_out,
        setup::served::{Ordered, Part},
        status::health::Operation,
    },
    store::{self, OrderedClaim, OrderedFanOut, Scan},
};

/// The most messages that are fanned out at a time.
pub(super) const MOST: usize = 1_000;

/// Who receives the messages of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readers {
    /// A single handler or subscriber. It claims these rows directly, and no copies are made.
    One,
    /// Several subscribers, and this relay does the fan-out.
    Several,
    /// Several subscribers, but this relay is not allowed to do the fan-out.
    ServedByOthers,
}

impl Readers {
    /// Whether this relay works on the topic's published rows. `has_handler` is true if it has an unnamed handler for the topic.
    fn concern(self, has_handler: bool) -> bool {
        match self {
            Self::One => has_handler,
            Self::Several => true,
            Self::ServedByOthers => false,
        }
    }
}

impl LaneHolder<'_> {
    /// Whether this run should hold lanes of the topic.
    pub(super) fn is_served(&self, topic: usize) -> bool {
        let ordered = &self.run.setup.ordered[topic];
        match ordered.part {
            Part::Published { has_handler } => self.topics[topic].readers.concern(has_handler),
            Part::Subscriber | Part::Unnamed => ordered.is_active(),
        }
    }

    /// Whether the relay needs to check the topic for subscribers. While it claims from the topic it does not, because the probe
    /// reports them.
    pub(super) fn may_be_shared(&self, topic: usize) -> bool {
        let holding = &self.topics[topic];
        match self.run.setup.ordered[topic].part {
            Part::Published { has_handler: true } => {
                let has_lanes = holding.lanes.iter().any(|lane| lane.is_ours());
                !has_lanes || holding.readers != Readers::One
            }
            Part::Published { has_handler: false } => true,
            Part::Subscriber | Part::Unnamed => false,
        }
    }

    /// Checks whether these topics have gained their first subscribers or lost their last one.
    pub(super) async fn check_subscribers(&mut self, topics: &[usize]) -> Result<(), Error> {
        if topics.is_empty() {
            return Ok(());
        }
        let listed = with_session!(self.connection, "listing subscribers", |session| session
            .subscribers())?;
        let shared = HashSet::<String>::from_iter(listed.into_iter().map(|it| it.topic));
        for &topic in topics {
            self.update_readers(
                topic,
                shared.contains(self.run.setup.ordered[topic].queue.topic),
            )
            .await?;
        }
        Ok(())
    }

    async fn update_readers(&mut self, topic: usize, is_shared: bool) -> Result<(), Error> {
        let (run, setup) = (self.run, &self.run.setup);
        let ordered = &setup.ordered[topic];
        let has_handler = ordered.part == (Part::Published { has_handler: true });
        let readers = match (is_shared, self.topics[topic].readers) {
            (false, _) => Ok(Readers::One),
            (true, Readers::One) => may_fan_out(setup).await.map(|may| {
                if may {
                    Readers::Several
                } else {
                    Readers::ServedByOthers
                }
            }),
            (true, readers) => Ok(readers),
        };
        setup.health_state.note(
            Operation::StartingFanOut(ordered.name),
            readers.as_ref().map(drop),
        );
        let readers = match readers {
            Ok(readers) if readers != self.topics[topic].readers => readers,
            Err(error) if run.mode == Mode::Drain => return Err(error),
            // A failure was on another connection, so the lanes are unaffected. The next poll checks again.
            _ => return Ok(()),
        };
        if has_handler && readers == Readers::Several {
            setup
                .subscribed
                .join_others(&mut self.connection, &[ordered.queue.topic])
                .await?;
        }
        if has_handler && is_shared {
            // The unnamed handler becomes one of the subscribers.
            let as_one = |other: &&Ordered| {
                other.part == Part::Unnamed && other.queue.topic == ordered.queue.topic
            };
            let as_one = setup.ordered.iter().find(as_one);
            as_one.inspect(|ordered| ordered.activate(true));
        }
        ordered.activate(readers.concern(has_handler));
        self.topics[topic].readers = readers;
        // Release the rows that the relay claimed as the only handler, so that they can be fanned out.
        self.restart(topic);
        Ok(())
    }

    /// Fans out the messages in these lanes or key queues. Returns their total number as the count of the first one.
    pub(super) async fn fan_out(
        &mut self,
        topic: usize,
        scans: Vec<Scan>,
        from_queue: bool,
    ) -> Result<Claimed, Error> {
        let (ordered, holding) = (&self.run.setup.ordered[topic], &mut self.topics[topic]);
        let blocked = match from_queue {
            true => HashSet::new(),
            false => self.ordered.topics[topic].blocked(),
        };
        let first = scans.first().map(|scan| (scan.number, scan.blocked_key));
        let next = OrderedClaim {
            relay: self.run.id,
            held_by: holding.token,
            in_flight: store::InFlightRows::default(),
            queue: ordered.queue,
            scans,
            limit: number_of(holding.fan_out_limit),
            // A fan-out does not read the payloads.
            bytes: u32::MAX,
            versions: 1..=i32::MAX,
            token: Uuid::nil(),
            lease: Duration::ZERO,
            cutoff: self.cutoff,
            is_unprobed: false,
        };
        let fan_out = OrderedFanOut { next, blocked };
        let fanned_out = with_session!(self.connection, "fanning out messages", |session| {
            session.fan_out_in_order(&fan_out)
        });
        holding.fan_out_limit = match fanned_out {
            Ok(_) => (holding.fan_out_limit * 2).min(MOST),
            Err(_) => (holding.fan_out_limit / 10).max(1),
        };
        let rows = usize::try_from(fanned_out?).unwrap_or(usize::MAX);
        if rows > 0 {
            self.wake.fanned_out();
        }
        let mut claimed = Claimed::default();
        if let Some((lane, key)) = first {
            claimed.lanes[lane] = rows;
            claimed.keys.extend(key.filter(|_| rows > 0));
        }
        Ok(claimed)
    }
}

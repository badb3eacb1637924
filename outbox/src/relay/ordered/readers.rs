//! Tracks who receives the messages of each ordered topic: one handler, or several subscribers through a fan-out.

use crate::{
    Error,
    relay::{
        Mode,
        connection::Connection,
        fan_out::may_fan_out,
        setup::{
            Setup,
            served::{Ordered, Part},
        },
        status::health::Operation,
    },
};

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

pub(super) struct TopicReaders<'r> {
    setup: &'r Setup,
    mode: Mode,
    topics: Vec<Readers>,
}

impl<'r> TopicReaders<'r> {
    pub(super) fn new(setup: &'r Setup, mode: Mode) -> Self {
        Self {
            setup,
            mode,
            topics: vec![Readers::One; setup.ordered.len()],
        }
    }

    pub(super) fn of(&self, topic: usize) -> Readers {
        self.topics[topic]
    }

    /// Whether this run should hold lanes of the topic.
    pub(super) fn is_served(&self, topic: usize) -> bool {
        let ordered = &self.setup.ordered[topic];
        match ordered.part {
            Part::Published { has_handler } => self.topics[topic].concern(has_handler),
            Part::Subscriber | Part::Unnamed => ordered.is_active(),
        }
    }

    /// Whether the relay needs to check the topic for subscribers. While it claims from the topic it does not, because the probe
    /// reports them.
    pub(super) fn may_have_subscribers(&self, topic: usize, has_lanes: bool) -> bool {
        match self.setup.ordered[topic].part {
            Part::Published { has_handler: true } => {
                !has_lanes || self.topics[topic] != Readers::One
            }
            Part::Published { has_handler: false } => true,
            Part::Subscriber | Part::Unnamed => false,
        }
    }

    /// Records whether the topic has subscribers. Returns whether its readers have changed.
    pub(super) async fn update(
        &mut self,
        connection: &mut Connection,
        topic: usize,
        has_subscribers: bool,
    ) -> Result<bool, Error> {
        let setup = self.setup;
        let ordered = &setup.ordered[topic];
        let has_handler = ordered.part == (Part::Published { has_handler: true });
        let readers = match (has_subscribers, self.topics[topic]) {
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
            Ok(readers) if readers != self.topics[topic] => readers,
            Err(error) if self.mode == Mode::Drain => return Err(error),
            // A failure was on another connection, so the lanes are unaffected. The next poll checks again.
            _ => return Ok(false),
        };
        if has_handler && readers == Readers::Several {
            setup
                .subscribed
                .join_others(connection, &[ordered.queue.topic])
                .await?;
        }
        if has_handler && has_subscribers {
            // The unnamed handler becomes one of the subscribers.
            let as_one = |other: &&Ordered| {
                other.part == Part::Unnamed && other.queue.topic == ordered.queue.topic
            };
            let as_one = setup.ordered.iter().find(as_one);
            as_one.inspect(|ordered| ordered.activate(true));
        }
        ordered.activate(readers.concern(has_handler));
        self.topics[topic] = readers;
        Ok(true)
    }
}

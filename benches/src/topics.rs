//! The topics of the fleet benchmark. They come in groups of four: two plain topics, an ordered one, and one with two subscribers.

use crate::mix;

/// The position of the ordered topic in its group.
pub const ORDERED: usize = 2;
/// The position of the topic with two subscribers.
pub const SUBSCRIBED: usize = 3;

/// The topics that a service publishes and handles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topics {
    /// One plain topic.
    One,
    /// The plain topics of 16 groups.
    Plain,
    /// All topics of 8 groups.
    Mixed,
    /// All topics of 80 groups. Only 16 groups get messages, because each published topic needs a type that takes time to compile.
    Mixed320,
    /// One ordered topic.
    Ordered,
    /// An ordered event enum of 32 variants, each of which counts as a group.
    Enum,
}

impl Topics {
    /// Picks a topic at random, as its group and its position there. Every process picks the same topic for a message.
    #[must_use]
    pub fn pick(self, message: i64) -> (usize, usize) {
        let (groups, positions) = match self {
            Self::Ordered => return (0, ORDERED),
            Self::Enum => (32, 1),
            Self::One => (1, 1),
            Self::Plain => (16, 2),
            Self::Mixed => (8, 4),
            Self::Mixed320 => (16, 4),
        };
        let random = mix(message.cast_unsigned()) as usize;
        (random / positions % groups, random % positions)
    }

    /// The number of handlers that receive this message.
    #[must_use]
    pub fn deliveries(self, message: i64) -> usize {
        1 + usize::from(self.pick(message).1 == SUBSCRIBED)
    }
}

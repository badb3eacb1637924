//! Where a row waits, and which relays may claim it.
//!
//! A [`Route`] holds the seven columns with which the table's indexes begin. Statements always list them in this order: `topic`,
//! `subscriber`, `lane`, `blocked_key`, `version`, `sealed`, `share`.

use std::fmt;

use crate::{
    Error,
    row::{
        lane::LaneKey,
        topic::{self, MAX_TOPIC},
    },
};

/// See [`crate::source::UNROUTED`].
pub(crate) const UNROUTED: &str = "outbox.unrouted";

/// The `subscriber` column of the rows of a topic's unnamed handler, if the topic also has named subscribers. No name can contain
/// parentheses.
pub(crate) const UNNAMED: &str = "(unnamed)";

/// The messages of a topic as they were published, or one subscriber's copies of them.
///
/// The API and the command call a queue `orders.placed` or `orders.placed@mailer`, and the unnamed handler's `orders.placed@`.
/// [`Display`](fmt::Display) and [`parse`](Queue::parse) convert to and from those names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Queue<S = &'static str> {
    pub(crate) topic: S,
    /// The value of the column: empty for messages as they were published, otherwise a subscriber's name or [`UNNAMED`].
    pub(crate) subscriber: S,
}

impl<'a> Queue<&'a str> {
    /// The messages of a topic as they were published.
    pub(crate) const fn published(topic: &'a str) -> Self {
        Self {
            topic,
            subscriber: "",
        }
    }

    /// The copies for the subscriber with this name, which is empty for the unnamed handler.
    pub(crate) const fn of_subscriber(topic: &'a str, name: &'a str) -> Self {
        let subscriber = if name.is_empty() { UNNAMED } else { name };
        Self { topic, subscriber }
    }

    /// Splits a name such as `orders.placed@mailer`. It does not check the name; see [`is_valid`](Self::is_valid).
    pub(crate) fn parse(name: &'a str) -> Self {
        match name.split_once('@') {
            Some((topic, name)) => Self::of_subscriber(topic, name),
            None => Self::published(name),
        }
    }
}

impl<S: AsRef<str>> Queue<S> {
    pub(crate) fn borrowed(&self) -> Queue<&str> {
        Queue {
            topic: self.topic.as_ref(),
            subscriber: self.subscriber.as_ref(),
        }
    }

    pub(crate) fn owned(&self) -> Queue<String> {
        Queue {
            topic: self.topic.as_ref().to_owned(),
            subscriber: self.subscriber.as_ref().to_owned(),
        }
    }

    /// Whether these are the messages as they were published, rather than copies.
    pub(crate) fn is_published(&self) -> bool {
        self.subscriber.as_ref().is_empty()
    }

    /// The subscriber's name as the API shows it, which is empty for the unnamed handler. `None` for published messages.
    pub(crate) fn name(&self) -> Option<&str> {
        match self.subscriber.as_ref() {
            "" => None,
            UNNAMED => Some(""),
            name => Some(name),
        }
    }

    /// The queue under which this one's traffic is reported. The unnamed handler reports under the plain topic.
    pub(crate) fn reported(&self) -> Queue<&str> {
        match self.name() {
            Some("") => Queue::published(self.topic.as_ref()),
            _ => self.borrowed(),
        }
    }

    /// Whether an operation on this queue also applies to `other`: a topic includes the copies for all its subscribers.
    pub(crate) fn includes(&self, other: &Queue<impl AsRef<str>>) -> bool {
        self.topic.as_ref() == other.topic.as_ref()
            && (self.is_published() || self.subscriber.as_ref() == other.subscriber.as_ref())
    }

    /// Whether the topic and the subscriber's name follow the grammar of topics, and are short enough together.
    pub(crate) fn is_valid(&self) -> bool {
        let topic = self.topic.as_ref();
        let is_word = |word| topic::check(word).is_ok();
        let is_name = |name: &str| name.is_empty() || topic::check(name).is_ok();
        is_word(topic)
            && self
                .name()
                .is_none_or(|name| is_name(name) && topic.len() + name.len() < MAX_TOPIC)
    }
}

impl<S: AsRef<str>> fmt::Display for Queue<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.topic.as_ref())?;
        self.name().map_or(Ok(()), |name| write!(f, "@{name}"))
    }
}

/// What a relay must be able to read in order to claim a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Variant {
    /// The version of the payload, at least 1.
    pub(crate) version: i32,
    /// Whether the payload is encrypted.
    pub(crate) sealed: bool,
    /// The group of tenants, from 1 to 16. It is 0 without a tenant, and in a lane.
    pub(crate) share: i16,
}

impl Variant {
    /// Version 1, clear and without a tenant.
    pub(crate) const FIRST: Self = Self {
        version: 1,
        sealed: false,
        share: 0,
    };

    /// The variant of a clear payload without a tenant.
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the version does not fit the column.
    pub(crate) fn new(topic: &str, version: u32) -> Result<Self, Error> {
        let version = i32::try_from(version).map_err(|_| {
            Error::config(format!(
                "version {version} of topic `{topic}` is too large; the maximum is {}",
                i32::MAX
            ))
        })?;
        Ok(Self {
            version,
            sealed: false,
            share: 0,
        })
    }

    /// The version as the API shows it.
    pub(crate) fn number(self) -> u32 {
        u32::try_from(self.version).unwrap_or(0)
    }

    /// Sets the share. Tenants are hashed to shares in the same way as keys are hashed to lanes.
    pub(crate) fn of_tenant(self, tenant: Option<&str>) -> Self {
        let share = tenant.map(|tenant| LaneKey::of(Some(tenant)).lane());
        Self {
            share: lane_column(share),
            ..self
        }
    }

    /// All variants that rows of this version can have, starting with the clear one without a tenant.
    pub(crate) fn all(self, has_tenants: bool, has_seal: bool) -> impl Iterator<Item = Self> {
        let last = lane_column(has_tenants.then_some(crate::row::lane::LANES - 1));
        let all = (0..=last).flat_map(move |share| {
            [false, true].map(|sealed| Self {
                sealed,
                share,
                ..self
            })
        });
        all.filter(move |variant| has_seal || !variant.sealed)
    }
}

/// A range of the table's indexes. See the [module's documentation](self).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Route<S = &'static str> {
    pub(crate) queue: Queue<S>,
    /// The index of the lane, from 0 to 15. The column counts from 1; see [`lane_column`].
    pub(crate) lane: Option<usize>,
    /// Set while the row waits in the queue of a blocked key, or blocks that key.
    pub(crate) blocked_key: Option<LaneKey>,
    pub(crate) variant: Variant,
}

impl Route<&str> {
    /// Whether a relay that serves this route also claims the rows of `stored`, or fans them out.
    pub(crate) fn covers(self, stored: Self, is_ordered: impl FnOnce() -> bool) -> bool {
        // A subscriber's relay also fans out the published messages of its topic.
        stored.queue.includes(&self.queue)
            && if is_ordered() {
                // The holder of a lane takes its rows whatever their seals, and moves rows without a lane into one.
                self.variant.version == stored.variant.version
            } else {
                stored.lane.is_none() && self.variant == stored.variant
            }
    }
}

impl<S> Route<S> {
    /// A route outside the lanes.
    pub(crate) fn unordered(queue: Queue<S>, variant: Variant) -> Self {
        Self {
            queue,
            lane: None,
            blocked_key: None,
            variant,
        }
    }

    /// The value of the `lane` column.
    pub(crate) fn lane_column(&self) -> i16 {
        lane_column(self.lane)
    }

    /// The value of the `blocked_key` column.
    pub(crate) fn blocked_key_column(&self) -> i64 {
        self.blocked_key.map_or(0, LaneKey::column)
    }
}

impl<S: AsRef<str>> Route<S> {
    pub(crate) fn borrowed(&self) -> Route<&str> {
        self.in_queue(self.queue.borrowed())
    }

    pub(crate) fn owned(&self) -> Route<String> {
        self.in_queue(self.queue.owned())
    }

    /// The same lane, key and variant in another queue.
    pub(crate) fn in_queue<T>(&self, queue: Queue<T>) -> Route<T> {
        Route {
            queue,
            lane: self.lane,
            blocked_key: self.blocked_key,
            variant: self.variant,
        }
    }
}

/// Converts the index of a lane to the value of the `lane` column, where lanes count from 1 and 0 means that a row is in no lane.
pub(crate) fn lane_column(lane: Option<usize>) -> i16 {
    lane.map_or(0, |lane| i16::try_from(lane + 1).unwrap_or(i16::MAX))
}

/// The inverse of [`lane_column`].
pub(crate) fn lane_of_column(column: i16) -> Option<usize> {
    usize::try_from(column).ok()?.checked_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_queues_are_read_back() {
        for (name, subscriber) in [("a.b", ""), ("a.b@mailer", "mailer"), ("a.b@", UNNAMED)] {
            let queue = Queue::parse(name);
            assert_eq!((queue.topic, queue.subscriber), ("a.b", subscriber));
            assert_eq!(queue.to_string(), name);
            assert!(queue.is_valid() && Queue::published("a.b").includes(&queue));
        }
        let too_long = format!("{}@", "a".repeat(255));
        for name in ["", "@", "@mailer", "a@b@c", "a@B", "a/07", &too_long] {
            assert!(!Queue::parse(name).is_valid(), "{name}");
        }
    }

    #[test]
    fn the_share_of_a_tenant_never_changes() {
        let variant = Variant::new("a", 2).expect("fits");
        assert_eq!(variant.of_tenant(Some("42")).share, 5);
        assert_eq!(variant.of_tenant(None), variant);
        assert_eq!(variant.all(true, true).count(), 34);
        assert_eq!(Vec::from_iter(variant.all(false, false)), [variant]);
    }
}

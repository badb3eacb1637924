//! The settings that all sources have.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{Error, lifecycle::LONGEST_DELAY, row::topic};

/// The limit on a decompressed body where the outbox's own limit is not known.
const LARGEST_INSPECTED: usize = 8 * 1024 * 1024;

/// A source's name, its limits, and the format of its records. A string converts into the default options with that name.
///
/// By default, a source reads the records of this library's sinks, CloudEvents, and the records of Debezium's outbox event router. For
/// other producers, say where the id, the topic, the key and the version are. [`RelayBuilder::build`](crate::relay::RelayBuilder::build) fails
/// if a setting is out of range.
///
/// ```
/// use outbox::source::{Location, Options};
///
/// let options = Options::new("payments")
///     .id_from(Location::field("/id"))
///     .topic_from(Location::field("/type"))
///     .rename("PaymentSettled", "payments.settled")
///     .ignore("Ping");
/// ```
#[derive(Debug, Clone)]
#[must_use]
pub struct Options {
    pub(crate) name: String,
    pub(super) id: Option<Location>,
    pub(super) topic: Option<Location>,
    pub(super) key: Option<Location>,
    pub(super) version: Option<Location>,
    pub(crate) fixed_topic: Option<String>,
    pub(super) renamed: BTreeMap<String, String>,
    pub(super) ignored: BTreeSet<String>,
    pub(super) connect_json: bool,
    pub(super) bare_headers: bool,
    pub(super) require_id: bool,
    pub(super) tombstones: Tombstones,
    pub(crate) max_backlog: u64,
    pub(crate) max_stuck: u64,
    pub(crate) remember: Duration,
}

/// The part of a record that holds its id, topic, key or version.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Location {
    /// The header with this name, in any letter case.
    Header(String),
    /// The string or integer at this JSON pointer in the body, such as `/order/id`.
    Field(String),
    /// The record's key in the broker.
    Key,
    /// The name of the Kafka topic, subject, stream or queue.
    Channel,
    /// The record's position in the broker's log. As an id, it detects redeliveries, but not a message that was sent twice.
    Position,
}

/// What a source does with a record that has no body, such as a deletion in a compacted Kafka topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Tombstones {
    /// Stores it as a dead letter, which blocks its key in an ordered topic.
    #[default]
    DeadLetter,
    /// Acknowledges it without storing it, and counts it as ignored.
    Ignore,
    /// Delivers it with the payload `{}`, or `null` if only that fits the message type. If it has no id, its position is used.
    Deliver,
}

impl Location {
    /// Creates a [`Location::Header`].
    pub fn header(name: impl Into<String>) -> Self {
        Self::Header(name.into())
    }

    /// Creates a [`Location::Field`].
    pub fn field(pointer: impl Into<String>) -> Self {
        Self::Field(pointer.into())
    }
}

impl Options {
    /// Creates the default options. The name has the same form as a topic, and must be unique among the sources of an outbox.
    ///
    /// Duplicates are detected for each name separately, so a renamed source forgets which messages it has received.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            id: None,
            topic: None,
            key: None,
            version: None,
            fixed_topic: None,
            renamed: BTreeMap::new(),
            ignored: BTreeSet::new(),
            connect_json: false,
            bare_headers: true,
            require_id: true,
            tombstones: Tombstones::default(),
            max_backlog: 10_000,
            max_stuck: 100_000,
            remember: Duration::from_hours(30 * 24),
        }
    }

    /// The source's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sets where the id is. An id is a text of up to 512 bytes that is unique among all topics of the source.
    /// A later record with the same id is dropped, whatever its body is.
    pub fn id_from(mut self, location: Location) -> Self {
        self.id = Some(location);
        self
    }

    /// Returns the setting of [`id_from`](Self::id_from). A source can use it to refuse ids that it cannot authenticate.
    #[must_use]
    pub fn id_location(&self) -> Option<&Location> {
        self.id.as_ref()
    }

    /// Sets whether a record without an id becomes a dead letter. If not, it is delivered each time that the broker delivers it.
    /// Default: true.
    pub fn require_id(mut self, require_id: bool) -> Self {
        self.require_id = require_id;
        self
    }

    /// Sets whether another producer's headers `id`, `key` and `version` give the message's id, key and version. If not, they are
    /// stored like any other header. Default: true.
    pub fn bare_headers(mut self, bare_headers: bool) -> Self {
        self.bare_headers = bare_headers;
        self
    }

    /// Returns the setting of [`bare_headers`](Self::bare_headers), for a source that interprets such headers itself.
    #[must_use]
    pub fn reads_bare_headers(&self) -> bool {
        self.bare_headers
    }

    /// Sets what happens to records without a body. Default: [`Tombstones::DeadLetter`].
    pub fn tombstones(mut self, tombstones: Tombstones) -> Self {
        self.tombstones = tombstones;
        self
    }

    /// Sets where the topic is.
    pub fn topic_from(mut self, location: Location) -> Self {
        self.topic = Some(location);
        self
    }

    /// Sets where the key is. A record without one gets the key of its message type.
    pub fn key_from(mut self, location: Location) -> Self {
        self.key = Some(location);
        self
    }

    /// Sets where the version is. A record without one has version 1.
    pub fn version_from(mut self, location: Location) -> Self {
        self.version = Some(location);
        self
    }

    /// Gives all records this topic, whatever they say themselves.
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.fixed_topic = Some(topic.into());
        self
    }

    /// Maps a producer's name for a topic, such as `com.example.OrderPlaced`, to your own. Call it once for each name.
    pub fn rename(mut self, theirs: impl Into<String>, topic: impl Into<String>) -> Self {
        self.renamed.insert(theirs.into(), topic.into());
        self
    }

    /// Acknowledges the records of this topic without storing them, and deletes those that are already stored as unrouted.
    ///
    /// A trailing `*` matches any ending, and `*` alone also matches records without a topic. A topic that the relay receives from this
    /// source is never ignored.
    pub fn ignore(mut self, topic: impl Into<String>) -> Self {
        self.ignored.insert(topic.into());
        self
    }

    /// Sets whether keys and bodies were written by Kafka Connect's `JsonConverter`, which is Debezium's default. That converter
    /// puts them into a JSON string, or an object with `schema` and `payload`. Default: false.
    pub fn connect_json(mut self, connect_json: bool) -> Self {
        self.connect_json = connect_json;
        self
    }

    /// Stops reading while this many of the source's messages are waiting or in flight. Each subscriber's copy counts. At least 1.
    /// Default: 10,000.
    pub fn max_backlog(mut self, messages: u64) -> Self {
        self.max_backlog = messages;
        self
    }

    /// Stops reading while this many of the source's messages are unrouted, dead, of a newer version, or in the queue of a blocked
    /// key. They do not count towards [`max_backlog`](Self::max_backlog). At least 1. Default: 100,000.
    pub fn max_stuck(mut self, messages: u64) -> Self {
        self.max_stuck = messages;
        self
    }

    /// Sets for how long an id is remembered at least, from 1 s to 100 years. Ids are only forgotten once the source has caught up with
    /// its broker. Default: 30 days.
    pub fn remember(mut self, duration: Duration) -> Self {
        self.remember = duration;
        self
    }

    /// Returns the topic that these options give to a record, if any. A source can use it to refuse topics that a sender may not use.
    #[must_use]
    pub fn topic_of(&self, record: &super::Record) -> Option<String> {
        super::format::parse(record, self, LARGEST_INSPECTED).topic
    }

    /// Checks the settings, as [`RelayBuilder::build`](crate::relay::RelayBuilder::build) does.
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] for the first setting that is invalid.
    pub fn check(&self) -> Result<(), Error> {
        let invalid = |why: &str| Err(Error::config(format!("source {:?}: {why}", self.name)));
        if topic::check(&self.name).is_err() {
            return invalid(
                "its name must be 1 to 255 lowercase ASCII letters, digits, `-`, `_` or `.`",
            );
        }
        if self.max_backlog == 0 || self.max_stuck == 0 {
            return invalid("`max_backlog` and `max_stuck` must be at least 1");
        }
        if !(Duration::from_secs(1)..=LONGEST_DELAY).contains(&self.remember) {
            return invalid("`remember` must be between 1 s and 100 years");
        }
        if self.id == Some(Location::Channel) {
            return invalid(
                "all records of a channel would have the same id; take the id from a header, a field or the position",
            );
        }
        for location in [&self.id, &self.topic, &self.key, &self.version] {
            if let Some(Location::Field(pointer)) = location
                && !pointer.starts_with('/')
            {
                return invalid(&format!(
                    "{pointer:?} is not a JSON pointer; start it with `/`, as in \"/order/id\""
                ));
            }
        }
        let mut topics = self.fixed_topic.iter().chain(self.renamed.values());
        topics.try_for_each(|topic| Error::check_topic(topic))
    }

    /// Whether a topic matches a setting of [`ignore`](Self::ignore). Pass an empty string for a record without a topic.
    #[must_use]
    pub fn ignores(&self, topic: &str) -> bool {
        self.ignored
            .iter()
            .any(|ignored| match ignored.strip_suffix('*') {
                Some(start) => topic.starts_with(start),
                None => topic == ignored,
            })
    }
}

impl From<&str> for Options {
    fn from(name: &str) -> Self {
        Self::new(name)
    }
}

impl From<String> for Options {
    fn from(name: String) -> Self {
        Self::new(name)
    }
}

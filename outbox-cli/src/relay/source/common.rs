//! The settings that sources of all kinds have.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use outbox::source::{Location, Options, Tombstones};
use serde::Deserialize;
use toml::Spanned;

use crate::relay::{
    config::{Target, Time, Wrong},
    destination::kind_of,
    patterns::{Found, Patterns, is_topic},
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Common {
    topics: Spanned<Vec<Spanned<String>>>,
    /// Whether the topics may be forwarded to the kind of broker that they came from.
    #[serde(default)]
    forward_back: bool,
    id_from: Option<Place>,
    topic_from: Option<Place>,
    key_from: Option<Place>,
    version_from: Option<Place>,
    /// The topic of all records.
    fixed_topic: Option<Spanned<String>>,
    #[serde(default)]
    rename: BTreeMap<String, String>,
    #[serde(default)]
    ignore: Vec<String>,
    #[serde(default)]
    connect_json: bool,
    bare_headers: Option<bool>,
    require_id: Option<bool>,
    #[serde(default)]
    tombstones: OnTombstone,
    max_backlog: Option<u64>,
    max_stuck: Option<u64>,
    remember: Option<Time>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum OnTombstone {
    #[default]
    DeadLetter,
    Ignore,
    Deliver,
}

/// A [`Location`] as it is written in the file.
#[derive(Deserialize)]
#[serde(try_from = "toml::Value")]
struct Place(Location);

impl TryFrom<toml::Value> for Place {
    type Error = &'static str;

    fn try_from(value: toml::Value) -> Result<Self, &'static str> {
        let table = value.as_table().filter(|table| table.len() == 1);
        let text = |name: &str| table?.get(name)?.as_str();
        let location = match value.as_str() {
            Some("key") => Some(Location::Key),
            Some("channel") => Some(Location::Channel),
            Some("position") => Some(Location::Position),
            _ => text("header")
                .map(Location::header)
                .or_else(|| text("field").map(Location::field)),
        };
        let expected = r#"expected { header = "NAME" }, { field = "/POINTER" }, "key", "channel" or "position""#;
        location.map(Self).ok_or(expected)
    }
}

impl Common {
    /// Returns the topics, sorted, after checking that each has a destination that a source of this kind may use.
    pub(super) fn topics(
        &self,
        kind: &str,
        patterns: &Patterns<Target<impl Display>>,
    ) -> Result<Vec<String>, Wrong> {
        let mut topics = BTreeSet::new();
        for topic in self.topics.get_ref() {
            let checked = self.check(topic.get_ref(), kind, patterns);
            checked.map_err(|what| Wrong::new(topic.span(), what))?;
            topics.insert(topic.get_ref().clone());
        }
        if topics.is_empty() {
            let what = "`topics` is empty; list the topics to receive";
            return Err(Wrong::new(self.topics.span(), what));
        }
        if let Some(fixed) = &self.fixed_topic
            && topics.iter().any(|topic| topic != fixed.get_ref())
        {
            let what =
                "all records get the `fixed_topic`, so `topics` must list that topic and no other";
            return Err(Wrong::new(fixed.span(), what));
        }
        Ok(topics.into_iter().collect())
    }

    fn check(
        &self,
        topic: &str,
        kind: &str,
        patterns: &Patterns<Target<impl Display>>,
    ) -> Result<(), String> {
        if !is_topic(topic) {
            return Err(format!(
                "{topic:?} is not a valid topic to receive; use lowercase ASCII letters, digits, `-`, `_` and `.`, and no `*`"
            ));
        }
        let Found::Exact(Target {
            outputs,
            is_ordered,
            ..
        }) = patterns.of(topic)
        else {
            return Err(format!(
                "the received topic {topic} needs its own entry with a destination in [forward]; `*` does not match a received topic"
            ));
        };
        let looping = outputs
            .iter()
            .map(|output| output.to.to_string())
            .find(|to| match kind {
                "http" => false,
                "sqs" => matches!(kind_of(to), "sns" | "sqs"),
                _ => kind_of(to) == kind,
            });
        if let Some(to) = looping
            && !self.forward_back
        {
            return Err(format!(
                "{topic} is received from {kind} and forwarded to {to}, which could create a loop; if the source does not read from \
                 that destination, set `forward_back = true` for the source"
            ));
        }
        if is_ordered.is_none() {
            return Err(format!(
                "a record does not say whether its topic is ordered, so the entry for {topic} in [forward] must; write \
                 `{{ to = .., ordered = true }}` to keep the order of each key, or else `ordered = false`"
            ));
        }
        Ok(())
    }

    pub(super) fn options(self, name: &str) -> Options {
        let mut options = Options::new(name)
            .connect_json(self.connect_json)
            .bare_headers(self.bare_headers.unwrap_or(true))
            .require_id(self.require_id.unwrap_or(true))
            .tombstones(match self.tombstones {
                OnTombstone::DeadLetter => Tombstones::DeadLetter,
                OnTombstone::Ignore => Tombstones::Ignore,
                OnTombstone::Deliver => Tombstones::Deliver,
            });
        if let Some(Place(location)) = self.id_from {
            options = options.id_from(location);
        }
        if let Some(Place(location)) = self.topic_from {
            options = options.topic_from(location);
        }
        if let Some(Place(location)) = self.key_from {
            options = options.key_from(location);
        }
        if let Some(Place(location)) = self.version_from {
            options = options.version_from(location);
        }
        if let Some(topic) = self.fixed_topic {
            options = options.topic(topic.into_inner());
        }
        for (theirs, topic) in self.rename {
            options = options.rename(theirs, topic);
        }
        for topic in self.ignore {
            options = options.ignore(topic);
        }
        if let Some(messages) = self.max_backlog {
            options = options.max_backlog(messages);
        }
        if let Some(messages) = self.max_stuck {
            options = options.max_stuck(messages);
        }
        if let Some(Time(duration)) = self.remember {
            options = options.remember(duration);
        }
        options
    }
}

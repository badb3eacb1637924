//! The settings of one forward that is known only at run time.

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use super::{AnyEntry, check::HandlerInfo, forwards::kept};
use crate::{Error, handler::Policy, row::lane::Order, sink::Exit};

/// The range of the relay's own timeout and backoff.
const DURATIONS: RangeInclusive<Duration> =
    Duration::from_millis(1)..=Duration::from_hours(30 * 24);

/// A topic to forward, with the settings that a router takes in parentheses. Pass it to
/// [`Forwards::forward`](crate::sink::Forwards::forward).
///
/// Durations must be between 1 ms and 30 days, and numbers at least 1. Consecutive versions share their concurrency and rate.
#[derive(Debug, Clone)]
#[must_use = "pass it to `Forwards::forward`"]
pub struct Forward {
    topic: String,
    versions: Vec<RangeInclusive<u32>>,
    order: Order,
    subscriber: Option<String>,
    policy: Policy,
}

impl Forward {
    /// Forwards these versions of a topic in any order, like [`Forwards::topic`](crate::sink::Forwards::topic).
    pub fn topic(topic: &str, versions: impl IntoIterator<Item = u32>) -> Self {
        let versions = Vec::from_iter(BTreeSet::from_iter(versions));
        let consecutive = versions.chunk_by(|one, next| one + 1 == *next);
        Self {
            topic: topic.to_owned(),
            versions: consecutive.map(|run| run[0]..=run[run.len() - 1]).collect(),
            order: Order::None,
            subscriber: None,
            policy: Policy::DEFAULT,
        }
    }

    /// Forwards the messages of each key in order, like [`Forwards::ordered`](crate::sink::Forwards::ordered).
    pub fn ordered(topic: &str, versions: RangeInclusive<u32>) -> Self {
        Self {
            versions: vec![versions],
            order: Order::Hold,
            ..Self::topic(topic, [])
        }
    }

    /// Makes the forward a [subscriber](crate::docs::subscribers), which gets its own copy of each message. Default: unnamed.
    pub fn subscriber(mut self, name: impl Into<String>) -> Self {
        self.subscriber = Some(name.into());
        self
    }

    /// Sets the time limit for one call of the sink. Default: the relay's `handler_timeout`.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.policy = self.policy.with_timeout(Some(timeout));
        self
    }

    /// Sets the number of attempts before a message is dead-lettered. Default: the relay's `max_attempts`.
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.policy = self.policy.with_max_attempts(attempts);
        self
    }

    /// Sets the first retry delay and the maximum delay. Default: the relay's `backoff`.
    pub fn backoff(mut self, base: Duration, cap: Duration) -> Self {
        self.policy = self.policy.with_backoff(base, cap);
        self
    }

    /// Sets the maximum number of concurrent calls of the sink in one relay. Default: a quarter of the relay's `concurrency`.
    pub fn concurrency(mut self, calls: u32) -> Self {
        self.policy = self.policy.with_concurrency(calls);
        self
    }

    /// Lets one relay send at most this many messages in each period, evenly spaced. Default: unlimited.
    pub fn rate(mut self, messages: u32, per: Duration) -> Self {
        self.policy = self.policy.with_rate(messages, per);
        self
    }

    /// Lowers the number of messages in one call. Default: the sink's own [`batch`](crate::sink::Sink::batch).
    pub fn batch(mut self, messages: u32) -> Self {
        self.policy = self.policy.with_batch(messages);
        self
    }

    /// The name of the forward's queue, such as `orders.placed@mailer`.
    pub(super) fn queue(&self) -> String {
        match &self.subscriber {
            Some(name) => format!("{}@{name}", self.topic),
            None => self.topic.clone(),
        }
    }

    /// Returns a router entry for each range of versions.
    pub(super) fn entries(&self, sink: &str, exit: Exit) -> impl Iterator<Item = AnyEntry> {
        self.versions.iter().map(move |versions| {
            let info = HandlerInfo {
                order: self.order,
                subscriber: self.subscriber.as_deref().map(kept),
                ..HandlerInfo::of_topic(kept(&self.topic), *versions.end(), kept(sink), "")
            };
            AnyEntry {
                oldest: *versions.start(),
                ..AnyEntry::forward(info, self.policy, exit)
            }
        })
    }

    /// Makes the checks that the macros make for a router, given the entries that were added before.
    pub(super) fn check(&self, others: &[AnyEntry]) -> Result<(), Error> {
        let topic = &self.topic;
        Error::check_topic(topic)?;
        if let Some(name) = &self.subscriber
            && (name.is_empty() || Error::check_subscriber(&self.queue()).is_err())
        {
            return Err(Error::config(format!(
                "{name:?} is not a valid name for a subscriber; set `subscriber` to lowercase ASCII letters, digits, `-`, `_` and `.`, \
                 at most 254 together with the topic"
            )));
        }
        for (oldest, newest) in self
            .versions
            .iter()
            .cloned()
            .map(RangeInclusive::into_inner)
        {
            if self.order != Order::None
                && newest.checked_sub(oldest).is_none_or(|more| more >= 100)
            {
                return Err(Error::config(format!(
                    "invalid version range {oldest} to {newest} for topic `{topic}`: the range must contain 1 to 100 versions"
                )));
            }
        }
        let disagrees =
            |other: &AnyEntry| other.info.topic == topic && other.info.order != self.order;
        if others.iter().any(disagrees) {
            return Err(Error::config(format!(
                "only some forwards of topic `{topic}` are ordered; make all of them ordered, or none"
            )));
        }
        check_limits(&self.policy).map_err(Error::config)
    }
}

fn check_limits(policy: &Policy) -> Result<(), String> {
    let numbers = [
        ("max_attempts", policy.max_attempts),
        ("concurrency", policy.concurrency),
        ("rate", policy.rate.map(|rate| rate.starts)),
        ("batch", policy.batch),
    ];
    if let Some((name, _)) = numbers.iter().find(|(_, number)| *number == Some(0)) {
        return Err(format!("the forward's {name} is 0; use at least 1"));
    }
    let (base, cap) = policy.backoff.unzip();
    let durations = [
        ("timeout", policy.timeout.flatten()),
        ("backoff", base),
        ("backoff", cap),
        ("rate period", policy.rate.map(|rate| rate.per)),
    ];
    for (name, duration) in durations {
        if let Some(duration) = duration.filter(|duration| !DURATIONS.contains(duration)) {
            return Err(format!(
                "the forward's {name} is {duration:?}; use a value between 1ms and 30 days"
            ));
        }
    }
    if base > cap {
        return Err(
            "the first delay of the forward's backoff is longer than its maximum; swap them"
                .to_owned(),
        );
    }
    Ok(())
}

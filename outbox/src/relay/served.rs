//! What a relay serves, and what the router and the builder say about it.

use std::{
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use super::{
    claim::CLAIM_BATCH,
    config::Config,
    deliver::{availability::Availability, limits::Limiter},
};
use crate::{
    Error,
    lane::{LANES, Order, lane},
    lifecycle::Retry,
    router::{Callee, Entry, Work, forwards::kept},
    store::{MessageVersion, Route, Tag},
    subscriber::place,
};

/// An ordered topic whose lanes a relay can hold, or what one of its subscribers has.
#[derive(Clone)]
pub(super) struct Ordered {
    pub(super) topic: &'static str,
    /// As logs, metrics and the application know it.
    pub(super) told_as: &'static str,
    pub(super) lanes: [&'static str; LANES],
    pub(super) part: Part,
    /// Whether the relay takes lanes of it, as others are told.
    is_active: Arc<AtomicBool>,
    /// Where its oldest version stands among what is served; the others follow it.
    pub(super) first: usize,
    pub(super) versions: RangeInclusive<u32>,
    /// What comes after a dead letter goes on.
    pub(super) passes: bool,
    /// Rows with a tag may wait in the topic itself, from before it was ordered.
    pub(super) has_tags: bool,
}

/// What stands in the lanes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    /// All that is published. If the topic has subscribers, it is handed out to them; otherwise it is for the handler without a
    /// name, if the relay has one.
    Published { has_handler: bool },
    /// What a subscriber has.
    Subscriber,
    /// What the handler without a name has from the time on when others subscribe.
    Unnamed,
}

impl Ordered {
    /// All that a relay may do with ordered topics, for entries whose oldest versions stand at these positions among what is
    /// `served`. What is served by handlers without names as subscribers is put behind.
    pub(super) fn all<S>(
        entries: &[(&Entry<S>, usize)],
        served: &mut Vec<Served<S>>,
        has_tags: impl Fn(&Entry<S>) -> bool,
    ) -> Vec<Self> {
        let of = |entry: &Entry<S>, topic, part, first| {
            Self::of(entry, topic, part, first, has_tags(entry))
        };
        let mut topics: Vec<&str> = Vec::new();
        let (mut published, mut subscribers) = (Vec::new(), Vec::new());
        for (entry, first) in entries {
            let topic = entry.promise.topic;
            let has_name = entry.promise.subscriber.is_some();
            if has_name {
                let place = served[*first].route.topic;
                subscribers.push(of(entry, place, Part::Subscriber, *first));
            } else {
                let versions = *first..=first + newest(&entry.versions());
                let unnamed: Vec<_> = served[versions].iter().map(Served::without_name).collect();
                let place = unnamed[0].route.topic;
                subscribers.push(of(entry, place, Part::Unnamed, served.len()));
                served.extend(unnamed);
            }
            if topics.contains(&topic) {
                continue;
            }
            topics.push(topic);
            let mut of_topic = entries.iter();
            let unnamed = of_topic.find(|(other, _)| {
                other.promise.topic == topic && other.promise.subscriber.is_none()
            });
            let part = Part::Published {
                has_handler: unnamed.is_some(),
            };
            let (entry, first) = unnamed.copied().unwrap_or((entry, *first));
            published.push(of(entry, topic, part, first));
        }
        published.append(&mut subscribers);
        published
    }

    fn of<S>(
        entry: &Entry<S>,
        topic: &'static str,
        part: Part,
        first: usize,
        has_tags: bool,
    ) -> Self {
        Self {
            topic,
            told_as: match part {
                Part::Unnamed => entry.promise.topic,
                _ => topic,
            },
            lanes: std::array::from_fn(|number| kept(&lane(topic, number))),
            part,
            is_active: Arc::new(AtomicBool::new(!matches!(
                part,
                Part::Published { has_handler: false } | Part::Unnamed
            ))),
            first,
            versions: entry.versions(),
            passes: entry.promise.order == Order::Pass,
            has_tags,
        }
    }

    pub(super) fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    pub(super) fn activate(&self, is_active: bool) {
        self.is_active.store(is_active, Relaxed);
    }

    /// Where its versions stand among what is served.
    pub(super) fn served(&self) -> RangeInclusive<usize> {
        self.first..=self.first + newest(&self.versions)
    }
}

/// How far the newest version stands behind the oldest one.
fn newest(versions: &RangeInclusive<u32>) -> usize {
    (versions.end() - versions.start()) as usize
}

/// A route with what its handler's attribute and the builder say about it.
pub(super) struct Served<S: 'static> {
    pub(super) route: Route,
    /// To which the messages were published. The route's is the place of a subscriber, if this is one of several.
    pub(super) topic: &'static str,
    /// As logs, metrics and the application know it: a handler without a name keeps its topic's, whoever else subscribes.
    pub(super) told_as: &'static str,
    /// That of the route.
    pub(super) version: u32,
    pub(super) handler: &'static str,
    pub(super) work: Work<S>,
    /// The most messages of one call, and the most bytes of their payloads.
    pub(super) batch: usize,
    pub(super) batch_bytes: usize,
    /// How long its first message waits for others.
    pub(super) linger: Duration,
    pub(super) retry: Retry,
    pub(super) timeout: Option<Duration>,
    /// How long all relays wait at most until what it needs is available.
    pub(super) max_unavailable: Duration,
    /// Shared by the versions of one handler, and by all runs of the relay.
    pub(super) limiter: Arc<Limiter>,
    /// The same.
    pub(super) availability: Arc<Availability>,
}

impl<S: 'static> Served<S> {
    /// The versions of the topic that an entry of the router serves.
    pub(super) fn versions(
        entry: &Entry<S>,
        config: &Config,
        state: &S,
    ) -> impl Iterator<Item = Result<Self, Error>> + use<S> {
        let (policy, work) = (entry.policy, entry.work);
        let (topic, handler) = (entry.promise.topic, entry.promise.name);
        let place = match entry.promise.subscriber {
            Some(name) => kept(&place(topic, name)),
            None => topic,
        };
        let (base, cap) = policy
            .backoff
            .unwrap_or((config.retry.base, config.retry.cap));
        let retry = Retry {
            max_attempts: policy.max_attempts.unwrap_or(config.retry.max_attempts),
            base,
            cap,
            jitter: config.retry.jitter,
        };
        let timeout = policy.timeout.unwrap_or(Some(config.handler_timeout));
        let prefetch = config.prefetch();
        let most = policy.batch.map(|most| most as usize);
        let (limiter, batch) = match work {
            Work::Many(Callee::Sink(exit)) => {
                let batch = (exit.batch)(state, topic).clamp(1, most.unwrap_or(usize::MAX));
                let of_relay = [config.concurrency, prefetch];
                let limiter = Limiter::of_sink(policy.concurrency, policy.rate, of_relay, batch);
                (limiter, batch)
            }
            _ => {
                let batch = most.unwrap_or(1);
                // A relay that adapts makes room for its calls.
                let room = match config.prefetch {
                    None if batch > 1 => usize::MAX,
                    _ => prefetch,
                };
                let limiter = Limiter::new(policy.concurrency, policy.rate, room, batch);
                (limiter, batch)
            }
        };
        let limiter = Arc::new(limiter);
        let availability = Arc::new(Availability::default());
        entry.versions().map(move |number| {
            let version = MessageVersion::new(topic, number)?;
            Ok(Self {
                route: Route {
                    topic: place,
                    version,
                },
                topic,
                told_as: place,
                version: number,
                handler,
                work,
                batch,
                batch_bytes: policy.batch_bytes.unwrap_or(usize::MAX),
                linger: policy.linger,
                retry,
                timeout,
                max_unavailable: policy.max_unavailable,
                limiter: Arc::clone(&limiter),
                availability: Arc::clone(&availability),
            })
        })
    }
}

impl<S> Served<S> {
    /// Whether it subscribes by a name.
    pub(super) fn has_name(&self) -> bool {
        self.route.topic != self.topic
    }

    /// The same handler for what it gets as one of several subscribers, the one without a name.
    pub(super) fn without_name(&self) -> Self {
        Self {
            route: Route {
                topic: kept(&place(self.topic, "")),
                version: self.route.version,
            },
            told_as: self.topic,
            limiter: Arc::clone(&self.limiter),
            availability: Arc::clone(&self.availability),
            ..*self
        }
    }

    /// The same handler for rows with this tag; `None` if no row of its version can have one.
    pub(super) fn tagged(&self, tag: Tag) -> Option<Self> {
        let version = self.route.version.tagged(self.topic, tag).ok()?;
        Some(Self {
            route: Route {
                version,
                ..self.route
            },
            limiter: Arc::clone(&self.limiter),
            availability: Arc::clone(&self.availability),
            ..*self
        })
    }

    /// How many rows a claim may take now.
    pub(super) fn allowance(&self) -> usize {
        if self.availability.waits().is_some() {
            0
        } else if self.availability.is_unavailable() {
            // One message finds out whether it is back.
            usize::from(!self.availability.is_tried() && !self.limiter.has_waiting())
        } else {
            self.limiter.allowance()
        }
    }

    /// How many of its rows fill a relay that adapts to it, at least.
    pub(super) fn least_prefetch(&self, of_relay: usize) -> usize {
        let rows = match (self.work, self.limiter.most_held()) {
            // All calls that may run have their messages, and half of the room is for other topics.
            (Work::Many(Callee::Handler(_)), Some(held)) => 2 * held,
            // The next call's messages are at hand when one ends.
            _ => 2 * self.batch,
        };
        rows.max(of_relay)
    }

    /// Refuses a handler whose calls could never be as large as it says.
    pub(super) fn check_batch(&self, prefetch: Option<usize>) -> Result<(), Error> {
        let Work::Many(Callee::Handler(_)) = self.work else {
            return Ok(());
        };
        let (batch, handler) = (self.batch, self.handler);
        match prefetch {
            Some(prefetch) if batch > prefetch => Err(Error::config(format!(
                "handler `{handler}` takes {batch} messages together, more than the relay's prefetch of {prefetch}; \
                 lower its `batch`, or raise `prefetch`"
            ))),
            _ if batch > CLAIM_BATCH => Err(Error::config(format!(
                "handler `{handler}` takes {batch} messages together, and a relay claims {CLAIM_BATCH} at most; \
                 lower its `batch`"
            ))),
            _ => Ok(()),
        }
    }

    /// How long to wait until a claim may take one more; `None` if that takes no time, but the end of another.
    pub(super) fn refilled(&self) -> Option<Duration> {
        self.availability
            .waits()
            .or_else(|| self.limiter.refilled())
    }
}

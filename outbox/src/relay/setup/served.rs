//! The routes that a relay serves, with their settings from the router and the builder.

use std::{
    collections::HashMap,
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use crate::{
    Error,
    handler::AnyState,
    lifecycle::{EARLY_ATTEMPTS, Retry},
    relay::{
        builder::config::Config,
        scheduler::{
            availability::Availability, breaker::Target, claim_size::CLAIM_BATCH, limits::Limiter,
        },
    },
    router::{AnyEntry, Callee, Work, forwards::kept},
    row::{
        lane::Order,
        route::{Queue, Route, Variant},
    },
};

/// A set of lanes that a relay can hold: those of an ordered topic, or those of one of its subscribers.
#[derive(Clone)]
pub(in crate::relay) struct Ordered {
    pub(in crate::relay) queue: Queue,
    /// The queue's name, such as `accounts.changed@audit`.
    pub(in crate::relay) name: &'static str,
    /// The name under which the topic appears in logs, in metrics and to the application.
    pub(in crate::relay) display_name: &'static str,
    pub(in crate::relay) part: Part,
    /// Whether the relay currently takes these lanes. The heartbeat reports this to other relays.
    is_active: Arc<AtomicBool>,
    /// The index of the oldest version in `Setup::served`. The newer versions follow it.
    pub(in crate::relay) first: usize,
    pub(in crate::relay) versions: RangeInclusive<u32>,
    /// Whether a key continues after one of its messages is dead-lettered (`ordered(pass)`).
    pub(in crate::relay) passes: bool,
}

/// Which messages a set of lanes holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay) enum Part {
    /// The messages as they were published. If the topic has subscribers, they are fanned out. Otherwise they go to the unnamed
    /// handler, if this relay has one.
    Published { has_handler: bool },
    /// The copies for a named subscriber.
    Subscriber,
    /// The copies for the unnamed handler, once the topic has other subscribers.
    Unnamed,
}

impl Ordered {
    /// Returns every set of lanes that a relay may hold. Each entry is paired with the index of its oldest version in `served`.
    /// The routes that unnamed handlers use as subscribers are appended to `served`.
    pub(in crate::relay) fn all(
        entries: &[(&AnyEntry, usize)],
        served: &mut Vec<Served>,
    ) -> Vec<Self> {
        let mut topics: Vec<&str> = Vec::new();
        let mut published = Vec::new();
        let mut subscribers = Vec::new();
        for (entry, first) in entries {
            let topic = entry.info.topic;
            let has_name = entry.info.subscriber.is_some();
            if has_name {
                let queue = served[*first].route.queue;
                subscribers.push(Self::of(entry, queue, Part::Subscriber, *first));
            } else {
                let versions = *first..=first + newest(&entry.versions());
                let unnamed: Vec<_> = served[versions].iter().map(Served::without_name).collect();
                let queue = unnamed[0].route.queue;
                subscribers.push(Self::of(entry, queue, Part::Unnamed, served.len()));
                served.extend(unnamed);
            }
            if topics.contains(&topic) {
                continue;
            }
            topics.push(topic);
            let mut of_topic = entries.iter();
            let unnamed = of_topic
                .find(|(other, _)| other.info.topic == topic && other.info.subscriber.is_none());
            let part = Part::Published {
                has_handler: unnamed.is_some(),
            };
            let (entry, first) = unnamed.copied().unwrap_or((entry, *first));
            published.push(Self::of(entry, Queue::published(topic), part, first));
        }
        published.append(&mut subscribers);
        published
    }

    fn of(entry: &AnyEntry, queue: Queue, part: Part, first: usize) -> Self {
        let name = kept(&queue.to_string());
        Self {
            queue,
            name,
            display_name: match part {
                Part::Unnamed => queue.topic,
                _ => name,
            },
            part,
            is_active: Arc::new(AtomicBool::new(!matches!(
                part,
                Part::Published { has_handler: false } | Part::Unnamed
            ))),
            first,
            versions: entry.versions(),
            passes: entry.info.order == Order::Pass,
        }
    }

    pub(in crate::relay) fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    pub(in crate::relay) fn activate(&self, is_active: bool) {
        self.is_active.store(is_active, Relaxed);
    }

    /// The indexes of this topic's versions in `Setup::served`.
    pub(in crate::relay) fn served(&self) -> RangeInclusive<usize> {
        self.first..=self.first + newest(&self.versions)
    }

    /// The index of one of this topic's versions in `Setup::served`.
    pub(in crate::relay) fn route_of(&self, version: u32) -> usize {
        self.first + (version - self.versions.start()) as usize
    }
}

/// The offset of the newest version from the oldest.
fn newest(versions: &RangeInclusive<u32>) -> usize {
    (versions.end() - versions.start()) as usize
}

/// What the entries of a router share.
#[derive(Default)]
pub(in crate::relay) struct RouterLimits {
    /// The `concurrency` and `rate` of the variants of an enum.
    of_enums: HashMap<Consumer, Arc<Limiter>>,
    numbers: HashMap<Consumer, usize>,
}

/// The code that an entry's calls run, and whose dependency may hang.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Consumer {
    /// A handler, by its first topic and its subscriber.
    Handler(&'static str, Option<&'static str>),
    Sink((usize, &'static str)),
}

/// The number of the state that has a forward's sink, and the sink's name. A router names a forward `Message => Sink`.
fn sink_of(module: usize, forward: &'static str) -> (usize, &'static str) {
    let sink = forward.split_once(" => ").map_or(forward, |(_, sink)| sink);
    (module, sink)
}

/// A route, with its settings from the handler's attribute and the builder.
pub(in crate::relay) struct Served {
    pub(in crate::relay) route: Route,
    pub(in crate::relay) topic: &'static str,
    /// The name of the route's queue, such as `orders.placed@mailer`.
    pub(in crate::relay) name: &'static str,
    /// The name under which the route appears in logs, in metrics and to the application. For an unnamed handler this is always
    /// the plain topic, even if the topic has other subscribers.
    pub(in crate::relay) display_name: &'static str,
    /// The route's message version.
    pub(in crate::relay) version: u32,
    pub(in crate::relay) handler: &'static str,
    pub(in crate::relay) crate_name: Option<&'static str>,
    /// False for a forward without a message type.
    pub(in crate::relay) is_typed: bool,
    pub(in crate::relay) work: Work,
    /// The number of the state that `work` runs with.
    pub(in crate::relay) module: usize,
    /// The maximum number of messages in one call, and the maximum total size of their payloads in bytes.
    pub(in crate::relay) batch: usize,
    pub(in crate::relay) batch_bytes: usize,
    /// How long the first message of a batch waits for more.
    pub(in crate::relay) linger: Duration,
    pub(in crate::relay) retry: Retry,
    pub(in crate::relay) timeout: Option<Duration>,
    /// Upper limit on how long all relays wait when the handler reports when an outage will end.
    pub(in crate::relay) max_unavailable: Duration,
    /// Shared by the versions of one handler, and by all runs of the relay.
    pub(in crate::relay) limiter: Arc<Limiter>,
    /// Shared in the same way as `limiter`.
    pub(in crate::relay) availability: Arc<Availability>,
}

impl Served {
    /// Returns one `Served` for each message version that a router entry serves.
    pub(in crate::relay) fn versions(
        entry: &AnyEntry,
        config: &Config,
        state: &AnyState,
        limits: &mut RouterLimits,
    ) -> impl Iterator<Item = Result<Self, Error>> + use<> {
        let policy = entry.policy;
        let work = entry.work;
        let module = entry.module;
        let topic = entry.info.topic;
        let handler = entry.info.name;
        let crate_name = entry.path.and_then(|path| path.split("::").next());
        let is_typed = entry.info.reads.is_some();
        let queue = match entry.info.subscriber {
            Some(name) => Queue::of_subscriber(topic, name),
            None => Queue::published(topic),
        };
        let name = kept(&queue.to_string());
        let (base, cap) = policy
            .backoff
            .unwrap_or((config.retry.base, config.retry.cap));
        let of_relay = match entry.info.order {
            Order::Pass if !config.has_max_attempts => EARLY_ATTEMPTS,
            _ => config.retry.max_attempts,
        };
        let retry = Retry {
            max_attempts: policy.max_attempts.unwrap_or(of_relay),
            base,
            cap,
            jitter: config.retry.jitter,
            is_ordered: entry.info.order != Order::None,
        };
        let timeout = policy.timeout.unwrap_or(Some(config.handler_timeout));
        let prefetch = config.prefetch();
        let most = policy.batch.map(|most| most as usize);
        let (mut limiter, batch) = match work {
            Work::Many(Callee::Sink(exit)) => {
                let batch =
                    (exit.batch)(state.of(module), exit.slot).clamp(1, most.unwrap_or(usize::MAX));
                let of_relay = [config.concurrency, prefetch];
                let limiter = Limiter::of_sink(policy.concurrency, policy.rate, of_relay, batch);
                let is_adaptive = config.prefetch.is_none() && !retry.is_ordered;
                (limiter.following_speed(is_adaptive), batch)
            }
            _ => {
                let batch = most.unwrap_or(1);
                // With adaptive prefetch, the relay raises its limit to fit the handler's batches.
                let room = match config.prefetch {
                    None if batch > 1 => usize::MAX,
                    _ => prefetch,
                };
                let limiter = Limiter::new(policy.concurrency, policy.rate, room, batch);
                (limiter, batch)
            }
        };
        let of_enum = Consumer::Handler(entry.first_topic, entry.info.subscriber);
        let consumer = match work {
            Work::Many(Callee::Sink(_)) => Consumer::Sink(sink_of(module, handler)),
            _ => of_enum,
        };
        let next = limits.numbers.len();
        limiter.number = *limits.numbers.entry(consumer).or_insert(next);
        let mut limiter = Arc::new(limiter);
        if policy.concurrency.is_some() || policy.rate.is_some() {
            let of_enum = limits.of_enums.entry(of_enum).or_insert(limiter);
            limiter = if retry.is_ordered {
                // Each variant keeps its own count of claimed rows, or waiting events could keep the relay from claiming an earlier one.
                Arc::new(of_enum.sibling())
            } else {
                Arc::clone(of_enum)
            };
        }
        let availability = Arc::new(Availability::default());
        entry.versions().map(move |number| {
            Ok(Self {
                route: Route::unordered(queue, Variant::new(topic, number)?),
                topic,
                name,
                display_name: name,
                version: number,
                handler,
                crate_name,
                is_typed,
                work,
                module,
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

impl Served {
    /// Whether the handler is a named subscriber.
    pub(in crate::relay) fn has_name(&self) -> bool {
        !self.route.queue.is_published()
    }

    /// The topic and the sink, if this is a forward.
    pub(in crate::relay) fn target(&self) -> Option<Target> {
        let Work::Many(Callee::Sink(_)) = self.work else {
            return None;
        };
        Some(Target {
            topic: self.display_name,
            sink: sink_of(self.module, self.handler),
        })
    }

    /// Returns the route on which this handler receives its copies as the unnamed subscriber of its topic.
    pub(in crate::relay) fn without_name(&self) -> Self {
        let queue = Queue::of_subscriber(self.topic, "");
        Self {
            route: self.route.in_queue(queue),
            name: kept(&queue.to_string()),
            display_name: self.topic,
            limiter: Arc::clone(&self.limiter),
            availability: Arc::clone(&self.availability),
            ..*self
        }
    }

    /// Returns the route of this handler for rows of another variant of its version.
    pub(in crate::relay) fn of_variant(&self, variant: Variant) -> Self {
        Self {
            route: Route {
                variant,
                ..self.route
            },
            limiter: Arc::clone(&self.limiter),
            availability: Arc::clone(&self.availability),
            ..*self
        }
    }

    /// How many rows a claim may take now.
    pub(in crate::relay) fn claim_limit(&self) -> usize {
        match self.availability.trials() {
            None => self.limiter.claim_limit(),
            // Rows that are claimed but have not started will use the trials.
            Some(_) if self.limiter.waiting() > 0 => 0,
            Some(trials) => trials.min(self.limiter.claim_limit().max(1)),
        }
    }

    /// The lower limit on this route's adaptive prefetch.
    pub(in crate::relay) fn least_prefetch(&self, of_relay: usize) -> usize {
        let rows = match (self.work, self.limiter.most_held()) {
            // Enough for all calls that may run at once, doubled to leave half of the room for other topics.
            (Work::Many(Callee::Handler(_)), Some(held)) => 2 * held,
            // Two batches, so that the next call's messages are ready when a call ends.
            _ => 2 * self.batch,
        };
        rows.max(of_relay)
    }

    /// Fails if the handler's `batch` is larger than any batch that the relay could give it.
    pub(in crate::relay) fn check_batch(&self, prefetch: Option<usize>) -> Result<(), Error> {
        let Work::Many(Callee::Handler(_)) = self.work else {
            return Ok(());
        };
        let batch = self.batch;
        let handler = self.handler;
        match prefetch {
            Some(prefetch) if batch > prefetch => Err(Error::config(format!(
                "handler `{handler}` takes batches of {batch} messages, more than the relay's prefetch of {prefetch}; \
                 lower its `batch`, or raise `prefetch`"
            ))),
            _ if batch > CLAIM_BATCH => Err(Error::config(format!(
                "handler `{handler}` takes batches of {batch} messages, but a relay claims at most {CLAIM_BATCH} at a time; \
                 lower its `batch`"
            ))),
            _ => Ok(()),
        }
    }

    /// How long until a claim may take another row. `None` if that depends on another message finishing, rather than on time.
    pub(in crate::relay) fn refilled(&self) -> Option<Duration> {
        self.availability
            .waits()
            .or_else(|| self.limiter.refilled())
    }
}

//! Turns the configuration and the topics to forward into the library's relay builder. A start and a dry run share this code, so that
//! they refuse the same files.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::try_join_all;
use outbox::{
    __private::ReadyMade,
    Relay,
    relay::{HasState, RelayBuilder},
    sink::{Forward, Forwards, Sink as _},
};

use super::{
    config::Config,
    destination::{Destination, PROBE},
    plan::Plan,
};
use crate::{
    database::{Database, Pool},
    failure::Failure,
};

/// The maximum number of versions of a topic that [`Forward::ordered`] accepts.
const MOST_VERSIONS: u32 = 100;

pub(crate) type Builder = RelayBuilder<Forwards<Destination>, HasState<Forwards<Destination>>>;

/// The topics that a relay forwards.
pub(crate) type Topics = BTreeMap<String, Served>;

/// How one topic is forwarded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Served {
    pub(crate) versions: BTreeSet<u32>,
    /// Whether to send one message of a key at a time, because the configuration says so or the messages were published as ordered.
    pub(crate) is_ordered: bool,
    has_tenants: bool,
    /// The subscribers whose messages are left to other services.
    left: BTreeSet<String>,
}

/// Adds the topics and versions of a plan, and removes those that it leaves to other services.
pub(crate) fn extend(topics: &mut Topics, plan: &Plan<'_>) {
    for taken in &plan.taken {
        if !plan.forwards.contains_key(&taken.topic) {
            topics.remove(&taken.topic);
        }
    }
    for (topic, forward) in &plan.forwards {
        if !forward.is_named {
            // A prefix matches many topics, and a missing destination for one of them must not stop the others.
            for output in &forward.line.outputs {
                output.to.trust(topic);
            }
        }
        let served = topics.entry(topic.clone()).or_default();
        served.versions.extend(&forward.versions);
        served.is_ordered |= forward.is_ordered;
        served.has_tenants |= forward.has_tenants;
        served.left = plan
            .left_of(topic)
            .map(|taken| taken.subscriber.clone())
            .collect();
    }
}

/// `is_running` is true if the program has already started, and builds another relay because its topics have changed.
pub(crate) fn builder(
    database: &Database,
    config: &Config,
    topics: &Topics,
    is_running: bool,
) -> Result<Builder, Failure> {
    let mut forwards = Forwards::new();
    for (topic, served) in topics {
        let target = config.patterns.target(topic);
        let outputs = target.iter().flat_map(|target| &target.outputs);
        for output in outputs.filter(|output| !served.left.contains(output.name())) {
            let forward = output.apply(served.forward(topic, output.is_limited()));
            forwards = forwards.forward(forward, output.to.clone())?;
        }
    }
    let ready_made = ReadyMade {
        patterns: config.pattern_entries(),
        has_samples: false,
        is_running,
    };
    let mut builder = ready_made.apply(configured(database, config, forwards));
    for (topic, served) in topics {
        if served.has_tenants {
            builder = builder.tenants(topic);
        }
    }
    Ok(builder)
}

/// A builder for a start without any topic to forward, with a sample topic for each entry. Building it checks the settings and the
/// privileges, and stores the patterns. The relay is not meant to run.
pub(crate) fn without_topics(database: &Database, config: &Config) -> Result<Builder, Failure> {
    let mut forwards = Forwards::new();
    for (number, target) in config.patterns.targets().enumerate() {
        let topic = format!("outbox.sample-{number}");
        let served = Served {
            versions: [1].into(),
            is_ordered: target.is_ordered == Some(true),
            ..Served::default()
        };
        for output in &target.outputs {
            output.to.trust(&topic);
            forwards = forwards.forward(
                output.apply(served.forward(&topic, false)),
                output.to.clone(),
            )?;
        }
    }
    let ready_made = ReadyMade {
        patterns: config.pattern_entries(),
        has_samples: true,
        is_running: false,
    };
    Ok(ready_made.apply(configured(database, config, forwards)))
}

/// Refuses a pattern's broker that would lose messages, or that denies the check for that. The library checks only the topics that are
/// named, and a pattern has none while the table is empty.
pub(crate) async fn check_persistence(config: &Config) -> Result<(), Failure> {
    let patterns = config
        .patterns
        .entries()
        .filter(|(name, _)| name.ends_with('*'));
    let outputs = patterns
        .filter_map(|(_, target)| target)
        .flat_map(|target| &target.outputs);
    let servers = BTreeMap::from_iter(outputs.map(|output| (output.to.name(), &output.to)));
    let checked = servers
        .into_values()
        .filter(|to| ["nats", "redis", "sns"].contains(&to.kind()));
    try_join_all(checked.map(async |to| {
        // An unreachable server is reported by the checks that follow.
        let Ok(Err(error)) = tokio::time::timeout(Duration::from_secs(5), to.probe()).await else {
            return Ok(());
        };
        // A role may be limited to the real topics, so a denial for the invented one proves nothing.
        let text = error.to_string();
        if !error.is_unavailable() && text.contains("`allow_loss`") && !text.contains(PROBE) {
            return Err(Failure::Usage(format!("{to}: {text}")));
        }
        Ok(())
    }))
    .await
    .map(drop)
}

/// Names a setting that the library refuses as the file names it.
pub(crate) fn refusal(error: outbox::Error) -> Failure {
    Failure::from(error).worded(|text| {
        let about = text
            .strip_prefix("the relay's ")
            .and_then(|rest| rest.split_once(" is "));
        match about {
            Some(("handler_timeout", rest)) => format!("`timeout` in [relay] is {rest}"),
            Some((setting, rest)) if !setting.contains(' ') => {
                format!("`{setting}` in [relay] is {rest}")
            }
            _ => text.to_owned(),
        }
    })
}

fn configured(database: &Database, config: &Config, forwards: Forwards<Destination>) -> Builder {
    let builder = Relay::forwarding(&config.service.name, &database.handle, forwards)
        .outbox(&database.outbox)
        .schedule(config.schedules.schedule.clone());
    let shared = config.service.shares_with.iter();
    let builder = shared.fold(builder, |builder, (service, topics)| {
        builder.shares_with(service, topics)
    });
    let builder = config
        .expiries
        .iter()
        .fold(builder, |builder, (topic, expires)| {
            builder.received_expiry(topic, *expires)
        });
    let builder = config.relay.apply(config.sources.add_to(builder));
    match (&config.relay.listener, &database.pool) {
        (Some(url), _) => builder.listener(url.as_str()),
        // A pooler does not pass on notifications.
        _ if database.is_pooled => builder,
        (None, Pool::Postgres(pool)) => builder.listener((*pool.connect_options()).clone()),
        (None, Pool::Replicated(_, url)) => builder.listener(url),
        _ => builder,
    }
}

impl Served {
    fn forward(&self, topic: &str, is_limited: bool) -> Forward {
        let versions = self.versions.iter().copied();
        let oldest = self.versions.first().copied().unwrap_or(1);
        let newest = self.versions.last().copied().unwrap_or(oldest);
        // Plain SQL can insert a version far from the others, and that must not stop the relay.
        let range = oldest..=newest.min(oldest.saturating_add(MOST_VERSIONS - 1));
        if self.is_ordered {
            Forward::ordered(topic, range)
        } else if is_limited {
            // Only consecutive versions share their limits.
            Forward::topic(topic, versions.chain(range))
        } else {
            Forward::topic(topic, versions)
        }
    }
}

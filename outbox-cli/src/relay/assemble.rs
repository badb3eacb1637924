//! Turns the configuration and the topics to forward into the library's relay builder. A start and a dry run share this code, so that
//! they refuse the same files.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use outbox::{
    Relay,
    relay::{HasState, RelayBuilder},
    sink::{Forward, Forwards, Sink as _},
};

use super::{config::Config, destination::Destination, plan::Plan};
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
}

/// Adds the topics and versions of a plan.
pub(crate) fn extend(topics: &mut Topics, plan: &Plan<'_>) {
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
        for output in target.iter().flat_map(|target| &target.outputs) {
            let forward = output.apply(served.forward(topic, output.is_limited()));
            forwards = forwards.forward(forward, output.to.clone())?;
        }
    }
    let mut builder = configured(database, config, forwards, is_running);
    for (topic, served) in topics {
        if served.has_tenants {
            builder = builder.tenants(topic);
        }
        if config.patterns.target(topic).is_some_and(|it| it.is_shared) {
            builder = builder.shared_topic(topic);
        }
    }
    Ok(builder)
}

/// Checks the settings and the privileges while there is no topic to forward. Uses a sample topic for each entry.
pub(crate) async fn check_without_topics(
    database: &Database,
    config: &Config,
) -> Result<(), Failure> {
    let mut forwards = Forwards::new();
    for (number, target) in config.patterns.targets().enumerate() {
        let topic = format!("outbox.sample-{number}");
        let served = Served {
            versions: [1].into(),
            is_ordered: target.is_ordered == Some(true),
            has_tenants: false,
        };
        for output in &target.outputs {
            output.to.trust(&topic);
            forwards = forwards.forward(
                output.apply(served.forward(&topic, false)),
                output.to.clone(),
            )?;
        }
    }
    configured(database, config, forwards, false)
        .check()
        .await
        .map_err(refusal)
}

/// Refuses a Redis that would lose the messages of any topic. The library checks only the topics that are known, and a pattern has none
/// while the table is empty.
pub(crate) async fn check_persistence(config: &Config) -> Result<(), Failure> {
    let outputs = config.patterns.targets().flat_map(|target| &target.outputs);
    let servers = BTreeMap::from_iter(outputs.map(|output| (output.to.name(), &output.to)));
    for to in servers.into_values().filter(|to| to.kind() == "redis") {
        // An unreachable server is reported by the checks that follow.
        if let Ok(Err(error)) = tokio::time::timeout(Duration::from_secs(5), to.probe()).await
            && error.to_string().contains("`allow_loss`")
        {
            return Err(Failure::Usage(format!("{to}: {error}")));
        }
    }
    Ok(())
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

fn configured(
    database: &Database,
    config: &Config,
    forwards: Forwards<Destination>,
    is_running: bool,
) -> Builder {
    let builder = Relay::forwarding(&database.handle, forwards)
        .outbox(&database.outbox)
        .name(config.identity.name())
        .schedule(config.schedules.schedule.clone());
    let builder = config.identity.for_library(is_running).apply(builder);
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

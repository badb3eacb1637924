//! Collects a relay's sources and their topics when it is built, and checks them.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    Error, Outbox,
    expiry::Expires,
    handler::AnyState,
    relay::{RelayBuilder, status::sources::LiveStatus},
    router::{AnyEntry, check::receptions::forwarded_back, forwards::kept},
    row::lane::Order,
    source::{
        Source, Start, UNROUTED,
        convert::{Accepted, Converter},
        entry::{AnyReception, Typed},
        erased::AnySource,
    },
};

/// The sources of a builder.
#[derive(Default)]
pub(in crate::relay) struct Sources {
    pub(in crate::relay) of_router: Vec<AnyReception>,
    untyped: Vec<(Arc<AnySource>, Vec<String>)>,
    /// The expiries of the topics in `untyped`.
    expiries: BTreeMap<String, Expires>,
}

/// One source of a relay.
pub(in crate::relay) struct Plan {
    pub(in crate::relay) name: &'static str,
    pub(in crate::relay) source: Arc<AnySource>,
    pub(in crate::relay) converter: Converter,
    pub(in crate::relay) status: LiveStatus,
}

impl<S: Send + Sync + 'static, G> RelayBuilder<S, G> {
    /// [Receives](crate::docs::receiving) these topics from a source, for a program that knows them only at run time. If you have
    /// message types, write `receives` in the [router](crate::router!) instead, which the compiler checks.
    ///
    /// The records must be JSON, and those of an ordered topic need a key. `build` fails if the relay does not serve one of the topics.
    pub fn receive(
        mut self,
        source: impl Source,
        topics: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let topics: Vec<_> = topics.into_iter().map(Into::into).collect();
        self.sources
            .untyped
            .push((Arc::new(AnySource::of(source)), topics));
        self
    }

    /// Gives a topic of [`receive`](Self::receive) the expiry that its schema declares, for the ready-made relay. Not part of the public API.
    #[doc(hidden)]
    pub fn received_expiry(mut self, topic: &str, expires: Expires) -> Self {
        self.sources.expiries.insert(topic.to_owned(), expires);
        self
    }

    pub(in crate::relay) fn plan_sources(
        &self,
        state: &AnyState,
        outbox: &Outbox,
    ) -> Result<Arc<[Arc<Plan>]>, Error> {
        let mut plans = Vec::<Plan>::new();
        let mut identities = Vec::new();
        for reception in &self.sources.of_router {
            // The compiler does not see a forward in a router that joins the receiving one.
            if let Some(error) = self
                .entries
                .iter()
                .find_map(|entry| forwarded_back(reception, entry))
            {
                return Err(Error::config(error.as_str()));
            }
            let source = (reception.source)(state.of(reception.module));
            // Two modules may each have a source of the same type, and nothing shows whether those read from the same broker.
            let identity = (source.type_id, reception.module);
            let known = identities.iter().position(|known| *known == identity);
            if known.is_none()
                && let Some(plan) = plans.iter().find(|plan| {
                    plan.source.type_id == source.type_id && plan.name == source.options.name
                })
            {
                return Err(plan.error("routers with different states receive from it; move their `receives` to the router that joins them, or give each source a name of its own"));
            }
            if known.is_none() {
                identities.push(identity);
                plans.push(Plan::new(Arc::new(source), outbox)?);
            }
            let at = known.unwrap_or(plans.len() - 1);
            plans[at].accept(reception.topic, reception.message, &self.entries)?;
        }
        for (source, topics) in &self.sources.untyped {
            let mut plan = Plan::new(Arc::clone(source), outbox)?;
            for topic in topics {
                let message = Typed::expiring(self.sources.expiries.get(topic).copied());
                plan.accept(topic, message, &self.entries)?;
            }
            plans.push(plan);
        }
        checked(plans, self.config.outboxes.is_some())
    }
}

fn checked(mut plans: Vec<Plan>, has_many_outboxes: bool) -> Result<Arc<[Arc<Plan>]>, Error> {
    plans.sort_by_key(|plan| plan.name);
    for (at, plan) in plans.iter().enumerate() {
        if has_many_outboxes {
            return Err(plan.error("a relay with `outboxes` can't tell in which outbox to store a record; run one relay for each source"));
        }
        if plans.get(at + 1).is_some_and(|next| next.name == plan.name) {
            return Err(plan.error("another source has the same name; give each a name of its own"));
        }
        if let Some(topic) = plan.converter.options.fixed_topic.as_deref()
            && plan
                .converter
                .topics
                .keys()
                .any(|received| *received != topic)
        {
            return Err(plan.error(&format!(
                "all its records have the fixed topic `{topic}`, so it can receive no other topic"
            )));
        }
        if let Some(warning) = plan
            .source
            .order_warning
            .as_ref()
            .filter(|_| plan.start().is_ordered)
        {
            tracing::warn!(
                source = plan.name,
                "the messages of an ordered topic can arrive out of order: {warning}"
            );
        }
    }
    warn_about_split_orders(&plans);
    Ok(plans.into_iter().map(Arc::new).collect())
}

/// Warns about each ordered topic and order group whose records do not come from one log.
fn warn_about_split_orders(plans: &[Plan]) {
    let mut orders: BTreeMap<_, BTreeMap<usize, Vec<&str>>> = BTreeMap::new();
    for (at, plan) in plans.iter().enumerate() {
        for accepted in plan
            .converter
            .topics
            .values()
            .filter(|accepted| accepted.is_ordered)
        {
            let order = match accepted.group {
                "" => format!("the ordered topic `{}`", accepted.topic),
                group => format!("the order group `{group}`"),
            };
            orders
                .entry(order)
                .or_default()
                .entry(at)
                .or_default()
                .push(accepted.topic);
        }
    }
    for (order, sources) in orders {
        for (&at, topics) in &sources {
            let warning = match (sources.len(), topics.len()) {
                (1, 1) => None,
                (1, _) => (plans[at].source.group_warning)(topics),
                _ => Some(
                    "they come from several sources; send all messages of a key through one"
                        .to_owned(),
                ),
            };
            if let Some(warning) = warning {
                tracing::warn!(
                    source = plans[at].name,
                    "the messages of {order} can arrive out of order: {warning}"
                );
            }
        }
    }
}

impl Plan {
    fn new(source: Arc<AnySource>, outbox: &Outbox) -> Result<Self, Error> {
        let options = source.options.clone();
        options.check()?;
        Ok(Self {
            name: kept(&options.name),
            status: LiveStatus::new(&options.name),
            converter: Converter {
                options,
                topics: BTreeMap::new(),
                outbox: outbox.clone(),
            },
            source,
        })
    }

    fn accept(&mut self, topic: &str, message: Typed, entries: &[AnyEntry]) -> Result<(), Error> {
        let entries: Vec<_> = entries
            .iter()
            .filter(|entry| entry.info.topic == topic)
            .collect();
        let Some(first) = entries.first().filter(|_| topic != UNROUTED) else {
            return Err(self.error(&format!(
                "the relay does not serve the topic {topic:?}; add a handler or a forward for it"
            )));
        };
        if entries.iter().any(|entry| entry.info.lineage.needs_seal)
            && self.converter.outbox.settings().seal.is_none()
        {
            return Err(self.error(&format!(
                "messages of `{topic}` are `sealed`, but would be stored unencrypted; give the relay an outbox with a seal"
            )));
        }
        let versions = entries.iter().map(|entry| entry.versions().into_inner());
        let (oldest, newest) = versions.fold((u32::MAX, 0), |all, own| {
            (all.0.min(own.0), all.1.max(own.1))
        });
        let accepted = Accepted {
            topic: first.info.topic,
            versions: oldest..=newest,
            is_ordered: entries.iter().any(|entry| entry.info.order != Order::None),
            group: entries
                .iter()
                .map(|entry| entry.info.lineage.group)
                .max()
                .unwrap_or_default(),
            has_tenants: entries.iter().any(|entry| entry.info.lineage.has_tenants()),
            message,
        };
        match self.converter.topics.insert(accepted.topic, accepted) {
            None => Ok(()),
            Some(_) => Err(self.error(&format!(
                "the topic `{topic}` is listed twice; remove one entry"
            ))),
        }
    }

    pub(in crate::relay) fn start(&self) -> Start {
        let topics = &self.converter.topics;
        Start {
            topics: topics.keys().copied().collect(),
            is_ordered: topics.values().any(|accepted| accepted.is_ordered),
            max_backlog: Some(self.converter.options.max_backlog),
            ..Start::default()
        }
    }

    fn error(&self, text: &str) -> Error {
        Error::config(format!("source {:?}: {text}", self.name))
    }
}

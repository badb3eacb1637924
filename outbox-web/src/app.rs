//! The state that all requests share.

use std::sync::Arc;

use outbox::{
    Error, Outbox,
    operator::{DeadLetters, Stats},
};

use crate::{
    Operator, builder::Operators, reasons::Reasons, recent::Recent, shown::COUNTED, tables::Tables,
};

/// The shared state of the web page for one outbox.
pub(crate) struct App {
    pub(crate) tables: Box<dyn Tables>,
    pub(crate) outbox: Outbox,
    pub(crate) operators: Option<Operators>,
    stats: Recent<Stats>,
    reasons: Recent<Reasons>,
}

impl App {
    pub(crate) fn new(
        tables: Box<dyn Tables>,
        outbox: Outbox,
        operators: Option<Operators>,
    ) -> Self {
        Self {
            tables,
            outbox,
            operators,
            stats: Recent::default(),
            reasons: Recent::default(),
        }
    }

    pub(crate) async fn stats(&self) -> Result<Arc<Stats>, Error> {
        let ask = async || self.tables.stats(&self.outbox).quick().await;
        self.stats.get(ask).await
    }

    /// Statistics in which this topic is counted up to the usual limit.
    pub(crate) async fn stats_of(&self, topic: &str) -> Result<Arc<Stats>, Error> {
        let all = self.stats().await?;
        match all.limit != Some(COUNTED)
            && all
                .routes
                .iter()
                .any(|route| crate::topics::is_handler_of(topic, &route.topic))
        {
            true => Ok(Arc::new(
                self.tables.stats(&self.outbox).topic(topic).await?,
            )),
            false => Ok(all),
        }
    }

    pub(crate) async fn reasons(&self) -> Result<Arc<Reasons>, Error> {
        let ask = async || Reasons::of(self.dead_letters()).await;
        self.reasons.get(ask).await
    }

    /// The dead-letter reasons of one topic. Filters the cached reasons of all topics, unless their count reached the limit.
    pub(crate) async fn reasons_of(&self, topic: &str) -> Result<Reasons, Error> {
        let all = self.reasons().await?;
        match all.letters < COUNTED {
            true => Ok(all.of_topic(topic)),
            false => Reasons::of(self.dead_letters().topic(topic)).await,
        }
    }

    pub(crate) fn dead_letters(&self) -> DeadLetters {
        self.tables.dead_letters(&self.outbox)
    }

    /// The outbox with this operator's name. A change made through it fails if its journal entry cannot be written.
    pub(crate) fn operated_by(&self, person: &Operator) -> Outbox {
        self.outbox.operated_by(person.name())
    }

    /// Clears the caches, so that the next response shows a change that was just made.
    pub(crate) async fn forget(&self) {
        self.stats.forget().await;
        self.reasons.forget().await;
    }
}

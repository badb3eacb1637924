//! The state that all requests share.

use std::sync::Arc;

use outbox::{
    Error, Outbox,
    operator::{DeadLetters, Stats, StatsQuery},
};

use crate::{
    Operator, builder::Operators, fields::Fields, pages::bulk::Ended, reasons::Reasons,
    recent::Recent, repeated, shown::COUNTED, tables::Tables,
};

/// The shared state of the web page for one outbox.
pub(crate) struct App {
    pub(crate) tables: Box<dyn Tables>,
    pub(crate) outbox: Outbox,
    pub(crate) operators: Operators,
    pub(crate) ended: Ended,
    /// For the operators who may see payloads, and so the details of errors.
    with_details: Caches,
    without_details: Caches,
}

#[derive(Default)]
struct Caches {
    stats: Recent<Stats>,
    reasons: Recent<Reasons>,
}

impl App {
    pub(crate) fn new(tables: Box<dyn Tables>, outbox: Outbox, operators: Operators) -> Self {
        Self {
            tables,
            outbox,
            operators,
            ended: Ended::default(),
            with_details: Caches::default(),
            without_details: Caches::default(),
        }
    }

    pub(crate) async fn stats(&self, reader: &Operator) -> Result<Arc<Stats>, Error> {
        let ask = async || self.stats_query(reader).quick().await;
        self.caches(reader).stats.get(ask).await
    }

    /// Statistics in which this topic is counted up to the usual limit.
    pub(crate) async fn stats_of(
        &self,
        reader: &Operator,
        topic: &str,
    ) -> Result<Arc<Stats>, Error> {
        let all = self.stats(reader).await?;
        if all.limit != Some(COUNTED)
            && all
                .routes
                .iter()
                .any(|route| crate::topics::is_handler_of(topic, &route.topic))
        {
            Ok(Arc::new(self.stats_query(reader).topic(topic).await?))
        } else {
            Ok(all)
        }
    }

    pub(crate) async fn reasons(&self, reader: &Operator) -> Result<Arc<Reasons>, Error> {
        let ask = async || Reasons::of(self.dead_letters(&self.outbox, reader)).await;
        self.caches(reader).reasons.get(ask).await
    }

    /// The dead-letter reasons of one topic. Filters the cached reasons of all topics, unless their count reached the limit.
    pub(crate) async fn reasons_of(
        &self,
        reader: &Operator,
        topic: &str,
    ) -> Result<Reasons, Error> {
        let all = self.reasons(reader).await?;
        if all.letters < COUNTED {
            Ok(all.of_topic(topic))
        } else {
            Reasons::of(self.dead_letters(&self.outbox, reader).topic(topic)).await
        }
    }

    /// Dead letters to filter and to group. A filter that matched hidden details would reveal them, one guess at a time.
    pub(crate) fn dead_letters(&self, outbox: &Outbox, reader: &Operator) -> DeadLetters {
        let letters = self.tables.dead_letters(outbox);
        if reader.rights().see_payloads {
            letters
        } else {
            letters.ignore_details()
        }
    }

    /// The outbox with the operator who has submitted these fields. A change made through it fails if its journal entry cannot be written.
    pub(crate) fn operated_by(&self, person: &Operator, fields: &Fields) -> Outbox {
        let outbox = self.outbox.operated_by(person.name());
        outbox.for_request(repeated::request(fields))
    }

    /// Clears the caches, so that the next response shows a change that was just made.
    pub(crate) async fn forget(&self) {
        for caches in [&self.with_details, &self.without_details] {
            caches.stats.forget().await;
            caches.reasons.forget().await;
        }
    }

    fn stats_query(&self, reader: &Operator) -> StatsQuery {
        let query = self.tables.stats(&self.outbox);
        if reader.rights().see_payloads {
            query
        } else {
            query.ignore_details()
        }
    }

    fn caches(&self, reader: &Operator) -> &Caches {
        if reader.rights().see_payloads {
            &self.with_details
        } else {
            &self.without_details
        }
    }
}

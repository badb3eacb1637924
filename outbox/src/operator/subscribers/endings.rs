//! Ends a subscriber's subscriptions to all topics of a pattern, one after another.

use std::{collections::VecDeque, sync::Arc};

use futures_util::future::BoxFuture;

use super::{
    ending::{Ending, Fate},
    entries::EntryChange,
};
use crate::{
    Error, Outbox,
    operator::{bulk::Work, retention::Step, services::Subscriptions},
    row::route::Queue,
    store::Store,
};

pub(super) struct Endings {
    outbox: Outbox,
    store: Arc<dyn Store>,
    from: Subscriptions,
    to: Option<String>,
    /// `None` until the operation starts.
    left: Option<VecDeque<Ending>>,
}

impl Endings {
    pub(super) fn new(
        outbox: &Outbox,
        store: Arc<dyn Store>,
        from: Subscriptions,
        to: Option<&str>,
    ) -> Self {
        Self {
            outbox: outbox.clone(),
            store,
            from,
            to: to.map(str::to_owned),
            left: None,
        }
    }

    async fn of_topics(&self) -> Result<VecDeque<Ending>, Error> {
        let topics = self.from.topics(self.store.admin()).await?;
        let ending = |topic: &String| {
            let from = Queue::of_subscriber(topic, &self.from.name);
            let fate = Fate::of(from, self.to.as_deref())?;
            Ok(Ending::new(
                &self.outbox,
                Arc::clone(&self.store),
                from,
                fate,
            ))
        };
        topics.iter().map(ending).collect()
    }

    async fn next(&mut self, limit: u64) -> Result<Step, Error> {
        if self.left.is_none() {
            let endings = self.of_topics().await?;
            // If one topic is refused, none changes.
            for ending in &endings {
                ending.check().await?;
            }
            self.left = Some(endings);
        }
        let left = self.left.get_or_insert_default();
        if let Some(ending) = left.front_mut() {
            let step = ending.step(limit).await?;
            if step.over {
                left.pop_front();
            }
            return Ok(Step {
                over: false,
                ..step
            });
        }
        // Only the entries of stored patterns are left.
        let entries = EntryChange {
            topics: self.from.topics.clone(),
            from: Some(self.from.name.clone()),
            to: self.to.clone(),
        };
        entries.apply(self.store.admin()).await?;
        Ok(Step {
            changed: 0,
            over: true,
        })
    }
}

impl Work for Endings {
    #[inline]
    fn count(&mut self, limit: Option<u64>) -> BoxFuture<'_, Result<u64, Error>> {
        Box::pin(async move {
            let mut count = 0;
            for mut ending in self.of_topics().await? {
                count += ending.count(limit).await?;
            }
            Ok(count.min(limit.unwrap_or(u64::MAX)))
        })
    }

    #[inline]
    fn step(&mut self, limit: u64) -> BoxFuture<'_, Result<Step, Error>> {
        Box::pin(self.next(limit))
    }
}

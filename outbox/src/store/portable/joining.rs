//! Adds any number of subscribers, with a fixed number of statements.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

use super::{Executor, settings::UNNAMED_HANDLERS, subscriptions::SQL};
use crate::{row::route::Queue, store::DbTime};

/// A handler's subscription to a topic.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Subscription<'a> {
    pub(crate) topic: &'a str,
    /// Empty for the unnamed handler.
    pub(crate) name: &'a str,
    /// Unless this is true, a topic's first subscriber also adds the unnamed handler, if the topic has had one.
    pub(crate) all_have_names: bool,
}

/// The subscribers of one topic.
#[derive(Default)]
struct Members {
    names: BTreeSet<String>,
    newest: DbTime,
}

impl Members {
    /// If the unnamed handler is the only one, it needs no subscription.
    fn lacks(&self, name: &str) -> bool {
        !(self.names.contains(name) || (name.is_empty() && self.names.is_empty()))
    }
}

impl Executor<'_> {
    /// Adds the missing subscribers, and returns their queues. Named handlers must come first, because an unnamed one joins only a
    /// topic that has subscribers.
    pub(in crate::store) async fn join(
        &mut self,
        wanted: &[Subscription<'_>],
    ) -> Result<Vec<Queue<String>>, sqlx::Error> {
        let mut topics = self.members(wanted).await?;
        let mut changing = BTreeSet::new();
        for &Subscription { topic, name, .. } in wanted {
            if topics.entry(topic.to_owned()).or_default().lacks(name) {
                changing.insert(topic);
            }
        }
        if changing.is_empty() {
            return Ok(Vec::new());
        }
        self.lock_topics(&Vec::from_iter(changing.clone())).await?;
        // The locks are held, so any subscriber that joined or left concurrently has committed and is visible.
        let mut topics = self.members(wanted).await?;
        let recorded = self.part().topics().await?;
        let assumes_unnamed = self.setting(UNNAMED_HANDLERS).await?.is_some();
        // The rows are inserted in the order of their index. On MySQL, a fan-out that waits for one of them would not go back for an
        // earlier one.
        let mut new = BTreeMap::new();
        for &Subscription {
            topic,
            name,
            all_have_names,
        } in wanted
        {
            let members = topics.entry(topic.to_owned()).or_default();
            if !changing.contains(topic) || !members.lacks(name) {
                continue;
            }
            let had_unnamed = assumes_unnamed
                || recorded
                    .get(topic)
                    .is_some_and(|row| row.has_unnamed_handler);
            let mut names = vec![name];
            if members.names.is_empty() && !all_have_names && had_unnamed {
                names.push("");
            }
            for name in names {
                members.names.insert(name.to_owned());
                new.insert(Queue::of_subscriber(topic, name).owned(), members.newest);
            }
        }
        let rows = new
            .iter()
            .map(|(queue, newest)| json!([queue.topic, queue.subscriber, newest.micros()]));
        let rows = Json::from_iter(rows).to_string();
        self.change(SQL.statement("subscribe").bind(&*rows)).await?;
        Ok(new.into_keys().collect())
    }

    /// Reads the subscribers of at least these topics.
    async fn members(
        &mut self,
        wanted: &[Subscription<'_>],
    ) -> Result<BTreeMap<String, Members>, sqlx::Error> {
        let listed = match wanted {
            [only] => self.subscribers_of(only.topic).await?,
            _ => self.all_subscribers().await?,
        };
        let mut topics = BTreeMap::<_, Members>::new();
        for subscriber in listed {
            let members = topics.entry(subscriber.topic).or_default();
            members.names.insert(subscriber.name);
            members.newest = members.newest.max(subscriber.since);
        }
        Ok(topics)
    }
}

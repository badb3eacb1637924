//! The column `outbox_topics.services`: which services deliver or receive each topic.
//!
//! A change reads the entries and writes them back, so every writer first locks the row `*`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{
    Access, Admin, Executor,
    joining::Subscription,
    topics::{Recorded, SQL, ServedTopic},
};
use crate::{
    Error,
    row::{pattern, route::Queue},
    store::Entry,
};

const LOCK: &str = "*";

/// A topic that a service delivers or receives. See [`Outbox::services`](crate::Outbox::services).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ServiceEntry {
    /// The service's name.
    pub service: String,
    /// The topic, or a pattern of `outbox relay`, such as `orders.*`.
    #[serde(skip)]
    pub topic: String,
    /// What the service does with the topic.
    pub role: ServiceRole,
    /// The subscriber's name. It is empty for the unnamed handler, and for a source.
    pub subscriber: String,
    /// The path of the handler, the type of the sink, the kind of the destination, or the name of the source.
    pub code: String,
    /// The services that [may take a part](crate::relay::RelayBuilder::shares_with) of the messages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub shares_with: Vec<String>,
    /// The topics and narrower patterns to which a pattern does not apply.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub except: Vec<String>,
    /// Whether the handler or forward takes the topic's whole enum.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) whole_enum: bool,
    /// The name of that enum, if it has `derive(Event)`. Several such enums can have a message in common.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) enum_name: Option<String>,
}

/// What a service does with a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ServiceRole {
    /// Handles or forwards its messages.
    #[default]
    Deliver,
    /// Stores its messages from a source.
    Receive,
}

impl ServiceEntry {
    /// The name under which commands know the entry's messages, such as `orders.placed@mailer`, or `orders.placed@` for the unnamed
    /// handler.
    #[must_use]
    pub fn queue(&self) -> String {
        format!("{}@{}", self.topic, self.subscriber)
    }

    pub(crate) fn delivers(&self) -> bool {
        self.role == ServiceRole::Deliver
    }

    pub(crate) fn is_pattern(&self) -> bool {
        pattern::is_prefix(&self.topic)
    }

    /// Whether two entries of one topic concern the same messages.
    pub(crate) fn has_job_of(&self, other: &Self) -> bool {
        (self.role, &self.subscriber) == (other.role, &other.subscriber)
    }

    /// Whether this entry takes the place of another one of its topic.
    pub(crate) fn replaces(&self, other: &Self) -> bool {
        self.service == other.service && self.has_job_of(other)
    }

    /// An entry in any other format was written by another program, and is ignored.
    pub(super) fn read_all(topic: &str, json: &str) -> Vec<Self> {
        let listed: Vec<Json> = serde_json::from_str(json).unwrap_or_default();
        let entries = listed.into_iter().flat_map(serde_json::from_value::<Self>);
        entries
            .map(|entry| Self {
                topic: topic.to_owned(),
                ..entry
            })
            .collect()
    }
}

/// The rows of all topics and patterns.
pub(crate) type Topics = BTreeMap<String, Recorded>;

/// What a starting relay has to write.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// The rows that change, with all of their entries.
    pub(crate) rows: Topics,
    /// The subscribers that must join together with those entries, and whether all handlers of their topics have names.
    pub(crate) subscribers: BTreeMap<Queue<String>, bool>,
    /// The lines to log once the changes are committed.
    pub(crate) warnings: Vec<String>,
}

/// Computes the changes from the current rows, or refuses the start.
pub(crate) type Decide<'a> = dyn Fn(&Topics) -> Result<Changes, Error> + Sync + 'a;

/// The changes that were written and the subscribers that have joined, or the refusal.
pub(crate) type Started = Result<(Changes, Vec<Queue<String>>), Error>;

impl Admin {
    /// Lets `edit` change the entries of each row, and returns the entries that are gone. If the operator has ended the subscription of an
    /// unnamed handler, pass its topic as `without_unnamed`, so that the topic's next subscriber does not bring that handler back.
    pub(crate) async fn edit_services(
        &self,
        edit: &(dyn Fn(&mut Vec<ServiceEntry>) + Sync),
        without_unnamed: Option<&str>,
        entry: Option<&Entry>,
    ) -> Result<Vec<ServiceEntry>, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let edited = Box::pin(async {
            let mut rows = tx.locked_services().await?;
            let mut gone = Vec::new();
            rows.retain(|_, row| {
                let before = row.services.clone();
                edit(&mut row.services);
                let has_changed = before != row.services;
                gone.extend(before.into_iter().filter(|old| !row.services.contains(old)));
                has_changed
            });
            tx.set_services(&rows).await?;
            if let Some(topic) = without_unnamed {
                tx.change(SQL.statement("forget_unnamed_handler").bind(topic))
                    .await?;
            }
            tx.note_change(entry, gone.len() as u64).await?;
            Ok(gone)
        })
        .await;
        tx.end(edited).await
    }
}

impl Executor<'_> {
    /// Decides and writes what the start of a relay changes. Needs a transaction.
    pub(in crate::store) async fn start(
        &mut self,
        decide: &Decide<'_>,
    ) -> Result<Started, sqlx::Error> {
        let changes = match decide(&self.locked_services().await?) {
            Ok(changes) => changes,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let flags = changes.rows.iter().map(|(topic, row)| ServedTopic {
            topic,
            is_ordered: row.is_ordered,
            has_unnamed_handler: row.has_unnamed_handler,
            group: row.group.as_deref(),
        });
        self.part().record_topics(&Vec::from_iter(flags)).await?;
        self.set_services(&changes.rows).await?;
        let wanted = changes.subscribers.iter();
        let mut wanted = Vec::from_iter(wanted.map(|(queue, &all_have_names)| Subscription {
            topic: &queue.topic,
            name: queue.name().unwrap_or_default(),
            all_have_names,
        }));
        wanted.sort_by_key(|subscription| subscription.name.is_empty());
        let mut joined = Vec::new();
        if !wanted.is_empty() {
            joined = self.join(&wanted).await?;
        }
        Ok(Ok((changes, joined)))
    }

    async fn locked_services(&mut self) -> Result<Topics, sqlx::Error> {
        self.lock_topics(&[LOCK]).await?;
        self.part().topics().await
    }

    async fn set_services(&mut self, rows: &Topics) -> Result<(), sqlx::Error> {
        let rows = rows
            .iter()
            .map(|(topic, row)| json!([topic, json!(row.services).to_string()]));
        let rows = Json::from_iter(rows).to_string();
        self.change(SQL.statement("set_services").bind(&*rows))
            .await
            .map(drop)
    }
}

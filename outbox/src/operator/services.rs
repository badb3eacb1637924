//! Listing and forgetting services, and finding the subscribers that a pattern matches.

use std::collections::BTreeSet;

use crate::{
    Error, Outbox,
    error::Context as _,
    row::{pattern, route::Queue},
    store::{self, Admin, DatabasePool, Entry, ServiceEntry},
};

const LISTING: &str = "listing services";

impl Outbox {
    /// Lists what each [service](crate::docs::services) delivers and receives, whether or not it is running. The entries are sorted by
    /// service, topic and subscriber.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// for entry in outbox::Outbox::default().services(pool).await? {
    ///     println!("{} reads {}", entry.service, entry.topic);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable, and [`Error::is_schema_mismatch`] if the tables are missing.
    pub async fn services(&self, pool: &impl DatabasePool) -> Result<Vec<ServiceEntry>, Error> {
        let store = store::reach(self.prepared(), pool)?;
        let mut entries = entries(store.admin()).await?;
        entries.sort_by_cached_key(|entry| {
            (
                entry.service.clone(),
                entry.topic.clone(),
                entry.subscriber.clone(),
            )
        });
        Ok(entries)
    }

    /// Removes the entries of a service that is retired, or that has handed topics over, so that other services can take them. `topics` is a
    /// topic, or a pattern such as `orders.*` or `*`. Returns the removed entries.
    ///
    /// This changes no message and ends no [subscription](Self::unsubscribe). If the service starts again with these topics, it counts as new.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// outbox::Outbox::default().forget_service(pool, "shop", "orders.*").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`services`](Self::services), and [`Error::is_config`] if `topics` is invalid.
    pub async fn forget_service(
        &self,
        pool: &impl DatabasePool,
        service: &str,
        topics: &str,
    ) -> Result<Vec<ServiceEntry>, Error> {
        pattern::check(topics)?;
        let store = store::reach(self.prepared(), pool)?;
        let journaled = Entry {
            filter: Some(serde_json::json!({ "service": service, "topics": topics }).to_string()),
            ..self.entry("forget service")
        };
        let forget = |entries: &mut Vec<ServiceEntry>| {
            entries.retain(|entry| {
                entry.service != service || !pattern::matches(topics, &entry.topic)
            });
        };
        let gone = store
            .admin()
            .edit_services(&forget, None, Some(&journaled))
            .await;
        gone.context("forgetting a service")
    }
}

pub(super) async fn entries(admin: &Admin) -> Result<Vec<ServiceEntry>, Error> {
    let topics = admin.topics().await.context(LISTING)?;
    Ok(topics.into_values().flat_map(|row| row.services).collect())
}

/// A subscriber's name on all topics of a pattern, such as `orders.*@mailer`.
#[derive(Debug, Clone)]
pub(super) struct Subscriptions {
    pub(super) topics: String,
    pub(super) name: String,
}

impl Subscriptions {
    /// Returns `None` if the text has no pattern, and so names at most one queue.
    pub(super) fn parse(text: &str) -> Result<Option<Self>, Error> {
        let Some((topics, name)) = text
            .split_once('@')
            .filter(|(topics, _)| pattern::is_prefix(topics))
        else {
            return Ok(None);
        };
        pattern::check(topics)?;
        if !Queue::of_subscriber("t", name).is_valid() {
            Error::check_subscriber(text)?;
        }
        Ok(Some(Self {
            topics: topics.to_owned(),
            name: name.to_owned(),
        }))
    }

    pub(super) fn includes(&self, topic: &str, name: &str) -> bool {
        name == self.name && pattern::matches(&self.topics, topic)
    }

    /// The topics on which the subscriber is listed or has a service's entry. Fails if there are neither such topics nor stored patterns.
    pub(super) async fn topics(&self, admin: &Admin) -> Result<BTreeSet<String>, Error> {
        let listed = admin.subscribers().await.context(LISTING)?.into_iter();
        let recorded = entries(admin)
            .await?
            .into_iter()
            .filter(ServiceEntry::delivers);
        let mut topics: BTreeSet<_> = listed
            .map(|listed| (listed.topic, listed.name))
            .chain(recorded.map(|entry| (entry.topic, entry.subscriber)))
            .filter_map(|(topic, name)| self.includes(&topic, &name).then_some(topic))
            .collect();
        if topics.is_empty() {
            return Err(Error::config(format!(
                "no subscriber matches `{}@{}`; `outbox services` lists the topics and their subscribers",
                self.topics, self.name
            )));
        }
        topics.retain(|topic| !pattern::is_prefix(topic));
        Ok(topics)
    }
}

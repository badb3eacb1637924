//! Removes or renames the services' entries for a subscription that has ended.

use crate::{
    Error,
    error::Context as _,
    row::pattern,
    store::{Admin, ServiceEntry},
};

pub(super) struct EntryChange {
    /// A topic or a pattern.
    pub(super) topics: String,
    /// The subscriber, or `None` for all named ones.
    pub(super) from: Option<String>,
    /// The subscriber's new name. Without one, the entries are removed.
    pub(super) to: Option<String>,
}

impl EntryChange {
    pub(super) fn concerns(&self, entry: &ServiceEntry) -> bool {
        let has_name = self
            .from
            .as_ref()
            .map_or(!entry.subscriber.is_empty(), |name| {
                entry.subscriber == *name
            });
        entry.delivers() && has_name && pattern::matches(&self.topics, &entry.topic)
    }

    pub(super) async fn apply(&self, admin: &Admin) -> Result<(), Error> {
        let edit = |entries: &mut Vec<ServiceEntry>| {
            let ended = Vec::from_iter(entries.extract_if(.., |entry| self.concerns(entry)));
            let Some(name) = &self.to else {
                return;
            };
            for mut entry in ended {
                entry.subscriber.clone_from(name);
                if !entries.iter().any(|other| other.replaces(&entry)) {
                    entries.push(entry);
                }
            }
        };
        let without_unnamed = (self.from.as_deref() == Some("")).then_some(&*self.topics);
        let edited = admin.edit_services(&edit, without_unnamed, None).await;
        edited
            .context("changing the services of a subscriber")
            .map(drop)
    }
}

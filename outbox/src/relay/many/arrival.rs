//! Prepares an outbox that is new, so that its first messages reach the subscribers of other services too. Each service finds the
//! outbox at another time, and a fan-out makes copies only for the subscribers that have registered by then.

use std::collections::BTreeSet;

use crate::{
    DatabasePool, Error,
    error::Context as _,
    relay::{connection::with_session, setup::Setup},
    store::{self, Subscription, Table},
};

/// How many poll intervals a subscriber waits before it fans out in an outbox that appeared while it was running. Other relays list
/// their outboxes every ten poll intervals, and retry one whose tables were not ready after at most five.
pub(super) const POLLS_FOR_OTHERS: u32 = 16;

/// What the relay knows about an outbox that it has not served yet.
#[derive(Debug, Default)]
pub(super) struct Arrival {
    /// The outbox appeared while the relay was running.
    pub(super) is_late: bool,
    /// The outbox had no subscribers before this relay registered its own.
    pub(super) was_empty: bool,
    /// A few of the other outboxes that the same schema prefix selects.
    pub(super) siblings: Vec<Table>,
}

impl Arrival {
    /// Registers the subscribers that all siblings have, for the relay's own topics. Their services may not be running right now.
    pub(super) async fn inherit(
        &self,
        setup: &Setup,
        pool: &dyn DatabasePool,
    ) -> Result<(), Error> {
        if !self.is_late && !self.was_empty {
            return Ok(());
        }
        let mut common: Option<BTreeSet<(String, String)>> = None;
        for table in &self.siblings {
            let sibling = store::reach(setup.outbox.in_table(table.clone()).prepared(), pool)?;
            let listed = sibling.admin().subscribers().await;
            let listed = match listed.context("listing the subscribers of another outbox") {
                Ok(listed) if !listed.is_empty() => listed,
                Err(error) if error.is_connection() => return Err(error),
                // The sibling is new too, or is being created or dropped.
                _ => continue,
            };
            let listed = listed.into_iter().map(|it| (it.topic, it.name));
            let is_common =
                |it: &(String, String)| common.as_ref().is_none_or(|all| all.contains(it));
            common = Some(listed.filter(is_common).collect());
        }
        let mut wanted = Vec::new();
        // The unnamed handler sorts first, but can only join a topic that has named subscribers.
        for (topic, name) in common.iter().flatten().rev() {
            if setup.served.iter().any(|served| served.topic == topic) {
                wanted.push(Subscription {
                    topic,
                    name,
                    all_have_names: true,
                });
            }
        }
        if wanted.is_empty() {
            return Ok(());
        }
        let mut connection = setup.connection(setup.config.store_timeout);
        with_session!(
            connection,
            "registering the subscribers of the other outboxes",
            |session| session.subscribe(&wanted)
        )?;
        connection.close().await;
        Ok(())
    }
}

/// Picks the first, the middle and the last of the outboxes other than `own`.
pub(super) fn siblings(all: &[&Table], own: &Table) -> Vec<Table> {
    let others: Vec<_> = all.iter().filter(|table| **table != own).collect();
    let picked = BTreeSet::from_iter([0, others.len() / 2, others.len().saturating_sub(1)]);
    let picked = picked.into_iter().filter_map(|n| others.get(n));
    picked.map(|table| Table::clone(table)).collect()
}

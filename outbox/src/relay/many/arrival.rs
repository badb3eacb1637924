//! Prepares an outbox that is new, so that its first messages reach the subscribers of other services too. Each service finds the
//! outbox at another time, and a fan-out makes copies only for the subscribers that have registered by then.
//!
//! The first relay that serves a topic in an outbox therefore copies the topic's subscribers from a few of its other outboxes, the
//! *siblings*. It records the topic only afterwards, so that happens once, and an operator's later `unsubscribe` holds.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::join_all;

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
    /// The siblings in the same database.
    pub(super) siblings: Vec<Table>,
}

pub(super) struct Sibling {
    pub(super) pool: Arc<dyn DatabasePool>,
    pub(super) table: Table,
    /// Set if the sibling is in another database, whose outage must not stop this outbox.
    pub(super) patience: Option<Duration>,
}

impl Sibling {
    /// Lists the subscribers as topic and name. A sibling that is being created or dropped has none.
    async fn subscribers(&self, setup: &Setup) -> Result<BTreeSet<(String, String)>, Error> {
        let outbox = setup.outbox.in_table(self.table.clone());
        let store = store::reach(outbox.prepared(), &*self.pool)?;
        let admin = store.admin();
        let listed = async {
            admin
                .subscribers()
                .await
                .context("listing the subscribers of another outbox")
        };
        let listed = match self.patience {
            Some(patience) => tokio::time::timeout(patience, listed)
                .await
                .ok()
                .and_then(Result::ok),
            None => match listed.await {
                Err(error) if error.is_connection() => return Err(error),
                listed => listed.ok(),
            },
        };
        Ok(listed
            .into_iter()
            .flatten()
            .map(|subscriber| (subscriber.topic, subscriber.name))
            .collect())
    }
}

/// Registers the subscribers of these topics that all siblings have. Their services may not be running right now.
pub(super) async fn inherit(
    setup: &Setup,
    topics: &[&str],
    siblings: &[Sibling],
) -> Result<(), Error> {
    let listed = join_all(siblings.iter().map(|sibling| sibling.subscribers(setup))).await;
    let listed = listed.into_iter().collect::<Result<Vec<_>, _>>()?;
    // A sibling without any subscriber may be new too.
    let known = listed.into_iter().filter(|listed| !listed.is_empty());
    let common = known.reduce(|all, next| &all & &next).unwrap_or_default();
    // The unnamed handler sorts first, but can only join a topic that has named subscribers.
    let wanted = common
        .iter()
        .rev()
        .filter(|(topic, _)| topics.contains(&&**topic));
    let wanted = Vec::from_iter(wanted.map(|(topic, name)| Subscription {
        topic,
        name,
        all_have_names: true,
    }));
    if wanted.is_empty() {
        return Ok(());
    }
    setup.check_database().await?;
    let mut connection = setup.connection(setup.config.store_timeout);
    with_session!(
        connection,
        "registering the subscribers of the other outboxes",
        |session| session.subscribe(&wanted)
    )?;
    connection.close().await;
    Ok(())
}

/// Picks the first, the middle and the last of the candidates.
pub(super) fn sample<T>(candidates: impl Iterator<Item = T>) -> Vec<T> {
    let all = Vec::from_iter(candidates);
    let picked = [0, all.len() / 2, all.len().saturating_sub(1)];
    let all = all.into_iter().enumerate();
    all.filter_map(|(n, item)| picked.contains(&n).then_some(item))
        .collect()
}

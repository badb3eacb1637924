//! Reads the blocked keys from the table.

use std::collections::HashMap;

use tokio::time::Instant;

use super::{LaneHolder, keys::Blocked};
use crate::{
    Error,
    relay::{connection::with_session, status::health::Operation},
};

/// Limits the listing of blocked keys to about one tenth of the relay's time.
pub(super) const LISTING_TIME_SHARE: u32 = 10;

impl LaneHolder<'_> {
    /// Refreshes the blocked keys of these topics.
    pub(super) async fn list_blocked_keys(&mut self, topics: &[usize]) -> Result<(), Error> {
        if topics.is_empty() {
            return Ok(());
        }
        let (run, began) = (self.run, Instant::now());
        // The result is authoritative only for keys that had no rows in flight before the query.
        let busy: Vec<_> = topics
            .iter()
            .map(|it| self.ordered.topics[*it].busy(&self.admission.in_flight))
            .collect();
        let queues: Vec<_> = topics
            .iter()
            .map(|it| run.setup.ordered[*it].queue)
            .collect();
        let listed = with_session!(self.connection, "listing blocked keys", |session| session
            .blocked_keys(&queues))?;
        let mut found = vec![HashMap::new(); topics.len()];
        for it in listed {
            if self.topics[topics[it.queue]].lanes[it.key.lane()].is_ours() {
                let until = began.checked_add(it.wait).filter(|_| !it.is_dead);
                found[it.queue].insert(it.key, until.map_or(Blocked::ByDeadLetter, Blocked::Until));
            }
        }
        let next_at = Instant::now() + LISTING_TIME_SHARE * began.elapsed();
        for (n, &topic) in topics.iter().enumerate() {
            self.ordered.topics[topic].found(&found[n], |key| !busy[n].contains(key));
            let (holding, name) = (&mut self.topics[topic], run.setup.ordered[topic].name);
            (holding.needs_listing, holding.next_listing_at) = (false, next_at);
            let dead = found[n]
                .values()
                .filter(|blocked| **blocked == Blocked::ByDeadLetter);
            let blocked = match dead.count() {
                0 => Ok(()),
                keys => Err(format!(
                    "dead letters block {keys} of its keys; `{} keys {name}` lists them",
                    self.run.setup.command()
                )),
            };
            run.setup
                .health_state
                .note(Operation::DeliveringAllKeys(name), blocked);
        }
        Ok(())
    }
}

//! Finds the blocked keys that wait for a dead letter in another topic. They can wait for days, and each claim would rewrite their rows.

use std::collections::{HashMap, HashSet};

use tokio::time::Instant;

use crate::{
    Error,
    collect::CollectVec as _,
    relay::{
        connection::with_session,
        ordered::{LaneHolder, listing::LISTING_TIME_SHARE},
    },
    row::{lane::LaneKey, route::Queue},
    store::Session,
};

impl LaneHolder<'_> {
    /// Updates which keys of each group are not claimed. It sends no statement for a group without blocked keys.
    pub(in crate::relay::ordered) async fn find_dead_predecessors(&mut self) -> Result<(), Error> {
        let run = self.run;
        for group in 0..self.groups.len() {
            let (members, began) = (&self.groups[group].members, Instant::now());
            if self.groups[group].name.is_none() || began < self.groups[group].next_search_at {
                continue;
            }
            let pending = members
                .iter()
                .map(|it| {
                    (
                        run.setup.ordered[*it].queue,
                        run.ordered_topics[*it].pending_keys(),
                    )
                })
                .collect_vec();
            let (mut found, mut failure) = (Vec::new().into_iter(), None);
            if pending.iter().any(|(_, keys)| !keys.is_empty()) {
                match with_session!(
                    self.connection,
                    "looking for a group's dead letters",
                    |session| search(&mut *session, &pending)
                ) {
                    Ok(keys) => found = keys.into_iter(),
                    Err(error) => failure = Some(error),
                }
            }
            for topic in members {
                run.ordered_topics[*topic]
                    .set_behind_dead_letters(found.next().unwrap_or_default());
            }
            self.groups[group].next_search_at =
                Instant::now() + LISTING_TIME_SHARE * began.elapsed();
            match failure {
                Some(error) if self.affects_all(&error) => return Err(error),
                // The keys are claimed instead, and their checks report a lasting failure.
                Some(error) => tracing::debug!("{error}"),
                None => {}
            }
        }
        Ok(())
    }
}

/// For each queue of one group, selects the keys whose first message comes after a dead letter that blocks the key.
async fn search(
    session: &mut dyn Session,
    pending: &[(Queue, Vec<LaneKey>)],
) -> Result<Vec<HashSet<LaneKey>>, sqlx::Error> {
    let others = session.group_queues(pending[0].0).await?;
    let mut queues = others.iter().map(Queue::borrowed).collect_vec();
    queues.push(pending[0].0);
    let mut dead = session.blocked_keys(&queues).await?;
    dead.retain(|it| it.is_dead);
    if dead.is_empty() {
        return Ok(Vec::new());
    }
    let dead_keys = HashSet::<LaneKey>::from_iter(dead.iter().map(|it| it.key));
    let mut places = dead
        .iter()
        .map(|it| (queues[it.queue].owned(), it.key))
        .collect_vec();
    // An operator may have taken a topic out of the group.
    for (queue, keys) in pending.iter().filter(|it| queues.contains(&it.0)) {
        places.extend(
            keys.iter()
                .filter(|key| dead_keys.contains(key))
                .map(|key| (queue.owned(), *key)),
        );
    }
    let (first, mut earliest) = (session.first_in_queues(&places).await?, HashMap::new());
    for ((_, key), letter) in first.iter().filter(|it| it.1.is_dead) {
        let position = earliest.entry(*key).or_insert(letter.position);
        *position = letter.position.min(*position);
    }
    let waiting = pending.iter().map(|(queue, keys)| {
        let waits = |key: &LaneKey| {
            let both = earliest.get(key).zip(first.get(&(queue.owned(), *key)));
            both.is_some_and(|(letter, own)| *letter < own.position)
        };
        keys.iter().copied().filter(waits).collect()
    });
    Ok(waiting.collect_vec())
}

//! Finds the blocked keys whose predecessor in another topic is a dead letter, has a distant retry, is postponed or is paused. They can
//! wait for days, and each claim would rewrite their rows.

use std::collections::{BTreeSet, HashMap, HashSet};

use tokio::time::Instant;

use super::{BlockedKeys, REST};
use crate::{
    Error,
    relay::{
        connection::{Connection, with_session},
        ordered::deliver::gate::{KEYS, LONGEST_BLOCK},
    },
    row::{lane::LaneKey, route::Queue},
    store::{DbTime, Session},
};

/// The blocked keys of one queue whose first message is no dead letter.
struct Pending {
    queue: Queue,
    keys: Vec<LaneKey>,
    /// The keys that the gate has found behind a paused topic, each with the due time of its first message.
    behind_pauses: Vec<(String, DbTime)>,
}

impl BlockedKeys<'_> {
    /// Updates which keys of an order group are not claimed. It sends no statement for a group without blocked keys.
    pub(in crate::relay::ordered) async fn find_waiting_predecessors(
        &mut self,
        connection: &mut Connection,
        members: &[usize],
    ) -> Result<(), Error> {
        let Some(&first) = members.first() else {
            return Ok(());
        };
        let began = Instant::now();
        if self
            .next_search_at
            .get(&first)
            .is_some_and(|at| began < *at)
        {
            return Ok(());
        }
        let pending = members.iter().map(|member| Pending {
            queue: self.setup.ordered[*member].queue,
            keys: self.states[*member].pending_keys(),
            behind_pauses: self.states[*member].behind_pauses(),
        });
        let pending: Vec<_> = pending.collect();
        let mut found = Vec::new().into_iter();
        let mut failure = None;
        if pending.iter().any(|member| !member.keys.is_empty()) {
            match with_session!(
                connection,
                "looking for a group's waiting keys",
                |session| search(&mut *session, &pending)
            ) {
                Ok(keys) => found = keys.into_iter(),
                Err(error) => failure = Some(error),
            }
        }
        for topic in members {
            self.states[*topic].set_behind_predecessors(found.next().unwrap_or_default());
        }
        self.next_search_at
            .insert(first, Instant::now() + REST * began.elapsed());
        match failure {
            Some(error) if connection.affects_all(&error) => return Err(error),
            // The keys are claimed instead, and their checks report a lasting failure.
            Some(error) => tracing::debug!("{error}"),
            None => {}
        }
        Ok(())
    }
}

/// For each queue of one group, selects the keys that have to wait longer than the gate would block them.
async fn search(
    session: &mut dyn Session,
    pending: &[Pending],
) -> Result<Vec<HashSet<LaneKey>>, sqlx::Error> {
    let mut queues = session.group_queues(pending[0].queue).await?;
    queues.push(pending[0].queue.owned());
    let mut waiting = behind_blocked_keys(session, &queues, pending).await?;
    let paused = first_is_paused(session, &queues, pending).await?;
    for (waiting, pending) in waiting.iter_mut().zip(pending) {
        // An operator may have taken a topic out of the group.
        if queues.contains(&pending.queue.owned()) {
            let keys = pending
                .behind_pauses
                .iter()
                .filter(|(key, _)| paused.contains(key));
            waiting.extend(keys.map(|(key, _)| LaneKey::of(Some(key))));
        }
    }
    Ok(waiting)
}

/// For each queue, selects the keys whose first message comes after one that blocks the key for long in another queue.
async fn behind_blocked_keys(
    session: &mut dyn Session,
    queues: &[Queue<String>],
    pending: &[Pending],
) -> Result<Vec<HashSet<LaneKey>>, sqlx::Error> {
    let borrowed: Vec<_> = queues.iter().map(Queue::borrowed).collect();
    let mut blocked = session.blocked_keys(&borrowed).await?;
    blocked.retain(|blocked| blocked.is_dead || blocked.wait > LONGEST_BLOCK);
    if blocked.is_empty() {
        return Ok(vec![HashSet::new(); pending.len()]);
    }
    let blocked_keys = HashSet::<LaneKey>::from_iter(blocked.iter().map(|blocked| blocked.key));
    let mut places: Vec<_> = blocked
        .iter()
        .map(|blocked| (queues[blocked.queue].clone(), blocked.key))
        .collect();
    for Pending { queue, keys, .. } in pending
        .iter()
        .filter(|member| borrowed.contains(&member.queue))
    {
        let keys = keys.iter().filter(|key| blocked_keys.contains(key));
        places.extend(keys.map(|key| (queue.owned(), *key)));
    }
    let first = session.first_in_queues(&places).await?;
    let mut earliest = HashMap::new();
    for (place, listed) in places.iter().zip(&blocked) {
        // A dead letter may have been redriven since the listing.
        if let Some(predecessor) = first
            .get(place)
            .filter(|first| first.is_dead == listed.is_dead)
        {
            let position = earliest.entry(listed.key).or_insert(predecessor.position);
            *position = predecessor.position.min(*position);
        }
    }
    let waiting = pending.iter().map(|Pending { queue, keys, .. }| {
        let waits = |key: &LaneKey| {
            let both = earliest.get(key).zip(first.get(&(queue.owned(), *key)));
            both.is_some_and(|(predecessor, own)| *predecessor < own.position)
        };
        keys.iter().copied().filter(waits).collect()
    });
    Ok(waiting.collect())
}

/// Of the keys that were found behind a pause, selects those whose first message in the group is still in a paused topic. That message
/// is usually in a lane, where only the key's text finds it.
async fn first_is_paused(
    session: &mut dyn Session,
    queues: &[Queue<String>],
    pending: &[Pending],
) -> Result<HashSet<String>, sqlx::Error> {
    let found = pending.iter().flat_map(|member| &member.behind_pauses);
    let until = found
        .clone()
        .map(|(_, due_at)| *due_at)
        .max()
        .unwrap_or_default();
    let keys = BTreeSet::from_iter(found.map(|(key, _)| key.as_str()));
    let mut paused = HashSet::new();
    for keys in Vec::from_iter(keys).chunks(KEYS) {
        let first = session.earlier(queues, keys, until).await?;
        paused.extend(
            first
                .into_iter()
                .filter(|earlier| earlier.is_paused)
                .map(|earlier| earlier.key),
        );
    }
    Ok(paused)
}

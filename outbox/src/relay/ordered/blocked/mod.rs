//! Knows which keys are blocked, and which of them to claim from next.
//!
//! The deliveries block keys as their messages fail. Other relays and operators change them too, so they are also listed from the table.
//!
//! A blocked key's rows move out of the lane into a queue of their own, which costs further writes for each. If they stayed, every claim
//! would have to scan past them, and one key with a dead letter and a million messages would slow all others in its lane. If they waited in
//! memory, they would fill the relay, and keep the lane from moving.
//!
//! The listing runs beside the deliveries, so it can be older than a failure whose outcome is not yet recorded. It therefore never unblocks
//! a key that had rows in flight when it began. Such a key's next message could otherwise overtake the one that has just failed.

mod predecessors;

use std::{
    collections::{HashMap, hash_map::Entry},
    time::Duration,
};

use tokio::time::Instant;

use super::deliver::keys::{Blocked, TopicState};
use crate::{
    Error,
    relay::{
        connection::{Connection, with_session},
        setup::Setup,
        state::in_flight::InFlight,
        status::health::Operation,
    },
    row::lane::LaneKey,
};

/// After a search of the table, the next routine one waits this many times as long as it took.
const REST: u32 = 10;

pub(super) struct BlockedKeys<'r> {
    setup: &'r Setup,
    in_flight: &'r InFlight,
    /// The blocked keys themselves, which the deliveries share.
    states: &'r [TopicState],
    pub(super) topics: Vec<TopicKeys>,
    /// By the first topic of each order group, the earliest time for the next search for keys that wait for another topic.
    next_search_at: HashMap<usize, Instant>,
}

/// When to list the blocked keys of one topic, and in which order to claim from them.
#[derive(Debug, Default)]
pub(super) struct TopicKeys {
    /// False if the keys have to be listed before the next claim.
    is_listed: bool,
    /// A claim from a key's queue was empty, so the keys are listed as soon as they have had their rest.
    is_outdated: bool,
    /// The earliest time for the next routine listing.
    next_listing_at: Option<Instant>,
    /// The keys that were listed as due, but whose queues returned no rows to a claim.
    empty_claims: HashMap<LaneKey, Instant>,
    /// The last key of the last claim.
    last_key: Option<LaneKey>,
}

impl<'r> BlockedKeys<'r> {
    pub(super) fn new(setup: &'r Setup, in_flight: &'r InFlight, states: &'r [TopicState]) -> Self {
        Self {
            setup,
            in_flight,
            states,
            topics: states.iter().map(|_| TopicKeys::default()).collect(),
            next_search_at: HashMap::new(),
        }
    }

    /// Reads the blocked keys of these topics from the table. `is_ours` says whether the relay holds a lane.
    pub(super) async fn list(
        &mut self,
        connection: &mut Connection,
        topics: &[usize],
        is_ours: impl Fn(usize, usize) -> bool,
    ) -> Result<(), Error> {
        if topics.is_empty() {
            return Ok(());
        }
        let began = Instant::now();
        // The result is authoritative only for keys that had no rows in flight before the query.
        let busy: Vec<_> = topics
            .iter()
            .map(|topic| self.states[*topic].busy(self.in_flight))
            .collect();
        let queues: Vec<_> = topics
            .iter()
            .map(|topic| self.setup.ordered[*topic].queue)
            .collect();
        let listed = with_session!(connection, "listing blocked keys", |session| session
            .blocked_keys(&queues))?;
        let mut found = vec![HashMap::new(); topics.len()];
        for blocked in listed {
            if is_ours(topics[blocked.queue], blocked.key.lane()) {
                let until = began.checked_add(blocked.wait).filter(|_| !blocked.is_dead);
                found[blocked.queue].insert(
                    blocked.key,
                    until.map_or(Blocked::ByDeadLetter, Blocked::Until),
                );
            }
        }
        let next_at = Instant::now() + REST * began.elapsed();
        for (n, &topic) in topics.iter().enumerate() {
            self.states[topic].found(&found[n], |key| !busy[n].contains(key));
            self.topics[topic].is_listed = true;
            self.topics[topic].is_outdated = false;
            self.topics[topic].next_listing_at = Some(next_at);
            let name = self.setup.ordered[topic].name;
            let dead = found[n]
                .values()
                .filter(|blocked| **blocked == Blocked::ByDeadLetter);
            let blocked = match dead.count() {
                0 => Ok(()),
                keys => Err(format!(
                    "dead letters block {keys} of its keys; `{} keys {name}` lists them",
                    self.setup.command()
                )),
            };
            self.setup
                .health_state
                .note(Operation::DeliveringAllKeys(name), blocked);
        }
        Ok(())
    }
}

impl TopicKeys {
    pub(super) fn needs_listing(&self) -> bool {
        !self.is_listed || (self.is_outdated && self.may_list_again())
    }

    pub(super) fn require_listing(&mut self) {
        self.is_listed = false;
    }

    /// With many blocked keys the listing is slow and delays other keys, so it runs less often.
    pub(super) fn may_list_again(&self) -> bool {
        self.next_listing_at.is_none_or(|at| at <= Instant::now())
    }

    /// Puts those keys first that the last claim has not reached.
    pub(super) fn sort(&self, keys: &mut [LaneKey]) {
        keys.sort_by_key(|key| (Some(*key) <= self.last_key, *key));
    }

    /// Records that a claim asks for these keys.
    pub(super) fn asked(&mut self, keys: &[LaneKey]) {
        self.last_key = keys.last().copied();
    }

    pub(super) fn had_rows(&mut self, key: LaneKey) {
        self.empty_claims.remove(&key);
    }

    /// Records that a due key has returned no rows, and returns whether that is news.
    pub(super) fn had_no_rows(&mut self, key: LaneKey) -> bool {
        let Entry::Vacant(empty_claim) = self.empty_claims.entry(key) else {
            return false;
        };
        // The queue is empty, or its first message was postponed. Listing the blocked keys again shows which. That listing
        // ignores which versions this relay reads, so a key can also be listed and still have nothing to claim.
        //
        // Thousands of keys can recover one by one, so the listing may have to wait. Until then, the key's new messages pass through
        // its queue.
        empty_claim.insert(Instant::now());
        self.is_outdated = true;
        true
    }

    /// Lets older empty claims cause a listing again.
    pub(super) fn forget_empty_claims(&mut self, age: Duration) {
        self.empty_claims.retain(|_, at| at.elapsed() < age);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_claim_continues_after_the_keys_of_the_last_one() {
        let mut topic = TopicKeys::default();
        let mut keys = ["a", "b", "c"].map(|key| LaneKey::of(Some(key)));
        topic.sort(&mut keys);
        let [first, second, third] = keys;
        topic.asked(&[first, second]);
        topic.sort(&mut keys);
        assert_eq!(keys, [third, first, second]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_recovered_key_is_listed_only_after_the_rest_between_listings() {
        let rest = Duration::from_secs(5);
        let mut topic = TopicKeys {
            is_listed: true,
            next_listing_at: Some(Instant::now() + rest),
            ..TopicKeys::default()
        };
        topic.had_no_rows(LaneKey::of(Some("a")));
        assert!(!topic.needs_listing());
        tokio::time::advance(rest).await;
        assert!(topic.needs_listing());
    }

    #[test]
    fn a_key_whose_claims_stay_empty_causes_only_one_listing() {
        let mut topic = TopicKeys::default();
        let key = LaneKey::of(Some("a"));
        assert!(topic.had_no_rows(key));
        assert!(!topic.had_no_rows(key));
        topic.had_rows(key);
        assert!(topic.had_no_rows(key));
    }
}

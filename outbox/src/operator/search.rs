//! Finds the messages of a key, or a sample of a topic's messages. Keys are not indexed, so this scans the topic's rows.
//!
//! Rows move during a search: from outside the lanes to a lane, from there to a blocked key's queue, and from the published
//! messages to the subscribers. The search visits the routes in the same order, so that no row can move to a route that is already
//! done.

use std::collections::{BTreeSet, VecDeque};

use uuid::Uuid;

use crate::{
    Error,
    error::Context as _,
    row::{
        lane::LaneKey,
        route::{Queue, Route, Variant},
    },
    store::{Admin, Cursor, InLanes, Look, Phase},
};

const LOOKING: &str = "searching for messages";

/// The sample size for each state, when no key is given.
const FEW: u32 = 10;

/// Maximum number of rows that one statement scans.
const CHUNK: u32 = 20_000;

/// A search through the routes of a topic and of its subscribers, one at a time.
pub(super) struct Search<'a> {
    store: &'a Admin,
    queue: Queue<String>,
    key: Option<&'a str>,
    /// The routes in which the messages may be.
    routes: BTreeSet<Route<String>>,
    /// The passes over those routes that have not begun.
    passes: VecDeque<(Phase, Rows)>,
    /// The rest of the current pass.
    left: VecDeque<(Route<String>, Phase)>,
    after: Option<Cursor>,
    pub(super) looked_at: u64,
}

/// The rows that one pass covers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rows {
    Published,
    Copies,
}

impl<'a> Search<'a> {
    /// Prepares a search of the rows in these phases, in the given order. `topic` may also name a single subscriber.
    pub(super) async fn new(
        store: &'a Admin,
        topic: &str,
        key: Option<&'a str>,
        phases: &[Phase],
    ) -> Result<Self, Error> {
        // Plain SQL can store any text as a topic.
        let queue = Some(Queue::parse(topic)).filter(Queue::is_valid);
        let passes = |&phase: &Phase| [(phase, Rows::Published), (phase, Rows::Copies)];
        let mut search = Self {
            store,
            queue: queue.unwrap_or(Queue::published(topic)).owned(),
            key,
            routes: BTreeSet::new(),
            passes: phases.iter().flat_map(passes).collect(),
            left: VecDeque::new(),
            after: None,
            looked_at: 0,
        };
        search.list_routes().await?;
        Ok(search)
    }

    pub(super) fn is_over(&self) -> bool {
        self.left.is_empty() && self.passes.is_empty()
    }

    /// Scans the next chunk of rows. Returns `None` when the search is complete.
    pub(super) async fn next(&mut self) -> Result<Option<(Phase, Vec<Uuid>)>, Error> {
        while self.left.is_empty()
            && let Some((phase, rows)) = self.passes.pop_front()
        {
            // While the published messages were searched, a fan-out may have put copies into routes that had no rows before.
            if rows == Rows::Copies && matches!(phase, Phase::Waiting | Phase::Leased) {
                self.list_routes().await?;
            }
            for route in &self.routes {
                if route.queue.is_published() == (rows == Rows::Published) {
                    self.left.push_back((route.clone(), phase));
                }
            }
        }
        let Some(&(ref route, phase)) = self.left.front() else {
            return Ok(None);
        };
        let look = Look {
            route: route.borrowed(),
            phase,
            key: self.key,
            after: self.after,
            limit: if self.key.is_some() { CHUNK } else { FEW },
        };
        let looked = self.store.look(&look).await.context(LOOKING)?;
        self.looked_at += looked.rows;
        self.after = looked.last;
        if self.key.is_none() || looked.rows < u64::from(CHUNK) {
            self.left.pop_front();
            self.after = None;
        }
        Ok(Some((phase, looked.found)))
    }

    /// Adds the routes that have rows now. For a key, adds all routes that a row of the same queue and variant can move to.
    async fn list_routes(&mut self) -> Result<(), Error> {
        let key = self.key.map(|key| LaneKey::of(Some(key)));
        let in_lanes = key.map_or(InLanes::Newest(FEW), |key| InLanes::Whole(key.lane()));
        let listed = self.store.routes_of(&self.queue.topic, in_lanes).await;
        let mut blocked = 0;
        for route in listed.context(LOOKING)? {
            if !self.queue.includes(&route.queue) {
                continue;
            }
            let Some(key) = key else {
                // Each blocked key is a route, and a sample needs only a few of them.
                blocked += u32::from(route.blocked_key.is_some());
                if route.blocked_key.is_none() || blocked <= FEW {
                    self.routes.insert(route);
                }
                continue;
            };
            let in_lane = |blocked_key| Route {
                queue: route.queue.clone(),
                lane: Some(key.lane()),
                blocked_key,
                variant: Variant {
                    share: 0,
                    ..route.variant
                },
            };
            self.routes.extend([in_lane(None), in_lane(Some(key))]);
            self.routes
                .insert(Route::unordered(route.queue, route.variant));
        }
        Ok(())
    }
}

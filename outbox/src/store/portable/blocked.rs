//! Reads the queues of blocked keys, many with each statement.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use uuid::Uuid;

use super::{
    Access, Admin, Executor,
    statement::{File, sql_file},
};
use crate::{
    row::{
        lane::LaneKey,
        route::{Queue, lane_column},
    },
    store::{DbTime, DeadLetter, Dialect, Earlier, InLanes, Position, row::Columns as _},
};

const SQL: &File = sql_file!("blocked");

/// Upper limit on the messages that are counted in a key's queue.
const COUNTED: u64 = 10_000;

/// Upper limit on the keys in one statement.
const KEYS: usize = 5_000;

/// Identifies the queue of a blocked key.
pub(crate) type KeyQueue = (Queue<String>, LaneKey);

/// The message that blocks a key: its dead letter if it has one, otherwise the first pending message in the order.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FirstInQueue {
    pub(crate) id: Uuid,
    pub(crate) is_dead: bool,
    pub(crate) position: Position,
    /// The number of pending messages in the key's queue. Counting stops at [`COUNTED`].
    pub(crate) waiting: u64,
}

impl FirstInQueue {
    /// Includes another variant of the same queue.
    fn add(&mut self, other: Self) {
        let waiting = COUNTED.min(self.waiting + other.waiting);
        if (!other.is_dead, other.position) < (!self.is_dead, self.position) {
            *self = other;
        }
        self.waiting = waiting;
    }
}

impl Admin {
    /// Lists the keys' queues that have rows, in a topic and its subscribers, or in one subscriber.
    pub(crate) async fn key_queues(
        &self,
        within: Queue<&str>,
    ) -> Result<BTreeSet<KeyQueue>, sqlx::Error> {
        let mut routes = self.routes_of(within.topic, InLanes::Newest(0)).await?;
        routes.retain(|route| within.includes(&route.queue));
        Ok(routes
            .into_iter()
            .filter_map(|route| Some((route.queue, route.blocked_key?)))
            .collect())
    }

    /// Finds the first message of each queue. A queue without dead or pending rows is left out.
    pub(crate) async fn first_in_queues(
        &self,
        queues: &[KeyQueue],
    ) -> Result<BTreeMap<KeyQueue, FirstInQueue>, sqlx::Error> {
        if queues.is_empty() {
            return Ok(BTreeMap::new());
        }
        let mut db = self.executor(Access::Read).await?;
        // Boxed, because deeply nested futures exceed the compiler's recursion limit in an application's release build.
        let found = Box::pin(db.first_in_queues(queues, COUNTED)).await;
        db.end(found).await
    }

    /// Counts the messages behind each dead letter that is in a key's queue.
    pub(crate) async fn with_waiting_behind(
        &self,
        letters: Vec<(DeadLetter, Option<KeyQueue>)>,
    ) -> Result<Vec<DeadLetter>, sqlx::Error> {
        let queues: Vec<_> = letters
            .iter()
            .filter_map(|(_, queue)| queue.clone())
            .collect();
        let found = self.first_in_queues(&queues).await?;
        let letters = letters.into_iter().map(|(letter, queue)| DeadLetter {
            waiting_behind: queue.and_then(|queue| Some(found.get(&queue)?.waiting)),
            ..letter
        });
        Ok(letters.collect())
    }

    /// Returns the first undelivered message that each key has in the other topics of the queue's order group, if it was due by `until`.
    pub(crate) async fn first_in_group(
        &self,
        queue: Queue<&str>,
        keys: &[&str],
        until: DbTime,
    ) -> Result<Vec<Earlier>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let found = Box::pin(async {
            let others = db.part().group_queues(queue).await?;
            if others.is_empty() {
                Ok(Vec::new())
            } else {
                db.earlier(&others, keys, until).await
            }
        })
        .await;
        db.end(found).await
    }
}

impl Executor<'_> {
    /// [`Admin::first_in_queues`], which counts up to `counted` messages of each variant.
    pub(in crate::store) async fn first_in_queues(
        &mut self,
        queues: &[KeyQueue],
        counted: u64,
    ) -> Result<BTreeMap<KeyQueue, FirstInQueue>, sqlx::Error> {
        let mut found = BTreeMap::<_, FirstInQueue>::new();
        // A queue that is listed twice would be counted twice.
        let mut queues = Vec::from_iter(queues);
        queues.sort();
        queues.dedup();
        for chunk in queues.chunks(KEYS) {
            let places = Json::from_iter(chunk.iter().map(|(queue, key)| {
                let lane = lane_column(Some(key.lane()));
                json!([queue.topic, queue.subscriber, lane, key.column()])
            }));
            let places = places.to_string();
            let mut first = SQL.statement("first").bind(&*places).bind(counted);
            if self.dialect == Dialect::Mysql {
                first = first.bind(&*self.variants_in(&places).await?.to_string());
            }
            for row in self.rows(first).await? {
                let Some(key) = row.maybe_big(2)?.and_then(LaneKey::of_column) else {
                    continue;
                };
                let id = row.id(3)?;
                let first = FirstInQueue {
                    id,
                    is_dead: row.flag(4)?,
                    position: (row.time(5)?, row.maybe_big(6)?.unwrap_or_default(), id),
                    waiting: row.rows(7)?,
                };
                found
                    .entry((row.queue(0)?, key))
                    .and_modify(|known| known.add(first))
                    .or_insert(first);
            }
        }
        Ok(found)
    }
}

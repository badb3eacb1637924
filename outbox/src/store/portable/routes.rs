//! Lists the routes that have rows, with one index descent for each route.
//!
//! A GROUP BY would read the whole index if the server's statistics date from when the table was empty. Postgres and SQLite walk
//! their indexes in a recursive query. MySQL needs one statement for each step.

use super::{
    Access, Admin, Executor,
    statement::{File, Sql, Value, sql_file},
};
use crate::{
    row::{
        lane::LaneKey,
        route::{Queue, Route, Variant, lane_column},
    },
    store::{
        Dialect,
        row::{Columns as _, Row},
    },
};

pub(super) const SQL: &File = sql_file!("routes");

/// Upper limit on the index entries that MySQL reads in one step.
const WALK_AHEAD: u32 = 500;

/// Reading this many entries costs about as much as another step.
const SMALL_ROUTE: usize = 16;

/// Versions start at 1, so this variant sorts before all others.
pub(super) const BEFORE_ALL: Variant = Variant {
    version: 0,
    sealed: false,
    share: 0,
};

/// On Postgres, the index of a lane's unwritten rows has no variants, so listing their routes means reading the rows. This says which
/// of them to read.
#[derive(Debug, Clone, Copy)]
pub(crate) enum InLanes {
    /// All rows of the lane with this index.
    Whole(usize),
    /// This many of the newest rows of each lane.
    Newest(u32),
}

impl Admin {
    /// Lists the routes of a topic and of its subscribers that have rows, in no particular order. A route may be listed twice.
    pub(crate) async fn routes_of(
        &self,
        topic: &str,
        in_lanes: InLanes,
    ) -> Result<Vec<Route<String>>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let routes = async {
            if db.dialect == Dialect::Mysql {
                return db.routes_by_ranges(topic).await;
            }
            let (lane, rows) = match in_lanes {
                InLanes::Whole(lane) => (Some(lane), None),
                InLanes::Newest(rows) => (None, Some(u64::from(rows))),
            };
            let values = vec![lane_column(lane).into(), rows.into()];
            let rows = db.over_routes(SQL, "list", Some(topic), values).await?;
            rows.iter()
                .map(|row| row.route(0))
                .collect::<Result<Vec<_>, _>>()
        }
        .await;
        db.end(routes).await
    }
}

impl Executor<'_> {
    /// On Postgres and SQLite, runs a statement that continues the block `walk`. Its first parameter is the topic to which the walk is
    /// limited, and `values` are the others.
    pub(super) async fn over_routes(
        &mut self,
        file: &File,
        name: &str,
        topic: Option<&str>,
        mut values: Vec<Value>,
    ) -> Result<Vec<Row>, sqlx::Error> {
        let table = &self.outbox.settings().table;
        let walk = SQL.text("walk", table, self.dialect);
        let text = format!("{walk}\n{}", file.text(name, table, self.dialect));
        values.insert(0, topic.into());
        Ok(self.run(Sql { text, values }).await?.0)
    }

    /// On MySQL, lists the routes that have rows, in the order of the index: all of them, or those of exactly this queue.
    pub(in crate::store) async fn routes(
        &mut self,
        within: Option<Queue<&str>>,
    ) -> Result<Vec<Route<String>>, sqlx::Error> {
        let start = Route::unordered(within.unwrap_or(Queue::published("")), BEFORE_ALL);
        self.walk(start, |route| {
            within.is_none_or(|queue| route.queue.borrowed() == queue)
        })
        .await
    }

    /// On MySQL, lists the routes of a topic and of its subscribers that have rows.
    pub(super) async fn routes_of_topic(
        &mut self,
        topic: &str,
    ) -> Result<Vec<Route<String>>, sqlx::Error> {
        let start = Route::unordered(Queue::published(topic), BEFORE_ALL);
        self.walk(start, |route| route.queue.topic == topic).await
    }

    /// On MySQL, lists the variants that have rows outside the lanes, in a lane, or in a blocked key's queue.
    pub(in crate::store) async fn variants(
        &mut self,
        queue: Queue<&str>,
        lane: Option<usize>,
        blocked_key: Option<LaneKey>,
    ) -> Result<Vec<Variant>, sqlx::Error> {
        let start = Route {
            queue,
            lane,
            blocked_key,
            variant: BEFORE_ALL,
        };
        let routes = self.walk(start, |route| {
            route.queue.borrowed() == queue
                && (route.lane, route.blocked_key) == (lane, blocked_key)
        });
        Ok(routes.await?.iter().map(|route| route.variant).collect())
    }

    /// On MySQL, lists the routes after `start`, and stops at the first one that is not wanted.
    async fn walk(
        &mut self,
        start: Route<&str>,
        is_wanted: impl Fn(&Route<String>) -> bool + Send,
    ) -> Result<Vec<Route<String>>, sqlx::Error> {
        let start = start.owned();
        let mut routes = Vec::new();
        let mut known = 0;
        loop {
            // Thousands of blocked keys each have a route of a few rows, so read further ahead as the list grows. That is wasted on
            // large routes, where each step finds only one.
            let found = routes.len() - std::mem::replace(&mut known, routes.len());
            let ahead = u32::try_from((routes.len() / 2).min(found * SMALL_ROUTE))
                .map_or(WALK_AHEAD, |rows| rows.clamp(1, WALK_AHEAD));
            let next = SQL
                .statement("next")
                .bind_route(routes.last().unwrap_or(&start));
            let rows = self.rows(next.bind(ahead)).await?;
            for row in &rows {
                let route = row.route(0)?;
                if !is_wanted(&route) {
                    return Ok(routes);
                }
                if routes.last() != Some(&route) {
                    routes.push(route);
                }
            }
            if rows.len() < ahead as usize {
                return Ok(routes);
            }
        }
    }

    pub(in crate::store) async fn waiting_versions(
        &mut self,
        queue: Queue<&str>,
        lane: usize,
        blocked_key: Option<LaneKey>,
    ) -> Result<Vec<u32>, sqlx::Error> {
        let lane = Some(lane);
        let mut versions = Vec::new();
        if self.dialect != Dialect::Mysql {
            let statement = SQL
                .statement("versions")
                .bind_queue(&queue)
                .bind(lane_column(lane));
            for row in self
                .rows(statement.bind(blocked_key.map_or(0, LaneKey::column)))
                .await?
            {
                versions.extend(
                    row.maybe_big(0)?
                        .and_then(|version| u32::try_from(version).ok()),
                );
            }
            return Ok(versions);
        }
        for variant in self.variants(queue, lane, blocked_key).await? {
            let route = Route {
                queue,
                lane,
                blocked_key,
                variant,
            };
            if !self
                .rows(SQL.statement("waits").bind_route(&route))
                .await?
                .is_empty()
            {
                versions.push(variant.number());
            }
        }
        Ok(versions)
    }

    /// Selects the queues that have pending or processing rows in a lane or in a blocked key's queue.
    pub(in crate::store) async fn waits_in_lanes<'q>(
        &mut self,
        queues: &[Queue<&'q str>],
    ) -> Result<Vec<Queue<&'q str>>, sqlx::Error> {
        let mut waiting = Vec::new();
        if self.dialect != Dialect::Mysql {
            let statement = SQL.statement("waits").bind(&*queues_json(queues));
            for row in self.rows(statement).await? {
                let found = row.queue(0)?;
                waiting.extend(
                    queues
                        .iter()
                        .copied()
                        .find(|queue| *queue == found.borrowed()),
                );
            }
            return Ok(waiting);
        }
        // The phase follows the route in MySQL's index, so a single statement would read all retained rows of the lanes.
        for &queue in queues {
            for route in self.routes(Some(queue)).await? {
                let waits = SQL.statement("waits").bind_route(&route);
                if route.lane.is_some() && !self.rows(waits).await?.is_empty() {
                    waiting.push(queue);
                    break;
                }
            }
        }
        Ok(waiting)
    }
}

/// Encodes queues as a statement parameter: `[["topic", "subscriber"], ...]`.
pub(in crate::store) fn queues_json(queues: &[Queue<&str>]) -> String {
    let columns = queues.iter().map(|queue| (queue.topic, queue.subscriber));
    // Strings always serialize.
    serde_json::to_string(&Vec::from_iter(columns)).unwrap_or_default()
}

//! Divides MySQL's index into ranges, each of which one statement can cover at a bounded cost.
//!
//! MySQL can neither skip from route to route within a statement, nor limit the rows that a join reads from each route. Small routes,
//! such as those of blocked keys, are therefore read completely, thousands at a time. A large route has a statement with a limit.

use super::{
    Executor,
    routes::{BEFORE_ALL, SQL},
    statement::{File, Statement, Value},
};
use crate::{
    row::{
        route::{Queue, Route},
        topic::MAX_TOPIC,
    },
    store::row::{Columns as _, Row},
};

/// Upper limit on the index entries in a range of several routes.
const RANGE_ROWS: u64 = 30_000;

/// This many index entries in a range cost about as much as the statements for a single route. Each entry is read three times: to find the
/// range's end, to list its routes, and by the caller's statement.
const ROUTE_ROWS: u64 = 250;

/// The same for a statement that needs no separate list of the routes.
const LISTING_ROWS: u64 = 1_200;

/// A part of the index.
pub(super) enum RouteRange {
    /// One route of any size.
    Single(Route<String>),
    /// All routes between two others.
    Between {
        after: Route<String>,
        before: Route<String>,
        routes: Vec<Route<String>>,
    },
}

/// The statement that lists the routes of a range. Its first parameters are the bounds, and it returns one row for each route, which begins
/// with the route.
pub(super) struct Listing<'a> {
    file: &'static File,
    name: &'static str,
    /// A route with more rows gets a range of its own.
    route_rows: u64,
    /// Receives the rows.
    found: Option<&'a mut Vec<Row>>,
}

impl<'a> Listing<'a> {
    const ROUTES: Self = Self {
        file: SQL,
        name: "list_in_range",
        route_rows: ROUTE_ROWS,
        found: None,
    };

    /// A statement whose counterpart for a single route reads up to `limit` rows, at twice the cost for each.
    pub(super) fn counting(
        file: &'static File,
        name: &'static str,
        limit: Option<u64>,
        found: &'a mut Vec<Row>,
    ) -> Self {
        Self {
            file,
            name,
            route_rows: RANGE_ROWS
                .min(LISTING_ROWS + 2 * limit.unwrap_or(RANGE_ROWS).min(RANGE_ROWS)),
            found: Some(found),
        }
    }
}

impl RouteRange {
    pub(super) fn routes(&self) -> &[Route<String>] {
        match self {
            Self::Single(route) => std::slice::from_ref(route),
            Self::Between { routes, .. } => routes,
        }
    }

    /// Chooses between the statements for one route and for several, and binds the route or the two bounds.
    pub(super) fn statement(
        &self,
        file: &'static File,
        [single, several]: [&'static str; 2],
    ) -> Statement {
        match self {
            Self::Single(route) => file.statement(single).bind_route(route),
            Self::Between { after, before, .. } => {
                file.statement(several).bind_route(after).bind_route(before)
            }
        }
    }
}

impl Executor<'_> {
    /// The routes of a topic and of its subscribers.
    pub(super) async fn routes_by_ranges(
        &mut self,
        topic: &str,
    ) -> Result<Vec<Route<String>>, sqlx::Error> {
        let ranges = self.ranges(Some(topic)).await?;
        Ok(ranges
            .iter()
            .flat_map(RouteRange::routes)
            .cloned()
            .collect())
    }

    /// The routes of exactly this queue.
    #[cfg(feature = "mysql")]
    pub(in crate::store) async fn routes_of_queue(
        &mut self,
        queue: Queue<&str>,
    ) -> Result<Vec<Route<String>>, sqlx::Error> {
        let after = Route::unordered(queue, BEFORE_ALL).owned();
        // No lane has this index, so the route sorts after all others of the queue.
        let end = Route {
            lane: Some(crate::row::lane::LANES),
            ..after.clone()
        };
        let ranges = self.ranges_between(after, end, Listing::ROUTES).await?;
        Ok(ranges
            .iter()
            .flat_map(RouteRange::routes)
            .cloned()
            .collect())
    }

    /// Lists the ranges that cover a topic and its subscribers, or all topics.
    pub(super) async fn ranges(
        &mut self,
        topic: Option<&str>,
    ) -> Result<Vec<RouteRange>, sqlx::Error> {
        self.ranges_listed_by(topic, Listing::ROUTES).await
    }

    pub(super) async fn ranges_listed_by(
        &mut self,
        topic: Option<&str>,
        listing: Listing<'_>,
    ) -> Result<Vec<RouteRange>, sqlx::Error> {
        // Topics and subscribers are ASCII.
        let highest = "\x7f".repeat(MAX_TOPIC);
        let bound =
            |topic, subscriber| Route::unordered(Queue { topic, subscriber }, BEFORE_ALL).owned();
        let after = bound(topic.unwrap_or_default(), "");
        let end = bound(topic.unwrap_or(&highest), &highest);
        self.ranges_between(after, end, listing).await
    }

    async fn ranges_between(
        &mut self,
        mut after: Route<String>,
        end: Route<String>,
        mut listing: Listing<'_>,
    ) -> Result<Vec<RouteRange>, sqlx::Error> {
        let mut ranges = Vec::new();
        let mut ahead = listing.route_rows;
        loop {
            let ends = SQL
                .statement("range_ends")
                .bind_route(&after)
                .bind_route(&end);
            let mut first = None;
            let mut last = None;
            for row in self.rows(ends.bind(ahead)).await? {
                if row.flag(7)? {
                    last = Some(row.route(0)?)
                } else {
                    first = Some(row.route(0)?)
                }
            }
            if first == last {
                let Some(route) = last else {
                    return Ok(ranges);
                };
                ranges.push(RouteRange::Single(route.clone()));
                // Reading far ahead is wasted among large routes, so the distance follows the number of routes that were just found.
                ahead = listing.route_rows;
                after = route;
                continue;
            }
            let before = last.as_ref().unwrap_or(&end).clone();
            let list = listing.file.statement(listing.name).bind_route(&after);
            let rows = self.rows(list.bind_route(&before)).await?;
            ahead = RANGE_ROWS.min(listing.route_rows * (rows.len() as u64 + 1));
            let routes = rows
                .iter()
                .map(|row| row.route(0))
                .collect::<Result<_, _>>()?;
            if let Some(found) = &mut listing.found {
                found.extend(rows);
            }
            ranges.push(RouteRange::Between {
                after,
                before,
                routes,
            });
            let Some(last) = last else {
                return Ok(ranges);
            };
            // The next range begins with that route.
            after = last;
            after.variant.share -= 1;
        }
    }

    /// Runs a [statement](RouteRange::statement) for each range. Returns the rows, each with its route and the index of its first column of
    /// results. The statement for several routes must return the route first.
    pub(super) async fn over_ranges(
        &mut self,
        ranges: &[RouteRange],
        file: &'static File,
        names: [&'static str; 2],
        values: &[Value],
    ) -> Result<Vec<(Route<String>, Row, usize)>, sqlx::Error> {
        let mut found = Vec::new();
        for range in ranges {
            let statement = values
                .iter()
                .cloned()
                .fold(range.statement(file, names), Statement::bind);
            for row in self.rows(statement).await? {
                found.push(match range {
                    RouteRange::Single(route) => (route.clone(), row, 0),
                    RouteRange::Between { .. } => (row.route(0)?, row, 7),
                });
            }
        }
        Ok(found)
    }
}

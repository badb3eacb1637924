//! Finds the routes of blocked keys with at most two statements, unless the second one reaches its time limit.

use std::collections::HashSet;

use sqlx::MySqlConnection;

use super::super::{Executor, On, Prepared, row::Columns as _, sql::fill};
use crate::row::route::{Queue, Route};

/// Upper limit on the queues in one range scan. With many more, the optimizer runs out of its memory for ranges and reads every row.
const SCANNED_QUEUES: usize = 256;

/// Upper limit on the rows of blocked keys that one scan reads.
const SCANNED_ROWS: u64 = 30_000;

/// The errors of MariaDB and MySQL for a statement that has reached its time limit.
const TIMEOUTS: [u16; 2] = [1969, 3024];

enum Scanned {
    All(Vec<Route<String>>),
    /// The scan has reached its limit. It has read the most rows from the queue at this position.
    Cut {
        largest: usize,
    },
}

pub(super) async fn key_routes(
    outbox: &Prepared,
    connection: &mut MySqlConnection,
    queues: &[Queue<&str>],
) -> Result<Vec<Route<String>>, sqlx::Error> {
    if queues.is_empty() {
        return Ok(Vec::new());
    }
    if queues.len() <= SCANNED_QUEUES
        && let Scanned::All(routes) = scan(outbox, connection, queues).await?
    {
        return Ok(routes);
    }
    let mut routes = match super::query(&outbox.mysql().lanes.all_routes)
        .fetch_all(&mut *connection)
        .await
    {
        Err(error) if super::code(&error).is_some_and(|code| TIMEOUTS.contains(&code)) => {
            in_parts(outbox, connection, queues).await?
        }
        rows => rows?
            .iter()
            .map(|row| row.route(0))
            .collect::<Result<_, _>>()?,
    };
    let queues = HashSet::<_>::from_iter(queues.iter().copied());
    routes.retain(|route| route.blocked_key.is_some() && queues.contains(&queue_of(route)));
    Ok(routes)
}

/// The queue as the server compares it, which ignores trailing spaces.
pub(super) fn queue_of<S: AsRef<str>>(route: &Route<S>) -> Queue<&str> {
    Queue {
        topic: route.queue.topic.as_ref().trim_end(),
        subscriber: route.queue.subscriber.as_ref().trim_end(),
    }
}

/// Sends more statements, but each reads a bounded number of rows. Can also return routes without a blocked key.
async fn in_parts(
    outbox: &Prepared,
    connection: &mut MySqlConnection,
    queues: &[Queue<&str>],
) -> Result<Vec<Route<String>>, sqlx::Error> {
    let mut routes = Vec::new();
    let mut lists: Vec<_> = queues.chunks(SCANNED_QUEUES).map(<[_]>::to_vec).collect();
    while let Some(mut queues) = lists.pop() {
        match scan(outbox, connection, &queues).await? {
            Scanned::All(found) => routes.extend(found),
            Scanned::Cut { largest } => {
                let half = queues.len().div_ceil(2);
                let mut db = Executor::borrowing(outbox, On::Mysql(&mut *connection));
                routes.extend(db.routes_of_queue(queues.remove(largest)).await?);
                // Halve the rest, because many small queues can reach the limit too.
                lists.extend(queues.chunks(half).map(<[_]>::to_vec));
            }
        }
    }
    Ok(routes)
}

async fn scan(
    outbox: &Prepared,
    connection: &mut MySqlConnection,
    queues: &[Queue<&str>],
) -> Result<Scanned, sqlx::Error> {
    // Few different lengths keep the number of prepared statements low.
    let length = queues.len().next_power_of_two();
    let conditions = vec!["o.topic = ? AND o.subscriber = ?"; length].join(" OR ");
    let mut scan =
        super::query(&fill(&outbox.mysql().lanes.key_routes, "queues", &conditions).into());
    for queue in queues.iter().cycle().take(length) {
        scan = scan.bind(queue.topic).bind(queue.subscriber);
    }
    let mut routes = Vec::new();
    let mut rows = vec![0; queues.len()];
    for row in scan.bind(SCANNED_ROWS).fetch_all(connection).await? {
        let route = row.route(0)?;
        let queue = queues.iter().position(|queue| *queue == queue_of(&route));
        rows[queue.unwrap_or_default()] += row.rows(7)?;
        routes.push(route);
    }
    Ok(match (0..rows.len()).max_by_key(|n| rows[*n]) {
        Some(largest) if rows.iter().sum::<u64>() == SCANNED_ROWS => Scanned::Cut { largest },
        _ => Scanned::All(routes),
    })
}

#[cfg(test)]
mod tests {
    /// A table lock makes the scan time out. The test calls the store directly, because the lock would block a relay before that scan.
    mod mariadb {
        use std::time::Duration;

        use sqlx::{AssertSqlSafe, Executor as _, MySqlPool};

        use super::super::*;

        #[tokio::test]
        #[ignore = "needs a server; run scripts/test"]
        async fn all_keys_are_found_after_a_timeout() -> Result<(), Box<dyn std::error::Error>> {
            let url =
                std::env::var("OUTBOX_TEST_MARIADB").expect("run this test with scripts/test");
            let server = MySqlPool::connect(&url).await?;
            let name = format!("t{}", uuid::Uuid::new_v4().simple());
            server
                .execute(AssertSqlSafe(format!("CREATE DATABASE {name}")))
                .await?;
            let pool = MySqlPool::connect_with((*server.connect_options()).clone().database(&name))
                .await?;
            let outbox = crate::Outbox::default();
            outbox.migrate(&pool).await?;
            let mut locker = pool.acquire().await?;
            let mut reader = pool.acquire().await?;
            locker.execute(
                "INSERT INTO outbox (topic, payload, lane, blocked_key) \
                 WITH RECURSIVE numbers (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n < 199) \
                 SELECT IF(b.n < 2, CONCAT('t', a.n * 2 + b.n), 't0'), '{}', 1, IF(b.n < 2, 16, b.n % 10 * 16) \
                 FROM numbers AS a, numbers AS b").await?;
            let topics: Vec<_> = (0..300).map(|n| format!("t{n}")).collect();
            let queues: Vec<_> = topics
                .iter()
                .map(|topic| Queue {
                    topic: &**topic,
                    subscriber: "",
                })
                .collect();
            // This also prepares the statement, which would otherwise wait for the lock without a time limit.
            let expected = key_routes(outbox.prepared(), &mut reader, &queues).await?;
            // The first topic has nine keys, and each of the others has one.
            assert_eq!(expected.len(), 9 + 299);

            locker.execute("LOCK TABLES outbox WRITE").await?;
            let unlock = async {
                const SCANS: &str = "SELECT 1 FROM information_schema.processlist WHERE db = ? AND id <> CONNECTION_ID() AND info LIKE '%AS few%'";
                while sqlx::query(SCANS)
                    .bind(&name)
                    .fetch_optional(&server)
                    .await?
                    .is_none()
                {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                locker.execute("UNLOCK TABLES").await
            };
            let (routes, _) =
                tokio::try_join!(key_routes(outbox.prepared(), &mut reader, &queues), unlock)?;
            assert_eq!(
                HashSet::<_>::from_iter(routes),
                HashSet::from_iter(expected)
            );
            server
                .execute(AssertSqlSafe(format!("DROP DATABASE {name}")))
                .await?;
            Ok(())
        }
    }
}

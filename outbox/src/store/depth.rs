//! How deeply each database allows the arrays and objects of a payload to be nested. The limits were measured on each database.

use super::{Dialect, Foreign, On, Prepared, by_text::flavor, pool::Database};
use crate::Error;

/// The nesting depth of a payload.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Depth {
    /// The number of levels of nested arrays and objects.
    pub(crate) levels: usize,
    /// Whether a relay can parse the payload.
    pub(crate) is_readable: bool,
}

/// A database's name, and its limit.
pub(crate) type DepthLimit = (&'static str, usize);

/// Postgres is limited by `max_stack_depth`: 14,540 levels at the default of 2 MB. This is lower, because a server may have less.
const POSTGRES: DepthLimit = ("Postgres", 5_000);

/// The limit that the bundled SQLite is compiled with.
const SQLITE: DepthLimit = ("SQLite", 1_000);

const MYSQL: DepthLimit = ("MySQL", 100);

/// MariaDB treats anything deeper as invalid JSON.
const MARIADB: DepthLimit = ("MariaDB", 31);

/// Returns the limit of the connection's database, if `depth` exceeds it.
pub(crate) async fn exceeded(
    outbox: &Prepared,
    on: &mut On<'_>,
    depth: usize,
) -> Result<Option<DepthLimit>, Error> {
    match on {
        #[cfg(feature = "mysql")]
        On::Mysql(connection) => mysql(&mut **connection, depth).await,
        #[cfg(feature = "postgres")]
        On::Postgres(_) => Ok(beyond(POSTGRES, depth)),
        #[cfg(feature = "sqlite")]
        On::Sqlite(_) => Ok(beyond(SQLITE, depth)),
        On::Driver(foreign) => of_driver(outbox, foreign, depth).await,
    }
}

async fn of_driver(
    outbox: &Prepared,
    on: &mut Foreign<'_>,
    depth: usize,
) -> Result<Option<DepthLimit>, Error> {
    match on.dialect {
        Dialect::Postgres => Ok(beyond(POSTGRES, depth)),
        Dialect::Sqlite => Ok(beyond(SQLITE, depth)),
        // Only ask whether the server is MySQL or MariaDB if the payload exceeds the smaller of their limits.
        Dialect::Mysql if depth <= MARIADB.1 => Ok(None),
        Dialect::Mysql => Ok(of_flavor(&flavor(outbox, on).await?, depth)),
    }
}

/// Returns the limit of the server named `flavor`, if `depth` exceeds it.
fn of_flavor(flavor: &str, depth: usize) -> Option<DepthLimit> {
    let limit = [MYSQL, MARIADB]
        .into_iter()
        .find(|(name, _)| *name == flavor);
    limit.filter(|(_, limit)| depth > *limit)
}

fn beyond(limit: DepthLimit, depth: usize) -> Option<DepthLimit> {
    (depth > limit.1).then_some(limit)
}

impl Database {
    /// Like [`exceeded`], for the pool's database.
    pub(super) async fn exceeded(&self, depth: usize) -> Result<Option<DepthLimit>, Error> {
        #[cfg(not(any(feature = "mysql", feature = "postgres", feature = "sqlite")))]
        let _ = depth;
        match *self {
            #[cfg(feature = "mysql")]
            Self::Mysql(_) if depth <= MARIADB.1 => Ok(None),
            #[cfg(feature = "mysql")]
            Self::Mysql(ref server) => {
                use crate::error::Context as _;
                let lent = server
                    .pooled(|pool| Box::pin(super::connecting::lent::Lent::of(pool)))
                    .await;
                let mut lent = lent.context("connecting")?;
                let limit = mysql(&mut *lent, depth).await?;
                lent.back();
                Ok(limit)
            }
            #[cfg(feature = "postgres")]
            Self::Postgres(_) => Ok(beyond(POSTGRES, depth)),
            #[cfg(feature = "sqlite")]
            Self::Sqlite(_) => Ok(beyond(SQLITE, depth)),
        }
    }
}

/// Telling MySQL from MariaDB takes a query, which is only sent if the payload exceeds the smaller of their limits.
#[cfg(feature = "mysql")]
async fn mysql<'c>(
    server: impl sqlx::Executor<'c, Database = sqlx::MySql>,
    depth: usize,
) -> Result<Option<DepthLimit>, Error> {
    use crate::error::Context as _;

    // MariaDB 12.2 and later accept any depth.
    const WHICH: &str = "
SELECT CASE WHEN VERSION() NOT LIKE '%MariaDB%' THEN 'MySQL'
    WHEN JSON_VALID(CONCAT(REPEAT('[', 32), REPEAT(']', 32))) THEN 'any' ELSE 'MariaDB' END";
    if depth <= MARIADB.1 {
        return Ok(None);
    }
    let which: String = sqlx::query_scalar(WHICH)
        .fetch_one(server)
        .await
        .context("checking the server's limit on JSON nesting")?;
    Ok(of_flavor(&which, depth))
}

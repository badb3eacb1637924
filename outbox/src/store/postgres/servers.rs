//! Finds the primary among the servers in a URL. If there is only one server, it is used without a check.

use std::{io, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use parking_lot::{Mutex, MutexGuard};
use sqlx::{
    Connection as _, Row as _, Transaction,
    postgres::{PgConnectOptions, PgPoolOptions},
};
use tokio::time::{Instant, timeout_at};

use super::super::{
    connecting::{
        connector::{self, Networked as _},
        credentials::Provider,
    },
    is_connection, is_down, is_replica,
    sql::block,
};

type Connector = connector::Connector<sqlx::Postgres>;

/// How long a server may take to report whether it is a primary.
const PATIENCE: Duration = Duration::from_secs(5);

/// How long to wait for the other servers after one has reported that it is a primary.
const AFTER_A_PRIMARY: Duration = Duration::from_millis(250);

/// How long to wait for a released connection to become idle.
const RETURN_TO_POOL: Duration = Duration::from_millis(100);

/// A primary and its replicas, each with a pool.
#[derive(Debug)]
pub(in crate::store) struct Servers {
    pools: Vec<Connector>,
    primary: Mutex<Option<Primary>>,
}

#[derive(Debug, Clone, Copy)]
struct Primary {
    /// Increases with each promotion. `None` if the server refuses to report it.
    timeline: Option<i64>,
    /// False if the server or the database is set read-only.
    is_writable: bool,
    server: usize,
}

/// The server that was the primary when a connection was made.
pub(super) struct Chosen {
    /// Includes the credentials that were current when the server was chosen.
    options: Box<PgConnectOptions>,
    servers: Arc<Servers>,
    server: usize,
}

impl Chosen {
    pub(super) fn options(&self) -> PgConnectOptions {
        (*self.options).clone()
    }

    /// Sets the name under which sessions appear in `pg_stat_activity`.
    pub(super) fn named(mut self, name: &str) -> Self {
        *self.options = self.options().application_name(name);
        self
    }

    /// Fails if another server has been chosen since, so that a relay does not claim on one server and settle on another.
    pub(super) fn check(&self) -> Result<(), sqlx::Error> {
        if self.servers.current() == Some(self.server) {
            Ok(())
        } else {
            Err(io::Error::other("another server has become the primary").into())
        }
    }
}

impl Servers {
    /// `pools` must not be empty.
    pub(in crate::store) fn new(pools: Vec<Connector>) -> Arc<Self> {
        let primary = Mutex::default();
        Arc::new(Self { pools, primary })
    }

    /// Creates a pool for each host in a URL such as `postgres://app@one:5432,two:5432/shop`.
    pub(in crate::store) fn of_url(
        url: &str,
        mut pool: PgPoolOptions,
    ) -> Result<Arc<Self>, sqlx::Error> {
        let addresses = addresses(url)?;
        if addresses.len() > 1 {
            pool = pool.acquire_timeout(PATIENCE);
        }
        Ok(Self::at(addresses, &pool, None))
    }

    pub(in crate::store) fn at(
        addresses: Vec<PgConnectOptions>,
        pool: &PgPoolOptions,
        provider: Option<&Provider>,
    ) -> Arc<Self> {
        let pools = addresses
            .into_iter()
            .map(|address| Connector::new(pool.clone(), address, provider.cloned()));
        Self::new(pools.collect::<Vec<_>>())
    }

    /// The same servers with new pools.
    pub(in crate::store) fn with_pools(
        &self,
        pool: &PgPoolOptions,
        provider: Option<&Provider>,
    ) -> Arc<Self> {
        let pools = self
            .pools
            .iter()
            .map(|server| server.with_pool(pool.clone(), provider.cloned()));
        Arc::new(Self {
            pools: pools.collect(),
            primary: Mutex::new(*self.primary()),
        })
    }

    pub(in crate::store) fn provider(&self) -> Option<Provider> {
        self.pools[0].provider()
    }

    /// The first server's address, which identifies the whole group in metrics.
    pub(super) fn first(&self) -> Arc<PgConnectOptions> {
        self.pools[0].connect_options()
    }

    /// Finds the primary, for a new connection.
    pub(super) fn choose(self: &Arc<Self>) -> BoxFuture<'_, Result<Chosen, sqlx::Error>> {
        Box::pin(async move {
            let servers = Arc::clone(self);
            let server = self.find().await?;
            let options = Box::new(self.pools[server].current_options().await?);
            Ok(Chosen {
                options,
                servers,
                server,
            })
        })
    }

    /// Begins a transaction on the primary. `begin` must specify READ WRITE, so that a replica rejects it.
    pub(super) fn begin(
        &self,
        begin: &'static str,
    ) -> BoxFuture<'_, Result<Transaction<'static, sqlx::Postgres>, sqlx::Error>> {
        Box::pin(async move {
            if let Some(server) = self.current() {
                let begun = begin_on(&self.pools[server], begin).await;
                if begun.is_ok() || self.pools.len() == 1 {
                    return begun;
                }
            }
            begin_on(&self.pools[self.find().await?], begin).await
        })
    }

    fn current(&self) -> Option<usize> {
        match self.pools.len() {
            1 => Some(0),
            _ => self.primary().map(|primary| primary.server),
        }
    }

    /// Queries all servers concurrently to find the primary. A primary that has been replaced is never chosen again.
    async fn find(&self) -> Result<usize, sqlx::Error> {
        if self.pools.len() == 1 {
            return Ok(0);
        }
        let mut asked = FuturesUnordered::new();
        for (server, pool) in self.pools.iter().enumerate() {
            asked.push(async move { (server, as_primary(server, pool).await) });
        }
        let mut said = vec!["no answer".to_owned(); self.pools.len()];
        let mut primaries = Vec::new();
        let mut refusals = Vec::new();
        let mut deadline = Instant::now() + PATIENCE;
        while let Ok(Some((server, answer))) = timeout_at(deadline, asked.next()).await {
            match answer {
                Ok(Some(found)) if found.may_follow(*self.primary()) => {
                    primaries.push(found);
                    deadline = deadline.min(Instant::now() + AFTER_A_PRIMARY);
                }
                Ok(Some(_)) => said[server] = "a former primary".to_owned(),
                Ok(None) => said[server] = "a read-only replica".to_owned(),
                Err(error) => {
                    said[server] = error.to_string();
                    refusals.extend((!is_down(&error)).then_some(error));
                }
            }
        }
        if refusals.len() == self.pools.len() {
            // Every server returned an error that waiting will not fix, such as a wrong password.
            return Err(refusals.swap_remove(0));
        }
        let current = self.current();
        let best = primaries.into_iter().max_by_key(|found| {
            (
                found.timeline,
                found.is_writable,
                Some(found.server) == current,
            )
        });
        let best = best.ok_or_else(|| self.no_primary(&said))?;
        let mut primary = self.primary();
        // Another connection may have found a newer primary in the meantime.
        let chosen = primary
            .filter(|_| !best.may_follow(*primary))
            .unwrap_or(best);
        if primary
            .replace(chosen)
            .is_some_and(|before| before.server != chosen.server)
        {
            tracing::warn!(
                server = self.name(chosen.server),
                "another server has become the primary"
            );
        }
        Ok(chosen.server)
    }

    fn no_primary(&self, said: &[String]) -> sqlx::Error {
        let said = said
            .iter()
            .enumerate()
            .map(|(server, said)| format!("{} ({said})", self.name(server)));
        let said = Vec::from_iter(said).join(", ");
        io::Error::other(format!("no server accepts writes: {said}")).into()
    }

    fn name(&self, server: usize) -> String {
        let options = self.pools[server].connect_options();
        format!("{}:{}", options.get_host(), options.get_port())
    }

    /// No code panics while holding this lock.
    fn primary(&self) -> MutexGuard<'_, Option<Primary>> {
        self.primary.lock()
    }
}

impl Primary {
    /// Whether this primary may replace the known one. The same server always may, because `pg_upgrade` resets its timeline. An
    /// equal timeline is accepted, because two addresses may lead to one server.
    fn may_follow(self, known: Option<Self>) -> bool {
        let Some(known) = known else { return true };
        let timelines = self.timeline.zip(known.timeline);
        self.server == known.server || timelines.is_none_or(|(own, known)| own >= known)
    }
}

/// Closes the idle connections of the pool if one leads to a replica. The address may have pointed there only briefly, during a failover.
fn begin_on<'s>(
    server: &'s Connector,
    begin: &'static str,
) -> BoxFuture<'s, Result<Transaction<'static, sqlx::Postgres>, sqlx::Error>> {
    Box::pin(server.pooled(move |pool| {
        Box::pin(async move {
            match pool.begin_with(begin).await {
                Err(error) if is_replica(&error) => {}
                begun => return begun,
            }
            // sqlx returns the refused connection to the pool in the background, and offers no way to keep it.
            tokio::time::sleep(RETURN_TO_POOL).await;
            for mut connection in Vec::from_iter(std::iter::from_fn(|| pool.try_acquire())) {
                connection.close_on_drop();
            }
            pool.begin_with(begin).await
        })
    }))
}

/// Checks whether the server is a primary. Uses a dedicated connection, because a pool keeps retrying a refused connection.
async fn as_primary(server: usize, pool: &Connector) -> Result<Option<Primary>, sqlx::Error> {
    let mut connection = pool.connect().await?;
    let asked = sqlx::raw_sql(block!("sql/servers.sql", timeline)).fetch_one(&mut connection);
    let (is_replica, timeline) = match asked.await {
        Ok(row) => {
            let timeline: Option<i64> = row.try_get(0)?;
            (timeline.is_none(), timeline)
        }
        Err(error) if is_connection(&error) => return Err(error),
        Err(_) => {
            let asked = sqlx::raw_sql(block!("sql/servers.sql", is_replica));
            (asked.fetch_one(&mut connection).await?.try_get(0)?, None)
        }
    };
    let is_writable = !is_replica && sqlx::Postgres::is_writable(&mut connection).await?;
    // The server has already answered, so a failure to close does not matter.
    let _ = connection.close().await;
    Ok((!is_replica).then_some(Primary {
        timeline,
        is_writable,
        server,
    }))
}

/// One address for each host of the URL.
pub(in crate::store) fn addresses(url: &str) -> Result<Vec<PgConnectOptions>, sqlx::Error> {
    let start = url.find("://").map_or(0, |scheme| scheme + "://".len());
    let end = url[start..]
        .find(['/', '?', '#'])
        .map_or(url.len(), |end| start + end);
    let start = url[start..end]
        .rfind('@')
        .map_or(start, |user| start + user + 1);
    let before = &url[..start];
    let hosts = &url[start..end];
    let after = &url[end..];
    // If an `@` follows, the supposed hosts are part of a password, which must not appear in an error.
    if hosts.contains(',') && (after.contains('@') || hosts.split(',').any(str::is_empty)) {
        return Err(sqlx::Error::Configuration(
            "the URL's list of hosts is invalid".into(),
        ));
    }
    hosts
        .split(',')
        .map(|host| format!("{before}{host}{after}").parse())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::addresses;

    #[test]
    fn each_host_gets_the_rest_of_the_url() {
        let all =
            addresses("postgres://app:a,b@one:1,[::1]:2/shop?application_name=c,d").expect("a URL");
        let all = all
            .iter()
            .map(|one| (one.get_port(), one.get_username(), one.get_database()));
        assert_eq!(
            Vec::from_iter(all),
            [1, 2].map(|port| (port, "app", Some("shop")))
        );
    }

    #[test]
    fn invalid_host_lists_are_rejected() {
        for url in [
            "postgres://one,/shop",
            "postgres://app:1,sec/ret@one/shop",
            "postgres://one,two:x/shop",
        ] {
            assert!(addresses(url).is_err(), "{url}");
        }
    }
}

//! The servers that a URL names, and which of them is the primary. With one server nothing is asked.

use std::{
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use sqlx::{
    ConnectOptions as _, Connection as _, PgPool, Row as _, Transaction,
    postgres::{PgConnectOptions, PgPoolOptions},
};
use tokio::time::{Instant, timeout_at};

use super::super::{is_connection, is_down, sql::block};

/// How long a server may take to say what it is.
const PATIENCE: Duration = Duration::from_secs(5);

/// How long the others may take once one has said that it is a primary.
const AFTER_A_PRIMARY: Duration = Duration::from_millis(250);

/// A primary and its replicas, each with a pool.
#[derive(Debug)]
pub(in crate::store) struct Servers {
    pools: Vec<PgPool>,
    primary: Mutex<Option<Primary>>,
}

#[derive(Debug, Clone, Copy)]
struct Primary {
    /// Greater after each promotion. `None` if the server refuses to report it.
    timeline: Option<i64>,
    server: usize,
}

/// The server that was the primary when a connection was made.
#[derive(Debug)]
pub(super) struct Chosen {
    servers: Arc<Servers>,
    server: usize,
}

impl Chosen {
    pub(super) fn options(&self) -> Arc<PgConnectOptions> {
        self.servers.pools[self.server].connect_options()
    }

    /// Fails once another server was chosen, so that a relay does not claim at one and settle at the other.
    pub(super) fn check(&self) -> Result<(), sqlx::Error> {
        match self.servers.current() == Some(self.server) {
            true => Ok(()),
            false => Err(io::Error::other("another server has become the primary").into()),
        }
    }
}

impl Servers {
    /// At least one.
    pub(in crate::store) fn new(pools: Vec<PgPool>) -> Arc<Self> {
        let primary = Mutex::default();
        Arc::new(Self { pools, primary })
    }

    /// Those of a URL such as `postgres://app@one:5432,two:5432/shop`.
    pub(in crate::store) fn of_url(
        url: &str,
        mut pool: PgPoolOptions,
    ) -> Result<Arc<Self>, sqlx::Error> {
        let addresses = addresses(url)?;
        if addresses.len() > 1 {
            pool = pool.acquire_timeout(PATIENCE);
        }
        Ok(Self::at(addresses, &pool))
    }

    pub(super) fn at(addresses: Vec<PgConnectOptions>, pool: &PgPoolOptions) -> Arc<Self> {
        let pools = addresses
            .into_iter()
            .map(|address| pool.clone().connect_lazy_with(address));
        Self::new(pools.collect())
    }

    /// The address by which metrics know all of them.
    pub(super) fn first(&self) -> Arc<PgConnectOptions> {
        self.pools[0].connect_options()
    }

    /// Finds the primary, for a new connection.
    pub(super) async fn choose(self: &Arc<Self>) -> Result<Chosen, sqlx::Error> {
        let (servers, server) = (Arc::clone(self), self.find().await?);
        Ok(Chosen { servers, server })
    }

    /// The pool of the primary.
    pub(super) async fn pool(&self) -> Result<&PgPool, sqlx::Error> {
        Ok(&self.pools[self.find().await?])
    }

    /// Begins a transaction by a statement that says READ WRITE, which a replica refuses.
    pub(super) async fn begin(
        &self,
        begin: &'static str,
    ) -> Result<Transaction<'static, sqlx::Postgres>, sqlx::Error> {
        if let Some(server) = self.current() {
            let begun = self.pools[server].begin_with(begin).await;
            if begun.is_ok() || self.pools.len() == 1 {
                return begun;
            }
        }
        self.pool().await?.begin_with(begin).await
    }

    fn current(&self) -> Option<usize> {
        match self.pools.len() {
            1 => Some(0),
            _ => self.primary().map(|primary| primary.server),
        }
    }

    /// Asks all servers at once. A primary that another one has replaced is never chosen again.
    async fn find(&self) -> Result<usize, sqlx::Error> {
        if self.pools.len() == 1 {
            return Ok(0);
        }
        let mut asked = FuturesUnordered::new();
        for (server, pool) in self.pools.iter().enumerate() {
            asked.push(async move { (server, as_primary(server, pool).await) });
        }
        let mut said = vec!["no answer".to_owned(); self.pools.len()];
        let (mut primaries, mut refusals) = (Vec::new(), Vec::new());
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
            // Such as a wrong password, for which no relay should wait.
            return Err(refusals.swap_remove(0));
        }
        let current = self.current();
        let best = primaries
            .into_iter()
            .max_by_key(|found| (found.timeline, Some(found.server) == current));
        let best = best.ok_or_else(|| self.no_primary(&said))?;
        let mut primary = self.primary();
        // Another connection may have found a later one meanwhile.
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
        io::Error::other(format!("no server takes writes: {said}")).into()
    }

    fn name(&self, server: usize) -> String {
        let options = self.pools[server].connect_options();
        format!("{}:{}", options.get_host(), options.get_port())
    }

    /// No code panics while holding this lock.
    fn primary(&self) -> MutexGuard<'_, Option<Primary>> {
        self.primary.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Primary {
    /// The same server may begin its timelines anew, after `pg_upgrade`. Two addresses may lead to one server.
    fn may_follow(self, known: Option<Self>) -> bool {
        let Some(known) = known else { return true };
        let timelines = self.timeline.zip(known.timeline);
        self.server == known.server || timelines.is_none_or(|(own, known)| own >= known)
    }
}

/// Asks whether the server is a primary. Uses a connection of its own, since a pool keeps trying where nothing listens.
async fn as_primary(server: usize, pool: &PgPool) -> Result<Option<Primary>, sqlx::Error> {
    let mut connection = pool.connect_options().connect().await?;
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
    // It has answered.
    let _ = connection.close().await;
    Ok((!is_replica).then_some(Primary { timeline, server }))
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
    let (before, hosts, after) = (&url[..start], &url[start..end], &url[end..]);
    // With an `@` behind them, the hosts are a piece of a password, which errors must not name.
    if hosts.contains(',') && (after.contains('@') || hosts.split(',').any(str::is_empty)) {
        return Err(sqlx::Error::Configuration("not a list of hosts".into()));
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
    fn what_is_no_list_of_hosts_is_refused() {
        for url in [
            "postgres://one,/shop",
            "postgres://app:1,sec/ret@one/shop",
            "postgres://one,two:x/shop",
        ] {
            assert!(addresses(url).is_err(), "{url}");
        }
    }
}

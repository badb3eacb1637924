//! Detects the server's type and version, and builds the session settings for it.

use std::time::Duration;

use sqlx::{MySqlConnection, Row as _};

use super::super::Limits;
use crate::{Error, error::Context as _};

/// A server with a supported version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Server {
    MariaDb,
    MySql,
}

/// The first MariaDB version with SKIP LOCKED and JSON_TABLE.
const MARIADB: (u32, u32, u32) = (10, 6, 0);

/// The first MySQL version whose JSON_TABLE reads a JSON null as NULL.
const MYSQL: (u32, u32, u32) = (8, 0, 21);

/// The minimum `wait_timeout` in seconds, which is also the servers' default. It applies wherever [`MYSQL_IDLE`] does not, so that
/// idle sessions stay open.
const IDLE: u32 = 28_800;

/// MySQL has no timeout for idle transactions, so only `wait_timeout` frees the rows that a lost relay has locked. It is the statement's
/// limit plus these seconds, which keep a session open between heartbeats.
const MYSQL_IDLE: u64 = 15;

/// Engines that speak the protocol of MySQL: a part of the version in lower case, the engine's name, and the obstacle.
const OTHER_ENGINES: [(&str, &str, &str); 3] = [
    ("tidb", "TiDB", "takes no locks with SKIP LOCKED"),
    ("vitess", "Vitess", "lacks JSON_TABLE"),
    ("planetscale", "Vitess", "lacks JSON_TABLE"),
];

impl Server {
    /// Queries the server's version, and fails if it is too old or another engine.
    pub(super) async fn of(connection: &mut MySqlConnection) -> Result<Self, Error> {
        const OPERATION: &str = "reading the server's version";
        let row = sqlx::query("SELECT VERSION()").fetch_one(connection).await;
        let text: String = row.and_then(|row| row.try_get(0)).context(OPERATION)?;
        Self::parse(&text)
    }

    fn parse(text: &str) -> Result<Self, Error> {
        let lower = text.to_ascii_lowercase();
        let other = OTHER_ENGINES.iter().find(|(mark, ..)| lower.contains(mark));
        if let Some((_, engine, obstacle)) = other {
            return Err(Error::config(format!(
                "the server is {engine}, which {obstacle}, so relays cannot claim messages from it; use MySQL or MariaDB"
            )));
        }
        let (server, name, oldest) = if lower.contains("mariadb") {
            (Self::MariaDb, "MariaDB", MARIADB)
        } else {
            (Self::MySql, "MySQL", MYSQL)
        };
        // MariaDB may add this prefix to its version, for replicas that reject higher version numbers.
        let numbers = text.trim_prefix("5.5.5-");
        let mut numbers = numbers
            .split(|c: char| !c.is_ascii_digit())
            .map(|number| number.parse().unwrap_or(0));
        let mut next = || numbers.next().unwrap_or(0);
        let version = (next(), next(), next());
        if version < oldest {
            let (major, minor, patch) = oldest;
            return Err(Error::config(format!(
                "the server is {name} {}, which lacks features that the outbox needs, such as FOR UPDATE SKIP LOCKED; \
                 use {name} {major}.{minor}.{patch} or later",
                text.trim_prefix("5.5.5-")
            )));
        }
        Ok(server)
    }

    /// Returns the SQL that configures a relay's session, overriding the defaults of the server and the account.
    pub(super) fn settings(self, limits: Limits) -> String {
        let seconds = |limit: Duration| limit.as_secs().max(1);
        let idle = match self {
            Self::MySql if limits.is_replaceable => (seconds(limits.statement) + MYSQL_IDLE)
                .min(IDLE.into())
                .to_string(),
            _ => format!("CAST(GREATEST(@@SESSION.wait_timeout, {IDLE}) AS SIGNED)"),
        };
        let mut sql = format!(
            // At REPEATABLE READ, a claim would lock the gaps between rows, which would block publishers.
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED; \
             SET SESSION TRANSACTION READ WRITE; \
             SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', \
             autocommit = 1, sql_safe_updates = 0, innodb_lock_wait_timeout = {}, wait_timeout = {idle}",
            seconds(limits.lock)
        );
        match self {
            Self::MariaDb => {
                // That cache creates a temporary table for each subquery of a probe, and no subquery runs twice with the same values.
                sql += ", optimizer_switch = 'subquery_cache=off'";
                // A list of 1,000 ids would become a subquery, for which the server may scan and lock the whole table.
                sql += ", in_predicate_conversion_threshold = 0";
                // A claim reads the index before it locks a row, and would fail if a competing claim had changed the row. The condition
                // covers the versions that have this setting on by default. Any other server that has it on repeats such a claim.
                sql += " /*M!110402 , innodb_snapshot_isolation = OFF */";
                sql += &format!(
                    ", max_statement_time = {:.3}, idle_transaction_timeout = {}",
                    limits.statement.as_secs_f64().max(0.001),
                    seconds(limits.statement)
                );
            }
            // This limit applies only to reads. Other statements are timed out by the relay.
            Self::MySql => {
                sql += &format!(
                    ", max_execution_time = {}",
                    limits.statement.as_millis().max(1)
                );
            }
        }
        sql
    }
}

#[cfg(test)]
mod tests {
    use super::Server;

    #[test]
    fn version_text_distinguishes_mariadb_from_mysql() {
        for text in [
            "10.6.0-MariaDB",
            "5.5.5-10.11.6-MariaDB-0+deb12u1",
            "11.4.2-MariaDB-log",
        ] {
            assert_eq!(Server::parse(text).ok(), Some(Server::MariaDb), "{text}");
        }
        for text in ["8.0.21", "8.4.0-log", "9.1.0"] {
            assert_eq!(Server::parse(text).ok(), Some(Server::MySql), "{text}");
        }
    }

    #[test]
    fn unsupported_server_versions_are_rejected() {
        let refused = |text: &str| Server::parse(text).expect_err(text).to_string();
        assert!(
            refused("10.5.27-MariaDB-log")
                .starts_with("the server is MariaDB 10.5.27-MariaDB-log,")
        );
        assert!(refused("5.5.5-10.5.9-MariaDB").ends_with("use MariaDB 10.6.0 or later"));
        assert!(refused("8.0.20").ends_with("use MySQL 8.0.21 or later"));
        assert!(refused("8.0.11-TiDB-v8.5.3").starts_with("the server is TiDB,"));
        assert!(refused("8.0.23-PlanetScale").starts_with("the server is Vitess,"));
        assert!(refused("5.7.44").starts_with("the server is MySQL 5.7.44,"));
    }
}

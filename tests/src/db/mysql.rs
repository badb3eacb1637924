//! A private database on the MariaDB or MySQL server that `OUTBOX_TEST_MARIADB` names.

use std::str::FromStr;

use sqlx::{
    AssertSqlSafe, Connection as _, MySqlConnection, MySqlPool,
    mysql::{MySqlConnectOptions, MySqlPoolOptions},
};
use uuid::Uuid;

use super::POOL;

/// Makes double quotes delimit identifiers and turns off escapes in strings, as on the other databases, and lets
/// [`Db::numbers`](super::Db::numbers) generate long sequences. Each server executes one of the two conditional comments.
const SESSION: &str = "SET SESSION sql_mode = CONCAT(@@sql_mode, ',ANSI_QUOTES,NO_BACKSLASH_ESCAPES') \
    /*M!, max_recursive_iterations = 10000000 */ /*!80017 , cte_max_recursion_depth = 10000000 */";

/// The setting that the manual requires before printed migration scripts, on the versions of MySQL that need it.
pub const BEFORE_MYSQL_SCRIPTS: &str = "SET SESSION sql_mode = \
    IF(VERSION() >= '8.0' AND VERSION() < '8.0.28', REPLACE(@@sql_mode, 'NO_ZERO_DATE', ''), @@sql_mode)";

/// See [`Db::Mysql`](super::Db::Mysql).
#[derive(Debug, Clone)]
pub struct MysqlDb {
    /// The application's pool.
    pub pool: MySqlPool,
    /// The pool for the test's own queries.
    pub(super) direct: MySqlPool,
    pub(super) server: String,
    pub(super) name: String,
}

impl MysqlDb {
    pub(super) async fn create() -> Self {
        let server = std::env::var("OUTBOX_TEST_MARIADB")
            .expect("OUTBOX_TEST_MARIADB names no server; run ./scripts/test, which starts one");
        Self::create_on(server).await
    }

    /// Creates a database that defaults to a legacy character set, as many real databases do.
    pub(super) async fn create_on(server: String) -> Self {
        let name = format!("outbox_test_{}", Uuid::now_v7().simple());
        let mut admin = Self::admin(&server).await;
        let create = format!("CREATE DATABASE {name} CHARACTER SET utf8mb3");
        sqlx::raw_sql(AssertSqlSafe(create))
            .execute(&mut admin)
            .await
            .expect("the database is created");
        admin.close().await.expect("the connection closes");
        Self::at(server, name)
    }

    pub(super) fn at(server: String, name: String) -> Self {
        let options = Self::options(&server).database(&name);
        // The direct pool is separate, so that a test can disrupt the application's sessions freely.
        Self {
            direct: Self::direct_pool(options.clone()),
            pool: Self::pool(options, POOL),
            server,
            name,
        }
    }

    pub(super) fn options(server: &str) -> MySqlConnectOptions {
        MySqlConnectOptions::from_str(server).expect("a URL of MySQL")
    }

    pub(crate) async fn admin(server: &str) -> MySqlConnection {
        MySqlConnection::connect(server)
            .await
            .expect("the server of OUTBOX_TEST_MARIADB answers")
    }

    pub(super) fn pool(options: MySqlConnectOptions, connections: u32) -> MySqlPool {
        Self::pool_with(options, connections, &[SESSION])
    }

    /// The same database through a pool whose sessions also run this statement.
    pub(super) fn with_session(&self, statement: &str) -> Self {
        let options = (*self.pool.connect_options()).clone();
        Self {
            pool: Self::pool_with(options, POOL, &[SESSION, statement]),
            ..self.clone()
        }
    }

    pub(super) fn direct_pool(options: MySqlConnectOptions) -> MySqlPool {
        Self::pool_with(options, POOL, &[SESSION, BEFORE_MYSQL_SCRIPTS])
    }

    fn pool_with(options: MySqlConnectOptions, connections: u32, settings: &[&str]) -> MySqlPool {
        let settings = settings.join("; ");
        MySqlPoolOptions::new()
            .max_connections(connections)
            .after_connect(move |connection, _| {
                let sql = sqlx::raw_sql(AssertSqlSafe(settings.clone()));
                Box::pin(async move { sql.execute(connection).await.map(|_| ()) })
            })
            .connect_lazy_with(options)
    }
}

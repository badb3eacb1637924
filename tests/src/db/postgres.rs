//! A private database on the server that `OUTBOX_TEST_POSTGRES` names.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    str::FromStr,
};

use sqlx::{
    AssertSqlSafe, Connection as _, PgConnection, PgPool,
    postgres::{PgConnectOptions, PgPoolOptions},
};
use tokio::sync::OnceCell;
use uuid::Uuid;

use super::POOL;

/// See [`Db::Postgres`](super::Db::Postgres).
#[derive(Debug, Clone)]
pub struct PostgresDb {
    /// The application's pool.
    pub pool: PgPool,
    /// The pool for the test's own queries.
    pub(super) direct: PgPool,
    /// The application's pool goes through a pooler in transaction mode.
    pub(super) pooled: bool,
    pub(super) server: String,
    pub(super) name: String,
}

impl PostgresDb {
    pub(super) async fn fresh() -> Self {
        static TEMPLATE: OnceCell<String> = OnceCell::const_new();
        Self::create(Some(TEMPLATE.get_or_init(Self::template).await)).await
    }

    /// The name of a migrated database to copy. Each test runs in a process of its own, so the processes share the template
    /// through the server. Its name depends on the build of the test program and on the mutant that `scripts/mutants` selects,
    /// because either may change the migrations.
    async fn template() -> String {
        let program = std::env::current_exe().expect("a test knows its own path");
        let built = program.metadata().and_then(|file| file.modified());
        let mut hasher = DefaultHasher::new();
        (program, built.expect("the program's time")).hash(&mut hasher);
        std::env::var_os("OUTBOX_MUTANT").hash(&mut hasher);
        let template = format!("outbox_template_{:x}", hasher.finish());

        let mut admin = Self::admin(&Self::server()).await;
        let mut finds = async |sql: String| {
            let rows = sqlx::raw_sql(AssertSqlSafe(sql))
                .fetch_all(&mut admin)
                .await;
            !rows.expect("the template is prepared").is_empty()
        };
        // The lock is released when the connection closes.
        finds(format!("SELECT pg_advisory_lock(hashtext('{template}'))")).await;
        if !finds(format!(
            "SELECT 1 FROM pg_database WHERE datname = '{template}'"
        ))
        .await
        {
            let db = Self::create(None).await;
            super::plain_outbox()
                .migrate(&db.pool)
                .await
                .expect("the template is migrated");
            db.pool.close().await;
            finds(format!("ALTER DATABASE {} RENAME TO {template}", db.name)).await;
        }
        admin.close().await.expect("the connection closes");
        template
    }

    fn server() -> String {
        std::env::var("OUTBOX_TEST_POSTGRES")
            .expect("OUTBOX_TEST_POSTGRES names no server; run ./scripts/test, which starts one")
    }

    pub(super) fn url_of_the_pooler(&self) -> String {
        let pooler = std::env::var("OUTBOX_TEST_POOLER")
            .expect("OUTBOX_TEST_POOLER names no pooler; run ./scripts/test, which starts one");
        with_name(&pooler, &self.name)
    }

    pub(super) fn through_the_pooler(self) -> Self {
        let options = PgConnectOptions::from_str(&self.url_of_the_pooler())
            .expect("a URL of Postgres")
            // PgBouncer rejects this session parameter.
            .extra_float_digits(None);
        Self {
            pool: Self::pool(options, POOL),
            pooled: true,
            ..self
        }
    }

    pub(super) async fn create(template: Option<&str>) -> Self {
        Self::create_on(Self::server(), template).await
    }

    pub(super) async fn create_on(server: String, template: Option<&str>) -> Self {
        let name = format!("outbox_test_{}", Uuid::now_v7().simple());
        let mut admin = Self::admin(&server).await;
        let create = format!(
            "CREATE DATABASE {name} TEMPLATE {}",
            template.unwrap_or("template0")
        );
        sqlx::raw_sql(AssertSqlSafe(create))
            .execute(&mut admin)
            .await
            .expect("the database is created");
        admin.close().await.expect("the connection closes");
        let options =
            PgConnectOptions::from_str(&with_name(&server, &name)).expect("a URL of Postgres");
        Self::at(options, server, name)
    }

    pub(super) fn at(options: PgConnectOptions, server: String, name: String) -> Self {
        let pool = Self::pool(options, POOL);
        Self {
            direct: pool.clone(),
            pool,
            pooled: false,
            server,
            name,
        }
    }

    pub(super) async fn admin(server: &str) -> PgConnection {
        PgConnection::connect(server)
            .await
            .expect("the server of OUTBOX_TEST_POSTGRES answers")
    }

    /// The database's name, for `ALTER DATABASE`.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn pool(options: PgConnectOptions, connections: u32) -> PgPool {
        PgPoolOptions::new()
            .max_connections(connections)
            .connect_lazy_with(options)
    }
}

/// The server's URL with another database in it.
pub(super) fn with_name(server: &str, name: &str) -> String {
    let (address, options) = match server.split_once('?') {
        Some((address, options)) => (address, format!("?{options}")),
        None => (server, String::new()),
    };
    let host = address
        .rsplit_once('/')
        .expect("the URL of OUTBOX_TEST_POSTGRES names a database")
        .0;
    format!("{host}/{name}{options}")
}

//! Postgres 14 and later.

mod amend;
mod claim;
mod dead_letters;
mod erase;
mod indexes;
mod journal;
mod lanes;
mod listed;
mod migrate;
mod notify;
mod publish;
mod purge;
mod register;
mod rights;
mod row_security;
mod servers;
mod session;
mod settle;
mod signals;
mod stats;
mod story;
mod subscribers;
mod survey;
#[cfg(feature = "testing")]
mod testing;
mod values;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::{
    AssertSqlSafe, Transaction,
    postgres::{PgArguments, PgPoolOptions, PgRow},
};

#[cfg(feature = "testing")]
pub(super) use self::testing::waiting;
pub(super) use self::{
    amend::amend,
    journal::note,
    publish::insert,
    servers::{Servers, addresses},
};
use self::{session::Connected, signals::Signals};
use super::{
    Admin, Limits, ListenerAddress, ListenerFactory, MigrationScript, MissingRights, Prepared,
    Session, Settings, Store, Uses, Version,
};
use crate::Error;

/// The rendered SQL of one outbox.
#[derive(Debug)]
pub(super) struct Statements {
    publish: publish::Statements,
    claim: claim::Statements,
    listed: listed::Statements,
    settle: settle::Statements,
    lanes: lanes::Statements,
    amend: amend::Statements,
    dead_letters: dead_letters::Statements,
    erase: erase::Statements,
    journal: journal::Statements,
    purge: purge::Statements,
    register: register::Statements,
    stats: stats::Statements,
    story: story::Statements,
    subscribers: subscribers::Statements,
    #[cfg(feature = "testing")]
    testing: testing::Statements,
}

/// The schema that stands in the SQL's text.
const DEFAULT_SCHEMA: &str = "public";

impl Statements {
    pub(super) fn new(settings: &Settings) -> Self {
        let table = &settings.table;
        let render = |sql: &str| -> Arc<str> { table.render(sql, DEFAULT_SCHEMA).into() };
        let signals = Signals::of(table);
        Self {
            publish: publish::Statements::new(render, signals, settings.captured),
            claim: claim::Statements::new(render),
            listed: listed::Statements::new(render),
            settle: settle::Statements::new(render),
            lanes: lanes::Statements::new(render).joined(),
            amend: amend::Statements::new(render, signals),
            dead_letters: dead_letters::Statements::new(render, signals),
            erase: erase::Statements::new(render),
            journal: journal::Statements::new(render),
            purge: purge::Statements::new(render),
            register: register::Statements::new(render),
            stats: stats::Statements::new(render),
            story: story::Statements::new(render),
            subscribers: subscribers::Statements::new(render, signals),
            #[cfg(feature = "testing")]
            testing: testing::Statements::new(render),
        }
    }
}

/// An outbox in Postgres.
#[derive(Debug)]
pub(super) struct Postgres {
    outbox: Prepared,
    servers: Arc<Servers>,
}

impl Postgres {
    pub(super) fn new(outbox: &Prepared, servers: Arc<Servers>) -> Self {
        Self {
            outbox: outbox.clone(),
            servers,
        }
    }

    fn statements(&self) -> &Statements {
        self.outbox.postgres()
    }

    /// A transaction on one of the pool's connections, for the operator's statements. As a relay's, they find their rows
    /// by an index, whatever the statistics say. Their filters are optional: a plan for the ones that are given is worth
    /// its making.
    async fn begin(&self) -> Result<Transaction<'_, sqlx::Postgres>, sqlx::Error> {
        const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; SET LOCAL jit = off; \
            SET LOCAL plan_cache_mode = force_custom_plan; SET LOCAL enable_seqscan = off; \
            SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off";
        self.servers.begin(BEGIN).await
    }

    /// Runs one statement in a transaction of its own.
    async fn run(&self, query: Query) -> Result<Vec<PgRow>, sqlx::Error> {
        let mut tx = self.begin().await?;
        let rows = query.fetch_all(&mut *tx).await?;
        tx.commit().await?;
        Ok(rows)
    }
}

type Query = sqlx::query::Query<'static, sqlx::Postgres, PgArguments>;

/// A statement of ours. Through a pooler in transaction mode it must not outlive its transaction.
fn query(outbox: &Prepared, sql: &Arc<str>) -> Query {
    sqlx::query(AssertSqlSafe(Arc::clone(sql))).persistent(!outbox.settings().transaction_pooling)
}

/// A statement of ours on a publisher's connection, whose planner has its own settings: it is planned for the table as it
/// is now. A plan that was made while the table was empty reads all of it.
fn planned_now(outbox: &Prepared, sql: &Arc<str>) -> Query {
    query(outbox, sql).persistent(false)
}

#[async_trait]
impl Store for Postgres {
    fn admin(&self) -> &dyn Admin {
        self
    }

    fn place(&self) -> String {
        let options = self.servers.first();
        let database = options.get_database().unwrap_or_default();
        let table = self
            .outbox
            .settings()
            .table
            .render(r#""public"."outbox""#, DEFAULT_SCHEMA);
        format!(
            "{}:{}/{database} {table}",
            options.get_host(),
            options.get_port()
        )
    }

    async fn migrate(&self) -> Result<(), Error> {
        migrate::migrate(self).await
    }

    fn migration_scripts(&self) -> Vec<MigrationScript> {
        migrate::scripts(&self.outbox.settings().table)
    }

    async fn migrate_inbox(&self) -> Result<(), Error> {
        migrate::migrate_inbox(self).await
    }

    async fn check_inbox(&self) -> Result<(), Error> {
        rights::check_inbox(self).await
    }

    fn inbox_script(&self) -> String {
        migrate::inbox_script(&self.outbox.settings().table)
    }

    fn plain_sql(&self) -> String {
        publish::plain_sql(&self.outbox)
    }

    async fn versions(&self) -> Result<Vec<Version>, Error> {
        migrate::versions(self).await
    }

    async fn missing_rights(&self, uses: Uses) -> Result<Option<MissingRights>, Error> {
        rights::missing(self, uses).await
    }

    async fn check_row_security(&self, uses: Uses) -> Result<(), Error> {
        row_security::check(self, uses).await
    }

    async fn open(&self, limits: Limits) -> Result<Box<dyn Session>, Error> {
        let session = Connected::open(&self.outbox, &self.servers, limits).await?;
        Ok(Box::new(session))
    }

    fn watch_interval(&self) -> Option<Duration> {
        None
    }

    fn listeners(&self, address: &ListenerAddress) -> Result<Arc<dyn ListenerFactory>, Error> {
        Ok(Arc::new(notify::Listeners {
            servers: Servers::at(address.postgres()?, &PgPoolOptions::new()),
            signals: Signals::of(&self.outbox.settings().table),
        }))
    }

    #[cfg(feature = "testing")]
    fn testing(&self) -> &dyn super::testing::Testing {
        self
    }
}

//! Postgres 14 and later.
//!
//! Four choices shape its statements:
//!
//! * Claims update indexed columns. That rules out in-place (HOT) updates, but stays fast while another transaction holds a snapshot.
//! * Delivered rows are deleted by default, because keeping them lowers throughput as the table grows.
//! * The relay leaves `synchronous_commit` on, or a database crash could lose the record of an attempt.
//! * Triggers validate the rows, because Postgres prepares every CHECK constraint again for each statement.

mod catalog;
mod claim;
mod connect;
mod engine;
mod group_claim;
mod in_order;
mod lanes;
mod listed;
mod migrate;
mod notify;
mod partitions;
mod privileges;
mod publish;
mod row_security;
mod scripts;
mod servers;
mod session;
mod settings;
mod settle;
mod signals;
mod subscribers;
#[cfg(feature = "testing")]
mod testing;
mod values;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::{
    AssertSqlSafe, Transaction,
    postgres::{PgArguments, PgRow},
};

#[cfg(feature = "testing")]
pub(super) use self::testing::{enforce, take_one};
pub(super) use self::{
    publish::insert,
    servers::{Servers, addresses},
    values::bind,
};
use self::{session::Connected, signals::Signals};
use super::{
    Admin, Dialect, Limits, ListenerAddress, ListenerFactory, Migrated, MissingPrivileges,
    Prepared, Session, Settings, Store, Uses, Version, pool::Database, sql::expand,
};
use crate::Error;

/// The rendered SQL of one outbox.
#[derive(Debug)]
pub(super) struct Statements {
    publish: publish::Statements,
    claim: claim::Statements,
    claim_forms: claim::Forms,
    listed: listed::Statements,
    settle: settle::Statements,
    lanes: lanes::Statements,
    in_order: in_order::Statements,
    subscribers: subscribers::Statements,
    #[cfg(feature = "testing")]
    testing: testing::Statements,
}

/// The schema name used in the SQL files.
const DEFAULT_SCHEMA: &str = "public";

impl Statements {
    pub(super) fn new(settings: &Settings) -> Self {
        let table = &settings.table;
        let render = |sql: &str| -> Arc<str> {
            table
                .render(&expand(sql, Dialect::Postgres), DEFAULT_SCHEMA)
                .into()
        };
        let signals = Signals::of(table);
        Self {
            publish: publish::Statements::new(render, signals, settings.captured),
            claim: claim::Statements::new(render),
            claim_forms: claim::Forms::new(render),
            listed: listed::Statements::new(render),
            settle: settle::Statements::new(render),
            lanes: lanes::Statements::new(render),
            in_order: in_order::Statements::new(render, signals),
            subscribers: subscribers::Statements::new(render),
            #[cfg(feature = "testing")]
            testing: testing::Statements::new(render),
        }
    }
}

/// An outbox in Postgres.
#[derive(Debug)]
pub(super) struct Postgres {
    admin: Admin,
    outbox: Prepared,
    servers: Arc<Servers>,
}

impl Postgres {
    pub(super) fn new(outbox: &Prepared, servers: Arc<Servers>) -> Self {
        Self {
            admin: Admin::new(outbox, Database::Postgres(Arc::clone(&servers))),
            outbox: outbox.clone(),
            servers,
        }
    }

    /// Runs one statement in a transaction of its own.
    async fn run(&self, query: Query) -> Result<Vec<PgRow>, sqlx::Error> {
        let mut tx = begin(&self.servers).await?;
        let rows = query.fetch_all(&mut *tx).await?;
        tx.commit().await?;
        Ok(rows)
    }
}

/// Begins a transaction on a pooled connection, for an operator's call. The settings make its statements use an index regardless of
/// the statistics, as a relay's statements do. Their filters are optional, so planning for the actual values is worth the cost.
pub(super) async fn begin(
    servers: &Servers,
) -> Result<Transaction<'static, sqlx::Postgres>, sqlx::Error> {
    const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; SET LOCAL jit = off; \
        SET LOCAL plan_cache_mode = force_custom_plan; SET LOCAL enable_seqscan = off; \
        SET LOCAL enable_bitmapscan = off; SET LOCAL enable_sort = off";
    servers.begin(BEGIN).await
}

type Query = sqlx::query::Query<'static, sqlx::Postgres, PgArguments>;

/// Builds a query. Behind a transaction pooler, its prepared statement must not outlive the transaction, so it is not cached.
fn query(outbox: &Prepared, sql: &Arc<str>) -> Query {
    sqlx::query(AssertSqlSafe(Arc::clone(sql))).persistent(!outbox.settings().transaction_pooling)
}

/// Builds a query that is planned again each time, for use on a publisher's connection, where the planner settings are the
/// application's. A cached plan from when the table was empty would scan the whole table.
fn planned_now(outbox: &Prepared, sql: &Arc<str>) -> Query {
    query(outbox, sql).persistent(false)
}

#[async_trait]
impl Store for Postgres {
    fn admin(&self) -> &Admin {
        &self.admin
    }

    fn catalog(&self) -> Option<&dyn super::Catalog> {
        Some(self)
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

    async fn migrate(&self) -> Result<Migrated, Error> {
        migrate::migrate(self).await
    }

    fn script(&self, change: super::TableChange<'_>) -> Result<String, Error> {
        scripts::script(&self.outbox.settings().table, change)
    }

    async fn check_capture(&self) -> Result<(), Error> {
        migrate::check_capture(self).await
    }

    async fn migrate_inbox(&self) -> Result<(), Error> {
        migrate::migrate_inbox(self).await
    }

    async fn check_inbox(&self) -> Result<(), Error> {
        privileges::check_inbox(self).await
    }

    fn plain_sql(&self) -> String {
        let settings = self.outbox.settings();
        let statements = publish::plain_sql(&self.outbox);
        if settings.wake && !settings.captured {
            statements + &migrate::publish_function(&settings.table)
        } else {
            statements
        }
    }

    async fn versions(&self) -> Result<Vec<Version>, Error> {
        migrate::versions(self).await
    }

    async fn missing_privileges(&self, uses: Uses) -> Result<Option<MissingPrivileges>, Error> {
        privileges::missing(self, uses).await
    }

    async fn check_access(&self, uses: Uses) -> Result<(), Error> {
        engine::check(self, "checking the outbox's tables").await?;
        row_security::check(self, uses).await?;
        partitions::check(self).await
    }

    async fn open(&self, limits: Limits) -> Result<Box<dyn Session>, Error> {
        let session = Connected::open(&self.outbox, &self.servers, limits).await?;
        Ok(Box::new(session))
    }

    fn has_row_locks(&self) -> bool {
        true
    }

    fn has_parallel_claims(&self) -> bool {
        true
    }

    fn has_merged_claims(&self) -> bool {
        true
    }

    fn has_unprobed_claims(&self) -> bool {
        true
    }

    fn watch_interval(&self) -> Option<Duration> {
        None
    }

    fn listeners(&self, address: &ListenerAddress) -> Result<Arc<dyn ListenerFactory>, Error> {
        Ok(Arc::new(notify::Listeners {
            servers: address.servers(self.servers.provider())?,
            signals: Signals::of(&self.outbox.settings().table),
        }))
    }
}

//! A connection of a relay's own.
//!
//! Directly, a session is told once how it is to behave, and each statement is a transaction by itself: one
//! round trip. Through a pooler no session stays the same, so that each transaction is told again.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::StreamExt as _;
use sqlx::{
    AssertSqlSafe, ConnectOptions as _, Connection as _, Either, Executor as _, PgConnection,
    Transaction,
    postgres::{PgConnectOptions, PgRow},
};
use uuid::Uuid;

use super::{
    super::{Access, Executor, Limits, On, Prepared, Session, admin::Connection},
    Query, notify,
    servers::{Chosen, Servers},
    signals,
};
use crate::{Error, error::Context as _};

pub(super) struct Connected {
    pub(super) outbox: Prepared,
    connection: PgConnection,
    server: Chosen,
    begin: Arc<str>,
}

/// What would be the default of a role or a database is made for interactive use, or for statements that look
/// at many rows. Ours find few by an index: another plan is a mistake of the statistics, which lag behind a
/// table that is empty now and full in a second; and none is worth to be planned again each time, or to be
/// compiled.
const PLANS: [(&str, &str); 5] = [
    ("plan_cache_mode", "force_generic_plan"),
    ("enable_seqscan", "off"),
    ("enable_bitmapscan", "off"),
    ("enable_sort", "off"),
    ("jit", "off"),
];

/// A relay has nothing to say for as long as nothing is published. The server does not end its sessions for that, and
/// asks in time whether they live: by that no network forgets them.
const IDLE: [(&str, &str); 2] = [("idle_session_timeout", "0"), ("tcp_keepalives_idle", "60")];

/// By this a session shows that it was told.
const MARK: (&str, &str) = ("outbox.session", "direct");

impl Connected {
    pub(super) async fn open(
        outbox: &Prepared,
        servers: &Arc<Servers>,
        limits: Limits,
    ) -> Result<Self, Error> {
        let server = servers.choose().await.context(CONNECTING)?;
        let options: &PgConnectOptions = &server.options();
        let millis = |limit: Duration| limit.as_millis().max(1).to_string();
        let limits = [
            ("statement_timeout", millis(limits.statement)),
            ("lock_timeout", millis(limits.lock)),
            (
                "idle_in_transaction_session_timeout",
                millis(limits.statement),
            ),
        ];
        let settings = PLANS.map(|(name, value)| (name, value.to_owned()));
        let settings = settings.into_iter().chain(limits);
        if outbox.settings().transaction_pooling {
            let begin = settings.fold(
                "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE".to_owned(),
                |begin, (name, value)| format!("{begin}; SET LOCAL {name} = {value}"),
            );
            return Ok(Self {
                outbox: outbox.clone(),
                connection: options.connect().await.context(CONNECTING)?,
                server,
                begin: begin.into(),
            });
        }
        let isolation = [
            ("default_transaction_isolation", "read committed"),
            ("default_transaction_read_only", "off"),
            MARK,
        ];
        let options = options
            .clone()
            .options(isolation)
            .options(IDLE)
            .options(settings);
        let mut connection = match options.connect().await {
            Err(error) if notify::refuses_settings(&error) => return Err(pooled()),
            connected => connected.context(CONNECTING)?,
        };
        let mark: Option<String> =
            sqlx::query_scalar("SELECT current_setting('outbox.session', true)")
                .persistent(false)
                .fetch_one(&mut connection)
                .await
                .context(CONNECTING)?;
        if mark.as_deref() != Some(MARK.1) {
            return Err(pooled());
        }
        Ok(Self {
            outbox: outbox.clone(),
            connection,
            server,
            begin: "BEGIN".into(),
        })
    }

    /// Runs one statement as a transaction of its own.
    pub(super) async fn run(&mut self, statement: Query) -> Result<Vec<PgRow>, sqlx::Error> {
        if self.outbox.settings().transaction_pooling {
            return self.run_together(vec![statement]).await;
        }
        self.server.check()?;
        statement.fetch_all(&mut self.connection).await
    }

    /// The same for many rows: each is read as it arrives, and its memory serves the next ones. They count only if this succeeds.
    pub(super) async fn run_for_each(
        &mut self,
        statement: Query,
        mut read: impl FnMut(&PgRow) -> Result<(), sqlx::Error>,
    ) -> Result<(), sqlx::Error> {
        if self.outbox.settings().transaction_pooling {
            return self.run(statement).await?.iter().try_for_each(read);
        }
        self.server.check()?;
        let mut answers = self.connection.fetch_many(statement);
        let mut result = Ok(());
        // To the end in any case: a server whose answer is not read keeps the rows locked.
        while let Some(answer) = answers.next().await {
            if let Either::Right(row) = answer? {
                result = result.and_then(|()| read(&row));
            }
        }
        result
    }

    /// Runs a statement that returns one row.
    pub(super) async fn run_for_one(&mut self, statement: Query) -> Result<PgRow, sqlx::Error> {
        self.run(statement)
            .await?
            .pop()
            .ok_or(sqlx::Error::RowNotFound)
    }

    /// Runs statements as one transaction; all that they return.
    pub(super) async fn run_all(
        &mut self,
        mut statements: Vec<Query>,
    ) -> Result<Vec<PgRow>, sqlx::Error> {
        match statements.pop() {
            None => Ok(Vec::new()),
            Some(statement) if statements.is_empty() => self.run(statement).await,
            Some(last) => {
                statements.push(last);
                self.run_together(statements).await
            }
        }
    }

    async fn run_together(&mut self, statements: Vec<Query>) -> Result<Vec<PgRow>, sqlx::Error> {
        let mut tx = self.begin().await?;
        let mut rows = Vec::new();
        for statement in statements {
            rows.append(&mut statement.fetch_all(&mut *tx).await?);
        }
        tx.commit().await?;
        Ok(rows)
    }

    /// A transaction of more than one statement.
    pub(super) async fn begin(&mut self) -> Result<Transaction<'_, sqlx::Postgres>, sqlx::Error> {
        self.server.check()?;
        let begin = Arc::clone(&self.begin);
        self.connection.begin_with(AssertSqlSafe(begin)).await
    }
}

const CONNECTING: &str = "connecting the relay";

fn pooled() -> Error {
    Error::config(
        "the relay is connected through a transaction pooler, which does not keep session settings: \
         build the outbox with `Outbox::builder().transaction_pooling(true)`, or give the relay a pool with the \
         direct address",
    )
}

#[async_trait]
impl Session for Connected {
    async fn ping(&mut self) -> Result<(), sqlx::Error> {
        self.connection.ping().await
    }

    async fn close(self: Box<Self>) {
        // Whether the server still listens makes no difference any more.
        let _ = self.connection.close().await;
    }

    async fn executor(&mut self, access: Access) -> Result<Executor<'_>, sqlx::Error> {
        let outbox = self.outbox.clone();
        if access == Access::Transaction || outbox.settings().transaction_pooling {
            return Ok(Executor::new(
                &outbox,
                Connection::Postgres(self.begin().await?),
            ));
        }
        self.server.check()?;
        Ok(Executor::borrowing(
            &outbox,
            On::Postgres(&mut self.connection),
        ))
    }

    async fn test_listeners(&mut self, test: Uuid) -> Result<(), sqlx::Error> {
        let notify = signals::notify(&self.outbox, signals::test_payload(test));
        self.run(notify).await.map(drop)
    }
}

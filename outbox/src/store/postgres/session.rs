//! A relay's dedicated connection.
//!
//! On a direct connection, the session is configured once, and each statement is its own transaction, which takes one round trip.
//! Behind a transaction pooler, the session can change between transactions, so each transaction applies the settings again.

use std::{
    sync::{Arc, Once},
    time::Duration,
};

use async_trait::async_trait;
use futures_util::{StreamExt as _, future::BoxFuture};
use sqlx::{
    AssertSqlSafe, ConnectOptions as _, Connection as _, Either, Executor as _, PgConnection,
    Transaction, postgres::PgRow,
};
use uuid::Uuid;

use super::{
    super::{
        Access, Executor, Limits, On, Prepared, ServerId, ServerStatus, Session,
        portable::Connection,
    },
    Query,
    connect::status,
    servers::{Chosen, Servers},
    settings::SessionSettings,
    signals,
};
use crate::{Error, error::Context as _};

pub(super) struct Connected {
    pub(super) outbox: Prepared,
    connection: PgConnection,
    server: Chosen,
    server_id: ServerId,
    begin: Arc<str>,
}

/// Planner settings for a relay's session. The defaults of a role or database suit interactive use, or statements that read many
/// rows. A relay's statements find a few rows through an index. Any other plan comes from stale statistics, because the table can be
/// empty one second and full the next. None of the statements gains from being replanned or JIT-compiled.
const PLANS: [(&str, &str); 5] = [
    ("plan_cache_mode", "force_generic_plan"),
    ("enable_seqscan", "off"),
    ("enable_bitmapscan", "off"),
    ("enable_sort", "off"),
    ("jit", "off"),
];

/// A relay's session can be idle for as long as nothing is published. These settings keep the server from ending the session, and
/// make it send keepalives so that the network does not drop the connection.
const IDLE: [(&str, &str); 2] = [("idle_session_timeout", "0"), ("tcp_keepalives_idle", "60")];

impl Connected {
    pub(super) async fn open(
        outbox: &Prepared,
        servers: &Arc<Servers>,
        limits: Limits,
    ) -> Result<Self, Error> {
        let server = servers.choose().await.context(CONNECTING)?;
        let millis = |limit: Duration| limit.as_millis().max(1).to_string();
        let timeouts = [
            ("statement_timeout", millis(limits.statement)),
            ("lock_timeout", millis(limits.lock)),
            (
                "idle_in_transaction_session_timeout",
                millis(limits.statement),
            ),
        ];
        let owned = |(name, value): (&'static str, &str)| (name, value.to_owned());
        let mut values: Vec<_> = PLANS.map(owned).into_iter().chain(timeouts).collect();
        let is_pooled = outbox.settings().transaction_pooling;
        let (mut connection, begin) = if is_pooled {
            let begin = values.iter().fold(
                "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE".to_owned(),
                |begin, (name, value)| format!("{begin}; SET LOCAL {name} = {value}"),
            );
            (server.options().connect().await.context(CONNECTING)?, begin)
        } else {
            values.extend(IDLE.map(owned));
            values.push(owned(("default_transaction_isolation", "read committed")));
            if limits.ignores_read_only {
                values.push(owned(("default_transaction_read_only", "off")));
            }
            let settings = SessionSettings {
                server: &server,
                values,
            };
            (
                settings
                    .open()
                    .await
                    .context(CONNECTING)?
                    .ok_or_else(pooled)?,
                "BEGIN".to_owned(),
            )
        };
        crate::store::connecting::plaintext::warn_once::<sqlx::Postgres>(&server.options()).await;
        let (status, is_read_only_by_default) =
            status(&mut connection, Some(&outbox.settings().table))
                .await
                .context(CONNECTING)?;
        if let Err(error) = status.check_writable(limits.ignores_read_only) {
            // The relay keeps retrying, and the server would log each connection that is only dropped.
            let _ = connection.close().await;
            return Err(error);
        }
        if is_read_only_by_default && !is_pooled {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| tracing::warn!("overriding `default_transaction_read_only` of the relay's role or URL; remove that default, or the relay cannot notice a server that is set read-only"));
            // The role has that default. Other sessions leave the setting alone, because an override would hide the server's.
            connection
                .execute("SET default_transaction_read_only = off")
                .await
                .context(CONNECTING)?;
        }
        Ok(Self {
            outbox: outbox.clone(),
            connection,
            server,
            server_id: status.id,
            begin: begin.into(),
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

    /// Like `run`, but passes each row to `read` as it arrives, so that its memory can be reused. If this returns an error, the
    /// caller must discard the rows that it has read.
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
        // Read to the end even after an error, because the server keeps the rows locked until its response has been read.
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

    /// Runs the statements in one transaction, and returns the rows of all of them.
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

    /// Begins a transaction for several statements.
    pub(super) fn begin(
        &mut self,
    ) -> BoxFuture<'_, Result<Transaction<'_, sqlx::Postgres>, sqlx::Error>> {
        Box::pin(async move {
            self.server.check()?;
            let begin = Arc::clone(&self.begin);
            self.connection.begin_with(AssertSqlSafe(begin)).await
        })
    }
}

const CONNECTING: &str = "connecting the relay";

fn pooled() -> Error {
    Error::config(
        "the relay is connected through a transaction pooler, which does not keep session settings: \
         configure the outbox with `Outbox::builder().transaction_pooling(true)`, or give the relay the direct address",
    )
}

#[async_trait]
impl Session for Connected {
    async fn ping(&mut self) -> Result<(), sqlx::Error> {
        self.connection.ping().await
    }

    async fn close(self: Box<Self>) {
        // The connection is being discarded, so an error does not matter.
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

    fn server(&self) -> ServerId {
        self.server_id
    }

    async fn server_status(&mut self) -> Result<ServerStatus, sqlx::Error> {
        let table = &self.outbox.settings().table;
        Ok(status(&mut self.connection, Some(table)).await?.0)
    }

    async fn notify_relays(&mut self) -> Result<(), sqlx::Error> {
        self.run(signals::notify(&self.outbox, signals::LOOK.to_owned()))
            .await
            .map(drop)
    }

    async fn test_listeners(&mut self, test: Uuid) -> Result<(), sqlx::Error> {
        let notify = signals::notify(&self.outbox, signals::test_payload(test));
        self.run(notify).await.map(drop)
    }
}

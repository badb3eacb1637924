//! A relay's dedicated connection.

use std::time::Duration;

use async_trait::async_trait;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, MySqlConnection, Transaction};

use super::{
    super::{
        Access, Executor, Limits, On, Prepared, ServerStatus, Session,
        connecting::connector::Connector, portable::Connection,
    },
    connect::status,
    version::Server,
};
use crate::{Error, error::Context as _};

pub(super) struct Connected {
    pub(super) outbox: Prepared,
    connection: MySqlConnection,
    pub(super) server: Server,
    /// How long an operation keeps retrying when other transactions have locked its rows.
    pub(super) patience: Duration,
}

const CONNECTING: &str = "connecting the relay";

impl Connected {
    pub(super) async fn open(
        outbox: &Prepared,
        connector: &Connector<sqlx::MySql>,
        limits: Limits,
    ) -> Result<Self, Error> {
        let mut connection = connector.connect().await.context(CONNECTING)?;
        let server = Server::of(&mut connection).await?;
        sqlx::raw_sql(AssertSqlSafe(server.settings(limits)))
            .execute(&mut connection)
            .await
            .context(CONNECTING)?;
        let status = status(&mut connection).await.context(CONNECTING)?;
        if let Err(error) = status.check_writable(limits.ignores_read_only) {
            // The relay keeps retrying, and the server would log each connection that is only dropped.
            let _ = connection.close().await;
            return Err(error);
        }
        Ok(Self {
            outbox: outbox.clone(),
            connection,
            server,
            patience: limits.lock,
        })
    }

    pub(super) fn connection(&mut self) -> &mut MySqlConnection {
        &mut self.connection
    }

    pub(super) async fn begin(&mut self) -> Result<Transaction<'_, sqlx::MySql>, sqlx::Error> {
        self.connection.begin().await
    }

    /// Begins a transaction in which all reads without locks see the same snapshot. Call [`leave_snapshot`] before you lock a row.
    pub(super) async fn begin_snapshot(
        &mut self,
    ) -> Result<Transaction<'_, sqlx::MySql>, sqlx::Error> {
        const BEGIN: &str = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; BEGIN";
        self.connection.begin_with(BEGIN).await
    }
}

/// Replaces the transaction of [`Connected::begin_snapshot`] by one at the session's READ COMMITTED, which locks no gaps.
pub(super) async fn leave_snapshot(tx: &mut MySqlConnection) -> Result<(), sqlx::Error> {
    tx.execute("COMMIT; BEGIN").await.map(drop)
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
        Ok(match access {
            Access::Transaction => Executor::new(&outbox, Connection::Mysql(self.begin().await?)),
            Access::Read | Access::Write => {
                Executor::borrowing(&outbox, On::Mysql(&mut self.connection))
            }
        })
    }

    async fn server_status(&mut self) -> Result<ServerStatus, sqlx::Error> {
        status(&mut self.connection).await
    }

    fn patience(&self) -> Duration {
        self.patience
    }
}

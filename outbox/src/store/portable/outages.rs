//! Outages whose end a handler or sink has reported. Until then, no relay calls that handler.

use std::time::{Duration, SystemTime};

use super::{
    Access, Admin, Executor,
    statement::{File, sql_file},
};
use crate::{
    row::route::Queue,
    store::{DbTime, row::Columns},
};

const SQL: &File = sql_file!("outages");

/// A topic whose messages wait because a dependency of its handler or sink, such as a mail server or a broker, is unavailable.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unavailable {
    /// The topic.
    pub topic: String,
    /// The latest reason that the handler or sink reported.
    pub why: String,
    /// When the outage began, by the relay's clock, truncated to whole seconds.
    pub since: SystemTime,
    /// The time until which no relay calls the handler, by the database's clock. See
    /// [`HandlerError::until`](crate::HandlerError::until).
    pub until: Option<SystemTime>,
    /// The name of the handler that reported the outage.
    pub handler: Option<String>,
}

impl Unavailable {
    pub(crate) fn new(topic: &str, why: &str, since: SystemTime) -> Self {
        Self {
            topic: topic.to_owned(),
            why: why.to_owned(),
            since,
            until: None,
            handler: None,
        }
    }

    /// The start of the outage, in whole seconds since 1970.
    pub(super) fn since_seconds(&self) -> u64 {
        let since = self.since.duration_since(SystemTime::UNIX_EPOCH);
        since.unwrap_or_default().as_secs()
    }

    /// Reads topic, subscriber, handler, reason, start and end.
    fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            topic: row.queue(0)?.to_string(),
            handler: row.maybe_text(2)?,
            why: row.text(3)?,
            since: row.time(4)?.into(),
            until: Some(row.time(5)?.into()),
        })
    }
}

impl Admin {
    /// Lists the outages that have not ended, in no particular order.
    pub(crate) async fn outages(&self) -> Result<Vec<Unavailable>, sqlx::Error> {
        self.executor(Access::Read).await?.outages().await
    }
}

impl Executor<'_> {
    pub(super) async fn outages(self) -> Result<Vec<Unavailable>, sqlx::Error> {
        let rows = self.only(SQL.statement("list")).await?;
        rows.iter().map(Unavailable::read).collect()
    }

    /// Keeps all relays from calling the handlers of a queue for `left`. Never shortens an existing wait.
    pub(in crate::store) async fn report_outage(
        self,
        unavailable: &Unavailable,
        left: Duration,
    ) -> Result<(), sqlx::Error> {
        let since = DbTime::default().plus(Duration::from_secs(unavailable.since_seconds()));
        let wait = SQL
            .statement("wait")
            .bind_queue(&Queue::parse(&unavailable.topic))
            .bind(unavailable.handler.as_deref())
            .bind(&*unavailable.why)
            .bind(since)
            .bind(left);
        self.only(wait).await.map(drop)
    }

    /// Ends the outages of a queue, and returns their number. A topic includes its subscribers.
    pub(super) async fn end_outages(&mut self, queue: Queue<&str>) -> Result<u64, sqlx::Error> {
        // The name is `None` for a topic. For the unnamed handler it is empty, like the `subscriber` of that handler's outages.
        let end = SQL.statement("end").bind(queue.topic).bind(queue.name());
        self.change(end).await
    }
}

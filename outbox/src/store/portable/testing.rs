//! The database operations that only the test kit uses.

use std::time::Duration;

use uuid::Uuid;

use super::{
    Access, Admin, Executor,
    statement::{File, sql_file},
};
use crate::{
    Error,
    error::Context as _,
    lifecycle::{MessageState, Retry},
    row::route::Route,
    store::{
        Claim, MessageRow, On, OwnSubscribers, Prepared, Reclaimed, Settlement, Verdict, by_text,
        row::Columns,
    },
};

const SQL: &File = sql_file!("testing");

pub(crate) const READING: &str = "reading what was published";

impl Admin {
    /// Reads the state of a row. Returns `None` if no row has this id.
    pub(crate) async fn standing(&self, id: Uuid) -> Result<Option<Standing>, sqlx::Error> {
        let rows = self.read(SQL.statement("look").bind(id)).await?;
        rows.first().map(Standing::read).transpose()
    }

    /// Claims only this row, if it is pending and due. If its lease has expired, [`Retry::reclaim`] decides. The route and the
    /// limit of `claim` are ignored.
    pub(crate) async fn take_one(
        &self,
        claim: &Claim,
        retry: &Retry,
        id: Uuid,
    ) -> Result<Reclaimed, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let _ = (claim, retry, id);
        let taken = match tx.on() {
            #[cfg(feature = "mysql")]
            On::Mysql(tx) => {
                crate::store::mysql::take_one(&self.outbox, tx, claim, retry, id).await
            }
            #[cfg(feature = "postgres")]
            On::Postgres(tx) => {
                crate::store::postgres::take_one(&self.outbox, tx, claim, retry, id).await
            }
            #[cfg(feature = "sqlite")]
            On::Sqlite(tx) => {
                crate::store::sqlite::take_one(&self.outbox, tx, claim, retry, id).await
            }
            On::Driver(_) => Err(sqlx::Error::Configuration(
                "a pool has only connections of sqlx".into(),
            )),
        };
        tx.end(taken).await
    }

    /// Ends the lease on this row, if there is one, and replaces its token, so that its relay finds the lease lost. The lease
    /// expires just after now, so that a drain that has already begun does not reclaim the row.
    pub(crate) async fn expire(&self, id: Uuid) -> Result<(), sqlx::Error> {
        let expire = SQL.statement("expire").bind(id).bind(Uuid::new_v4());
        self.executor(Access::Write)
            .await?
            .only(expire)
            .await
            .map(drop)
    }

    /// Makes a claimed row pending again, at its old position, with this number of attempts.
    pub(crate) async fn forget_claim(&self, id: Uuid, attempts: u32) -> Result<(), sqlx::Error> {
        let db = self.executor(Access::Write).await?;
        db.only(SQL.statement("forget_claim").bind(id).bind(attempts))
            .await
            .map(drop)
    }

    /// Reads all rows that are not delivered, in the order of a lane.
    pub(crate) async fn stored_rows(&self) -> Result<Vec<StoredRow>, sqlx::Error> {
        let rows = self.read(SQL.statement("stored")).await?;
        let rows = rows.iter().map(|row| {
            Ok(StoredRow {
                message: MessageRow::read(row)?,
                seq: row.maybe_big(MessageRow::COLUMNS)?.unwrap_or_default(),
            })
        });
        let mut rows = rows.collect::<Result<Vec<_>, sqlx::Error>>()?;
        rows.sort_by_key(|row| (row.message.due_at, row.seq, row.message.id));
        Ok(rows)
    }

    /// Fans out one message. Returns 0 if its topic has no subscribers.
    pub(crate) async fn fan_out_one(&self, row: &MessageRow) -> Result<u64, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let count = tx
            .fan_out(
                row.route.borrowed(),
                &OwnSubscribers::default(),
                &[(row.id, row.dedup_key.is_some())],
            )
            .await;
        Ok(tx.end(count).await?.unwrap_or_default())
    }

    /// Installs the triggers of `testing::enforce`, with this JSON array of rules.
    pub(crate) async fn enforce(&self, rules: &str) -> Result<(), Error> {
        const INSTALLING: &str = "installing the checks for announced changes";
        let mut tx = self
            .executor(Access::Transaction)
            .await
            .context(INSTALLING)?;
        #[cfg(feature = "postgres")]
        if let On::Postgres(connection) = tx.on() {
            let installed = crate::store::postgres::enforce(&self.outbox, connection, rules).await;
            return match tx.end(installed).await {
                // The script raises its own errors with this code.
                Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some("P0001") => {
                    Err(Error::config(error.message()))
                }
                other => other.context(INSTALLING),
            };
        }
        let _ = (rules, tx.on());
        tx.finish(false).await.context(INSTALLING)?;
        Err(Error::config(
            "`testing::enforce` is unsupported on this database, which has no deferred triggers; run the test on Postgres",
        ))
    }

    /// Makes all messages that wait for a retry due now.
    pub(crate) async fn end_backoffs(&self) -> Result<(), sqlx::Error> {
        for name in ["end_backoffs", "end_blocked"] {
            self.executor(Access::Write)
                .await?
                .only(SQL.statement(name))
                .await?;
        }
        Ok(())
    }

    /// Moves all times in the outbox's tables into the past, but not before 1970.
    pub(crate) async fn advance(&self, by: Duration) -> Result<(), sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let advanced = async {
            for name in [
                "advance_messages",
                "advance_relays",
                "advance_pauses",
                "advance_outages",
                "advance_locks",
                "advance_lanes",
                "advance_schedules",
                "advance_discarded",
                "advance_journal",
            ] {
                tx.change(SQL.statement(name).bind(by)).await?;
            }
            Ok(())
        }
        .await;
        tx.end(advanced).await
    }
}

impl Settlement {
    pub(crate) fn without_backoff(mut self) -> Self {
        if let Verdict::Retry { delay, .. }
        | Verdict::Blocked { delay, .. }
        | Verdict::Behind {
            delay: Some(delay), ..
        }
        | Verdict::Postpone { delay, .. } = &mut self.verdict
        {
            *delay = Duration::ZERO;
        }
        self
    }
}

pub(crate) struct StoredRow {
    pub(crate) message: MessageRow,
    pub(crate) seq: i64,
}

/// The state of a row.
#[derive(Debug)]
pub(crate) struct Standing {
    pub(crate) route: Route<String>,
    pub(crate) state: MessageState,
    pub(crate) unsettled: u32,
    /// The time until the row is due, in microseconds. Zero or less means that it is due.
    pub(crate) due_in: i64,
    /// The time until the lease expires, in microseconds.
    pub(crate) leased_for: Option<i64>,
    /// The raw `errors` column.
    pub(crate) errors: String,
}

impl Standing {
    /// Reads the columns in the order of the fields.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            route: row.route(0)?,
            state: MessageState::parse(&row.text(7)?).unwrap_or(MessageState::Pending),
            unsettled: row.count(8)?,
            due_in: row.maybe_big(9)?.unwrap_or_default(),
            leased_for: row.maybe_big(10)?,
            errors: row.text(11)?,
        })
    }
}

/// A message that has been published but not yet delivered.
#[derive(Debug)]
pub(crate) struct Waiting {
    pub(crate) id: Uuid,
    pub(crate) key: Option<String>,
    pub(crate) payload: String,
    pub(crate) headers: Option<String>,
    pub(crate) dedup_key: Option<String>,
    /// The time from publishing until the message is due, in microseconds.
    pub(crate) delay: i64,
    /// Whether a text column is not valid UTF-8, which SQLite allows.
    pub(crate) unreadable: bool,
}

impl Waiting {
    /// Reads id, key, payload, headers, dedup key and delay.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        let texts = [1, 2, 3, 4].map(|column| row.whole_text(column));
        let [key, payload, headers, dedup_key] = texts;
        let texts = [key?, payload?, headers?, dedup_key?];
        let unreadable = texts.iter().any(Result::is_err);
        let [key, payload, headers, dedup_key] = texts.map(Result::unwrap_or_default);
        Ok(Self {
            id: row.id(0)?,
            key,
            payload: payload.unwrap_or_default(),
            headers,
            dedup_key,
            delay: row.maybe_big(5)?.unwrap_or_default(),
            unreadable,
        })
    }
}

/// Returns the messages of this topic and version that the transaction sees as pending or processing, in the order in which they were
/// published.
#[cfg_attr(
    not(any(feature = "mysql", feature = "postgres", feature = "sqlite")),
    expect(
        irrefutable_let_patterns,
        reason = "without a database feature, there are only other drivers"
    )
)]
pub(crate) async fn waiting(
    outbox: &Prepared,
    on: On<'_>,
    topic: &'static str,
    version: i32,
) -> Result<Vec<Waiting>, Error> {
    if let On::Driver(foreign) = on {
        return by_text::waiting(outbox, foreign, topic, version).await;
    }
    let waiting = SQL.statement("waiting").bind(topic).bind(version);
    let rows = Executor::borrowing(outbox, on)
        .only(waiting)
        .await
        .context(READING)?;
    let waiting: Result<_, _> = rows.iter().map(Waiting::read).collect();
    waiting.context(READING)
}

//! Statements that work with every driver. Each takes one text parameter and returns one text value per row, so that a driver has to
//! implement only one method.
//!
//! Publishing in a sqlx 0.9 transaction uses separate, faster statements that take arrays. The operations that handlers and consumers
//! run in their own transactions use this module with every driver.

mod amend;
mod copies;
mod dedup_keys;
mod ended_periods;
mod inbox;
mod publish;
mod replace;
mod settle;
pub(super) mod transaction;
#[cfg(feature = "testing")]
mod waiting;

use std::sync::Arc;

use sqlx::AssertSqlSafe;
use uuid::Uuid;

#[cfg(feature = "mysql")]
pub(super) use self::dedup_keys::taken_keys;
#[cfg(feature = "axum-0_8")]
pub(crate) use self::inbox::{end_request, roll_back_request, start_request};
#[cfg(feature = "testing")]
pub(super) use self::waiting::waiting;
pub(super) use self::{amend::amend, ended_periods::free_ended, publish::insert};
pub(crate) use self::{
    inbox::{
        ASKING_THE_INBOX, Handled, VERSION_MARK, advance, handled, is_free, keep_result, receive,
        stored_spellings,
    },
    replace::{Stage, cancel_copies, follow, predecessor, replace, supersede},
    settle::settle,
    transaction::verify_on_sqlite,
};
use super::{
    Dialect, Due, Foreign, On, Prepared, Settings, Table,
    notify::wake::Signals,
    sql::{block_of, expand, fill_state},
};
use crate::{
    Error,
    error::{Context as _, Kind},
};

/// One statement, in the dialect of each database.
#[derive(Debug)]
pub(crate) struct Worded {
    mysql: Arc<str>,
    postgres: Arc<str>,
    sqlite: Arc<str>,
}

const MYSQL: &str = include_str!("sql/mysql.sql");
const POSTGRES: &str = include_str!("sql/postgres.sql");
const SQLITE: &str = include_str!("sql/sqlite.sql");

fn for_mysql(table: &Table, sql: &str) -> Arc<str> {
    let sql = expand(sql, Dialect::Mysql);
    table.render_in_backticks(&sql).into()
}

impl Worded {
    fn new(table: &Table, mysql: &str, postgres: &str, sqlite: &str) -> Self {
        Self {
            mysql: for_mysql(table, mysql),
            postgres: table.render(postgres, "public").into(),
            sqlite: table.render(sqlite, "main").into(),
        }
    }

    /// Completes an INSERT. It writes its rows as already delivered if the outbox is read by change data capture.
    fn captured(self, captured: bool) -> Self {
        let sqlite_now = expand("{{now}}", Dialect::Sqlite);
        Self {
            mysql: fill_state(&self.mysql, captured, "UTC_TIMESTAMP(6)").into(),
            postgres: fill_state(&self.postgres, captured, "clock_timestamp()").into(),
            sqlite: fill_state(&self.sqlite, captured, &sqlite_now).into(),
        }
    }

    /// Makes the statement notify listening relays when the transaction commits. Only Postgres supports this.
    fn waking(mut self, settings: &Settings, payload: &str) -> Self {
        if settings.wake {
            let signals = Signals::of(&settings.table);
            self.postgres = signals.announcing("answer", &self.postgres, payload).into();
        }
        self
    }

    fn of(&self, dialect: Dialect) -> &Arc<str> {
        match dialect {
            Dialect::Mysql => &self.mysql,
            Dialect::Postgres => &self.postgres,
            Dialect::Sqlite => &self.sqlite,
        }
    }
}

/// Declares `Statements`, with a field for each block. The blocks after a database's name exist only in its file.
macro_rules! statements {
    ($($(#[$when:meta])* $name:ident),+; mysql: $($(#[$own_when:meta])* $own:ident),+; postgres: $($pg:ident),+ $(,)?) => {
        /// The statements for every driver, rendered with the names of one outbox's tables.
        #[derive(Debug)]
        pub(crate) struct Statements {
            $($(#[$when])* pub(crate) $name: Worded,)+
            $($(#[$own_when])* $own: Arc<str>,)+
            $($pg: Arc<str>,)+
        }

        impl Statements {
            pub(crate) fn new(settings: &Settings) -> Self {
                let table = &settings.table;
                Self {
                    $($(#[$when])* $name: Worded::new(
                        table,
                        block_of!(MYSQL, $name),
                        block_of!(POSTGRES, $name),
                        block_of!(SQLITE, $name),
                    ),)+
                    $($(#[$own_when])* $own: for_mysql(table, block_of!(MYSQL, $own)),)+
                    $($pg: table.render(block_of!(POSTGRES, $pg), "public").into(),)+
                }
                .of(settings)
            }
        }
    };
}

statements!(
    insert, existing, find_by_id, find_by_dedup_key, find_copies, find_copies_by_key, existing_copies, cancel, reschedule, settle,
    settle_and_keep, settle_and_remember, predecessor, replace, free_dedup_key, supersede, follow, drop_stub, free_ended,
    stored_spellings, receive, received, keep_result, advance, is_free, #[cfg(feature = "testing")] waiting;
    mysql: written, untoken, seen_by_key, lock_seen, find_seen, existing_by_key, in_snapshot, stub_in_snapshot, find_new_copies,
        leased, packet, flavor;
    postgres: unwritten, from_lanes, copies_first,
);

impl Statements {
    fn of(mut self, settings: &Settings) -> Self {
        self.insert = self
            .insert
            .captured(settings.captured)
            .waking(settings, publish::ANNOUNCEMENT);
        self.reschedule = self.reschedule.waking(settings, "''");
        // A relay may have skipped the row while it was locked.
        self.replace = self.replace.waking(settings, "''");
        self
    }
}

impl On<'_> {
    pub(crate) fn dialect(&self) -> Dialect {
        match self {
            #[cfg(feature = "mysql")]
            Self::Mysql(_) => Dialect::Mysql,
            #[cfg(feature = "postgres")]
            Self::Postgres(_) => Dialect::Postgres,
            #[cfg(feature = "sqlite")]
            Self::Sqlite(_) => Dialect::Sqlite,
            Self::Driver(foreign) => foreign.dialect,
        }
    }

    /// Formats an id for a statement's parameter.
    fn id(&self, id: Uuid) -> String {
        id_of(self.dialect(), id)
    }

    /// Runs a statement that can't be prepared, such as `SAVEPOINT`, in the open transaction.
    async fn execute(&mut self, doing: &'static str, sql: &'static str) -> Result<(), Error> {
        #[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
        macro_rules! execute {
            ($connection:expr) => {{
                let executed = sqlx::Executor::execute(&mut **$connection, sql).await;
                executed.map(drop).context(doing)
            }};
        }
        match self {
            #[cfg(feature = "mysql")]
            Self::Mysql(connection) => execute!(connection),
            #[cfg(feature = "postgres")]
            Self::Postgres(connection) => execute!(connection),
            #[cfg(feature = "sqlite")]
            Self::Sqlite(connection) => execute!(connection),
            Self::Driver(foreign) => foreign.ask(doing, sql, None).await.map(drop),
        }
    }

    /// Runs a statement in the open transaction, and returns its rows. `doing` names the operation in errors.
    async fn ask(
        &mut self,
        doing: &'static str,
        sql: &Arc<str>,
        parameter: &str,
    ) -> Result<Vec<String>, Error> {
        match self {
            Self::Driver(foreign) => foreign.ask(doing, sql, Some(parameter)).await,
            #[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
            _ => self.texts(sql, parameter).await.context(doing),
        }
    }

    /// Like `ask`, but only for a sqlx 0.9 connection.
    async fn texts(&mut self, sql: &Arc<str>, parameter: &str) -> Result<Vec<String>, sqlx::Error> {
        // A plan that was made while the table was empty would scan the whole table, and a pooler may pass the session on to another
        // client. Neither applies to MySQL, where a cached statement saves a round trip.
        let is_cached = self.dialect() == Dialect::Mysql;
        #[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
        macro_rules! texts {
            ($connection:expr) => {
                sqlx::query_scalar(AssertSqlSafe(Arc::clone(sql)))
                    .bind(parameter)
                    .persistent(is_cached)
                    .fetch_all(&mut **$connection)
                    .await
            };
        }
        match self {
            #[cfg(feature = "mysql")]
            Self::Mysql(connection) => texts!(connection),
            #[cfg(feature = "postgres")]
            Self::Postgres(connection) => texts!(connection),
            #[cfg(feature = "sqlite")]
            Self::Sqlite(connection) => texts!(connection),
            Self::Driver(_) => {
                let _ = (sql, parameter, is_cached);
                Err(sqlx::Error::Configuration(
                    "this operation requires a sqlx 0.9 connection".into(),
                ))
            }
        }
    }
}

impl Foreign<'_> {
    async fn ask(
        &mut self,
        doing: &'static str,
        sql: &str,
        parameter: Option<&str>,
    ) -> Result<Vec<String>, Error> {
        let dialect = self.dialect;
        let answer = self.run(sql, parameter).await;
        answer.map_err(|source| {
            Error::new(Kind::Driver {
                doing,
                dialect,
                source,
            })
        })
    }

    /// Formats an id for a statement's parameter.
    fn id(&self, id: Uuid) -> String {
        id_of(self.dialect, id)
    }

    /// Returns the delay or the due time for a statement's parameter, in the database's unit of time.
    fn due(&self, due: Due) -> (Option<i64>, Option<i64>) {
        due_of(self.dialect, due)
    }
}

/// Returns the delay and the due time in the database's unit.
fn due_of(dialect: Dialect, due: Due) -> (Option<i64>, Option<i64>) {
    match dialect {
        Dialect::Mysql | Dialect::Postgres => due.micros(),
        Dialect::Sqlite => due.millis(),
    }
}

fn id_of(dialect: Dialect, id: Uuid) -> String {
    match dialect {
        Dialect::Mysql => id.simple().to_string(),
        Dialect::Postgres | Dialect::Sqlite => id.to_string(),
    }
}

/// Asks whether the server is MySQL, MariaDB, or a MariaDB that accepts JSON of any depth.
pub(super) async fn flavor(outbox: &Prepared, on: &mut Foreign<'_>) -> Result<String, Error> {
    const DOING: &str = "checking the server's limit on JSON nesting";
    let flavor = on.ask(DOING, &outbox.by_text().flavor, Some("")).await?;
    flavor.into_iter().next().ok_or_else(unreadable)
}

/// Parses a row that one of these statements returned.
fn read<T: serde::de::DeserializeOwned>(answer: &str) -> Result<T, Error> {
    serde_json::from_str(answer).map_err(|_| unreadable())
}

fn unreadable() -> Error {
    Error::config(
        "the driver returned an unexpected result; it must return the text of each row's `answer` column, see `outbox::driver::Driver`",
    )
}

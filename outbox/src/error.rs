//! The one error type of the public API.

use std::{error::Error as StdError, fmt};

use crate::{
    Invalid,
    row::route::Queue,
    seal::SealError,
    store::{ASKING_THE_INBOX, Dialect, DriverError, Foreseen},
};

/// The error type of this library.
///
/// It is deliberately opaque. Use the `is_*` methods to decide what to do, and [`source`](StdError::source) to get the driver's error.
/// No error text contains a payload, a header value or a password.
pub struct Error(Box<Kind>);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Kind {
    #[error(
        "no open transaction on this connection: a message published here would commit on its own; \
         begin a transaction with your driver's own call, and publish in it; if you did, an earlier statement has ended it"
    )]
    NotInTransaction,
    #[error("message for topic `{topic}` is invalid: {invalid}")]
    Invalid {
        topic: &'static str,
        invalid: Invalid,
    },
    #[error("{0}")]
    /// An invalid argument to an inbox method.
    Inbox(&'static str),
    #[error("the correction was rejected: {0}")]
    Correction(Invalid),
    #[error("message for topic `{topic}` can't be sealed: {source}")]
    Seal { topic: String, source: SealError },
    #[error("message for topic `{topic}` can't be serialized: {source}")]
    Serialize {
        topic: &'static str,
        source: serde_json::Error,
    },
    #[error(
        "message for topic `{topic}` has a payload of {bytes} bytes, the limit is {limit}; \
         publish a reference to the data, or raise `Outbox::builder().max_payload(..)`"
    )]
    TooLarge {
        topic: &'static str,
        bytes: usize,
        limit: usize,
    },
    #[error(
        "message for topic `{topic}` has {bytes} bytes of headers, the limit is {limit}; \
         move the data into the payload, or raise `Outbox::builder().max_headers(..)`"
    )]
    HeadersTooLarge {
        topic: &'static str,
        bytes: usize,
        limit: usize,
    },
    #[error(
        "message for topic `{topic}` has {bytes} bytes, but the server accepts at most {limit} in one packet; publish a \
         reference to the data, or raise the server's `max_allowed_packet`"
    )]
    TooLargeForServer {
        topic: &'static str,
        bytes: usize,
        limit: usize,
    },
    #[error("{0}")]
    #[cfg(feature = "mysql")]
    Busy(&'static str),
    #[error(
        "no answer from the database within {after:?} while {doing}; \
         roll the transaction back: the statement may still reach the server"
    )]
    PublishTimeout {
        doing: &'static str,
        after: std::time::Duration,
    },
    #[error("no answer from the database within {after:?} while {doing}")]
    Timeout {
        doing: &'static str,
        after: std::time::Duration,
    },
    #[error(
        "this delivery does not hold the message's lease: another relay claimed the message, it is already settled, or \
         it is stored in another database; roll the transaction back"
    )]
    LeaseLost,
    #[error("{0}")]
    Config(String),
    #[error("{0}")]
    NameTaken(String),
    #[error("{0}")]
    Schema(String),
    #[error("{0}")]
    NotInstalled(String),
    #[error("{0}")]
    MissingIndex(String),
    #[error("{0}")]
    ReadOnly(String),
    #[error("the database may have moved to another server, or restarted")]
    Moved,
    #[error("{doing}: {}", without_line(&source.to_string()))]
    Database {
        doing: &'static str,
        source: sqlx::Error,
    },
    #[error("{doing}: {source}")]
    Driver {
        doing: &'static str,
        dialect: Dialect,
        source: DriverError,
    },
    #[error(
        "publishing: a row was not written, although no row has the same id or dedup key; check whether a trigger on the \
         outbox table skips it"
    )]
    Skipped,
    #[cfg(feature = "testing")]
    #[error("message {id} of topic `{topic}`: {reason}")]
    Undecodable {
        id: uuid::Uuid,
        topic: &'static str,
        reason: String,
    },
}

impl Error {
    pub(crate) fn new(kind: Kind) -> Self {
        Self(Box::new(kind))
    }

    pub(crate) fn kind(&self) -> &Kind {
        &self.0
    }

    /// Checks that `text` names a topic or a subscriber of a topic.
    pub(crate) fn check_topic_or_subscriber(text: &str) -> Result<(), Self> {
        if text.contains('@') {
            Self::check_subscriber(text)
        } else {
            Self::check_topic(text)
        }
    }

    /// Checks that `text` names a subscriber of a topic.
    pub(crate) fn check_subscriber(text: &str) -> Result<(), Self> {
        let queue = Queue::parse(text);
        if queue.is_valid() && !queue.is_published() {
            Ok(())
        } else {
            Err(Self::config(format!(
                "{text:?} is not a subscriber: write the topic and the name, as in `orders.placed@mailer`, or \
                 `orders.placed@` for the unnamed handler"
            )))
        }
    }

    /// Checks that `topic` is a valid topic name.
    pub(crate) fn check_topic(topic: &str) -> Result<(), Self> {
        crate::row::topic::check(topic).map_err(|_| {
            Self::config(format!(
                "{topic:?} is not a topic: a topic has 1 to 255 lowercase ASCII letters, digits, `-`, `_` or `.`"
            ))
        })
    }

    pub(crate) fn config(text: impl Into<String>) -> Self {
        Self::new(Kind::Config(text.into()))
    }

    pub(crate) fn not_installed(text: impl Into<String>) -> Self {
        Self::new(Kind::NotInstalled(text.into()))
    }

    pub(crate) fn schema(text: impl Into<String>) -> Self {
        Self::new(Kind::Schema(text.into()))
    }

    /// Returns the underlying sqlx error, if there is one.
    #[cfg(feature = "schedule")]
    pub(crate) fn into_driver(self) -> Result<sqlx::Error, Self> {
        match *self.0 {
            Kind::Database { source, .. } => Ok(source),
            other => Err(Self::new(other)),
        }
    }

    /// Replaces the description of the failed operation, if this is an sqlx error.
    #[cfg(feature = "postgres")]
    pub(crate) fn while_doing(self, doing: &'static str) -> Self {
        match *self.0 {
            Kind::Database { source, .. } => Self::new(Kind::Database { doing, source }),
            _ => self,
        }
    }

    /// Creates the error that an [`Enlist`](crate::publish::Enlist) adapter returns when its connection has no open transaction.
    ///
    /// ```
    /// assert!(outbox::Error::not_in_transaction().is_not_in_transaction());
    /// ```
    #[must_use]
    pub fn not_in_transaction() -> Self {
        Self::new(Kind::NotInTransaction)
    }

    /// Returns true if a delivery could not be settled because it does not hold the message's lease. See
    /// [`Delivery::settle_in`](crate::Delivery::settle_in).
    ///
    /// ```no_run
    /// # async fn example(delivery: outbox::Delivery, tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// match delivery.settle_in(tx).await {
    ///     Err(error) if error.is_lease_lost() => println!("the lease is lost: roll back"),
    ///     settled => settled?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_lease_lost(&self) -> bool {
        matches!(*self.0, Kind::LeaseLost)
    }

    /// Returns true if the connection has no open transaction. The message was not sent to the database.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// match (OrderPlaced { id: 42 }).publish(tx).await {
    ///     Err(error) if error.is_not_in_transaction() => println!("begin a transaction first"),
    ///     published => println!("{:?}", published?),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_not_in_transaction(&self) -> bool {
        matches!(*self.0, Kind::NotInTransaction)
    }

    /// Returns true if a message failed validation, or could not be stored and read back unchanged. Nothing was written to the
    /// database. [`invalid`](Self::invalid) returns the details.
    ///
    /// It is also true if an inbox rejects an argument, and if the test kit can't decode a row as its message type.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// match (OrderPlaced { id: 42 }).publish(tx).await {
    ///     Err(error) if error.is_invalid() => println!("422: {error}"), // the transaction is still usable
    ///     published => println!("{:?}", published?),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_invalid(&self) -> bool {
        match *self.0 {
            Kind::Invalid { .. }
            | Kind::Correction(_)
            | Kind::Serialize { .. }
            | Kind::Inbox(_) => true,
            #[cfg(feature = "testing")]
            Kind::Undecodable { .. } => true,
            _ => false,
        }
    }

    /// Returns the validation failures, with the paths of their fields. Returns `None` for other errors, including a failure of the
    /// message's `Serialize`.
    ///
    /// ```
    /// fn answer(error: &outbox::Error) -> Option<String> {
    ///     let fields = error.invalid()?.fields();
    ///     Some(fields.map(|(field, reason)| format!("{field}: {reason}\n")).collect())
    /// }
    /// ```
    #[must_use]
    pub fn invalid(&self) -> Option<&Invalid> {
        match &*self.0 {
            Kind::Invalid { invalid, .. } | Kind::Correction(invalid) => Some(invalid),
            _ => None,
        }
    }

    /// Returns true if the payload or the headers exceed the outbox's limit, or the message exceeds the packet size of MySQL or
    /// MariaDB. The message was not sent to the database.
    ///
    /// ```
    /// /// The status of an HTTP response.
    /// fn status(error: &outbox::Error) -> u16 {
    ///     match error {
    ///         error if error.is_too_large() => 413,
    ///         error if error.is_invalid() => 422,
    ///         _ => 500,
    ///     }
    /// }
    /// ```
    #[must_use]
    pub fn is_too_large(&self) -> bool {
        matches!(
            *self.0,
            Kind::TooLarge { .. } | Kind::HeadersTooLarge { .. } | Kind::TooLargeForServer { .. }
        )
    }

    /// Returns true if the database did not answer in time. If a publish times out, roll the transaction back.
    ///
    /// ```
    /// /// After a timeout the statement may still reach the server: the transaction has to be rolled back.
    /// fn must_roll_back(error: &outbox::Error) -> bool {
    ///     error.is_timeout() || error.is_connection()
    /// }
    /// ```
    #[must_use]
    pub fn is_timeout(&self) -> bool {
        matches!(*self.0, Kind::Timeout { .. } | Kind::PublishTimeout { .. })
    }

    /// Returns true if the transaction may succeed when you run it again from the start. The cause is a serialization failure, a
    /// deadlock, a lock timeout, a busy SQLite file, or a concurrent migration.
    ///
    /// ```no_run
    /// # #[cfg(feature = "sqlite")]
    /// # async fn example(pool: sqlx::SqlitePool) -> Result<(), Box<dyn std::error::Error>> {
    /// # #[outbox::message(topic = "orders.placed")] struct OrderPlaced { id: i64 }
    /// loop {
    ///     let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    ///     // Write your business rows here, so that they are retried too.
    ///     match (OrderPlaced { id: 42 }).publish(&mut tx).await {
    ///         Ok(_) => break tx.commit().await?,
    ///         Err(error) if error.is_retryable() => tx.rollback().await?,
    ///         Err(error) => return Err(error.into()),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match &*self.0 {
            Kind::Database { source, .. } => crate::store::is_retryable(source),
            Kind::Driver {
                dialect, source, ..
            } => Foreseen::of(*dialect, source).is_retryable,
            #[cfg(feature = "mysql")]
            Kind::Busy(_) => true,
            _ => false,
        }
    }

    /// Returns true if the outbox's tables are missing, or have a table format that this build can't use.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// if let Err(error) = outbox::check(pool).await {
    ///     if error.is_schema_mismatch() {
    ///         eprintln!("run `outbox migrate` first: {error}");
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_schema_mismatch(&self) -> bool {
        match &*self.0 {
            Kind::Schema(_) | Kind::NotInstalled(_) | Kind::MissingIndex(_) => true,
            Kind::Database { source, .. } => crate::store::is_missing_table(source),
            Kind::Driver {
                dialect, source, ..
            } => Foreseen::of(*dialect, source).is_missing_table,
            _ => false,
        }
    }

    /// Returns true if a check has found no outbox of the configured name, as before the first migration. This is one kind of
    /// [schema mismatch](Self::is_schema_mismatch).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// if outbox::check(pool).await.is_err_and(|error| error.is_not_installed()) {
    ///     outbox::migrate(pool).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_not_installed(&self) -> bool {
        matches!(&*self.0, Kind::NotInstalled(_))
    }

    /// Returns true if [`Outbox::check_tables`](crate::Outbox::check_tables) has found all tables, but not the index of claims or of dedup
    /// keys. This is one kind of [schema mismatch](Self::is_schema_mismatch).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// match outbox::Outbox::default().check_tables(pool).await {
    ///     Err(error) if error.is_missing_index() => eprintln!("warning: {error}"),
    ///     checked => checked?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_missing_index(&self) -> bool {
        matches!(&*self.0, Kind::MissingIndex(_))
    }

    /// Returns true if the database is unreachable or the connection broke.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// match outbox::Outbox::default().stats(pool).await {
    ///     Err(error) if error.is_connection() => println!("try again later: {error}"),
    ///     stats => println!("{:?}", stats?),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_connection(&self) -> bool {
        match &*self.0 {
            Kind::Moved => true,
            Kind::Database { source, .. } => crate::store::is_connection(source),
            Kind::Driver {
                dialect, source, ..
            } => Foreseen::of(*dialect, source).is_connection,
            _ => false,
        }
    }

    /// Whether MySQL reports an unknown savepoint. Outside a transaction, a savepoint ends with the statement that created it.
    pub(crate) fn is_unknown_savepoint(&self) -> bool {
        match &*self.0 {
            Kind::Database { source, .. } => crate::store::is_unknown_savepoint(source),
            // diesel keeps no codes.
            Kind::Driver { source, .. } => match source.code() {
                Some(code) => matches!(code, "1305" | "42000"),
                None => source.to_string().contains("does not exist"),
            },
            _ => false,
        }
    }

    /// Whether MySQL has denied a statement, because the role lacks a privilege on a table or a column.
    pub(crate) fn is_denied(&self) -> bool {
        match &*self.0 {
            Kind::Database { source, .. } => crate::store::is_denied(source),
            Kind::Driver { source, .. } => match source.code() {
                Some(code) => matches!(code, "1142" | "1143" | "42000"),
                None => source.to_string().contains("command denied"),
            },
            _ => false,
        }
    }

    /// Whether the server is unreachable or not ready yet, which a starting relay can wait out.
    pub(crate) fn is_down(&self) -> bool {
        match &*self.0 {
            Kind::Timeout { .. } => true,
            Kind::Database { source, .. } if crate::store::is_down(source) => true,
            _ => self.is_read_only(),
        }
    }

    /// Returns true if the server is a replica, or if the server or the database is set read-only. A read-only SQLite file counts as
    /// [`is_config`](Self::is_config) instead.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        match &*self.0 {
            Kind::ReadOnly(_) => true,
            Kind::Database { source, .. } => crate::store::is_replica(source),
            _ => false,
        }
    }

    /// Returns true if the configuration is at fault. For example: a setting is out of range, a delay is too long to store, a seal
    /// failed to encrypt, the MySQL or MariaDB server is too old or requires TLS, or the SQLite file is read-only.
    ///
    /// ```
    /// let refused = outbox::Outbox::builder().max_payload(0).build();
    /// assert!(refused.is_err_and(|error| error.is_config()));
    /// ```
    #[must_use]
    pub fn is_config(&self) -> bool {
        match &*self.0 {
            Kind::Config(_) | Kind::NameTaken(_) | Kind::Seal { .. } => true,
            Kind::Database { source, .. } => {
                crate::store::is_read_only(source) || wants_encryption(source) || lacks_tls(source)
            }
            _ => false,
        }
    }
}

/// Adds a description of the failed operation to a driver error.
pub(crate) trait Context<T> {
    fn context(self, doing: &'static str) -> Result<T, Error>;
}

impl<T> Context<T> for Result<T, sqlx::Error> {
    fn context(self, doing: &'static str) -> Result<T, Error> {
        self.map_err(|source| Error::new(Kind::Database { doing, source }))
    }
}

/// Prints the same text as `Display`. A driver's own `Debug` would print the server's error detail, which quotes rows.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "outbox::Error({self})")
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = &*self.0;
        let hint = match kind {
            Kind::Database { doing, source } if wants_encryption(source) => {
                return write!(
                    f,
                    "{doing}: the server requires an encrypted password, and the connection has no TLS; enable the \
                     `outbox` feature `tls-rustls` or `tls-native-tls` and don't disable `ssl-mode`, or enable \
                     `mysql-rsa`, whose dependency `rsa` has the open advisory RUSTSEC-2023-0071"
                );
            }
            Kind::Database { doing, source } if lacks_tls(source) => {
                return write!(
                    f,
                    "{doing}: the URL requires TLS, but this build has none for `outbox`, which does not use another driver's; {ENABLE_TLS}"
                );
            }
            Kind::Database { doing, .. } | Kind::Driver { doing, .. }
                if *doing == ASKING_THE_INBOX && self.is_schema_mismatch() =>
            {
                "create the inbox's table with `Outbox::migrate_inbox` or `outbox migrate --inbox`"
            }
            Kind::Database { .. } | Kind::Driver { .. } if self.is_schema_mismatch() => {
                "if your outbox has another table, call `set_default` on it at the start of `main`; otherwise, run `outbox::migrate(&pool)` first"
            }
            Kind::Database {
                doing: "publishing",
                ..
            } if crate::store::is_forbidden(self) => GRANTS,
            Kind::Driver {
                doing: "publishing",
                source,
                ..
            } if source.to_string().contains(" denied ") => GRANTS,
            Kind::Database { source, .. } if crate::store::is_stale_statement(source) => {
                "if you connect through a pooler such as PgBouncer, configure the outbox with \
                 `Outbox::builder().transaction_pooling(true)`"
            }
            Kind::Database { source, .. } if crate::store::is_replica(source) => {
                "if the server is a read-only replica, promote it or connect to the primary"
            }
            Kind::Database { source, .. } if crate::store::mixes_collations(source) => {
                "if the outbox's tables were converted to another character set, `outbox doctor` prints the repair"
            }
            _ if crate::store::may_lack_temporary_folder(self) => {
                "if the process has no writable temporary folder, run `PRAGMA temp_store = MEMORY` on each connection"
            }
            _ => return kind.fmt(f),
        };
        write!(f, "{kind}; {hint}")
    }
}

const GRANTS: &str =
    "`outbox grants application --to ROLE` prints the privileges that a publisher needs";

/// Removes the " at line 1371" that sqlx appends to Postgres errors. It refers to the server's C source, not to the user's code.
pub(crate) fn without_line(text: &str) -> &str {
    match text.rsplit_once(" at line ") {
        Some((before, line)) if line.parse::<u32>().is_ok() => before,
        _ => text,
    }
}

pub(crate) const ENABLE_TLS: &str = "enable the `outbox` feature `tls-rustls` or `tls-native-tls`";

/// Whether the connection requires TLS, and sqlx was built without it.
pub(crate) fn lacks_tls(error: &sqlx::Error) -> bool {
    matches!(error, sqlx::Error::Tls(text) if text.to_string().contains("built without TLS support"))
}

/// Whether MySQL asked for an RSA-encrypted password, and sqlx was built without RSA support.
fn wants_encryption(error: &sqlx::Error) -> bool {
    matches!(error, sqlx::Error::Configuration(text) if text.to_string().starts_with("RSA auth backend disabled"))
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source()
    }
}

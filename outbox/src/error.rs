//! The one error type of the public API.

use std::{error::Error as StdError, fmt};

use crate::{
    Dialect, DriverError, Invalid, SealError,
    store::{ASKING_THE_INBOX, Foreseen},
    subscriber,
};

/// Why an operation failed.
///
/// Opaque on purpose: the predicates say what a caller can act on, [`source`](StdError::source)
/// leads to the driver's error. No error text contains a payload, a header's value or a password.
pub struct Error(Box<Kind>);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Kind {
    #[error(
        "no open transaction on this connection: a message published here would commit on its own; \
         begin a transaction and publish on it (`let mut tx = pool.begin().await?;`)"
    )]
    NotInTransaction,
    #[error("message for topic `{topic}` is invalid: {invalid}")]
    Invalid {
        topic: &'static str,
        invalid: Invalid,
    },
    #[error("{0}")]
    /// What an inbox was asked can't be.
    Inbox(&'static str),
    #[error("the corrected payload is refused: {0}")]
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
        "message for topic `{topic}` has {bytes} bytes, and the server takes {limit} in one packet; \
         publish a reference to the data, or raise the server's `max_allowed_packet`"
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
        "the message is not this delivery's any more: another relay has it, it was settled before, or it stands in another \
         database; roll the transaction back"
    )]
    LeaseLost,
    #[error("{0}")]
    Config(String),
    #[error("{0}")]
    Schema(String),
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
        "publishing: a row was not written, though none with its id or dedup key is there; \
         look for a trigger on the outbox's table that skips it"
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

    /// Refuses a text that names neither a topic nor one of its subscribers.
    pub(crate) fn check_topic_or_subscriber(text: &str) -> Result<(), Self> {
        match text.contains('@') {
            true => Self::check_subscriber(text),
            false => Self::check_topic(text),
        }
    }

    /// Refuses a text that names no subscriber of a topic.
    pub(crate) fn check_subscriber(text: &str) -> Result<(), Self> {
        match subscriber::is_place(text) {
            true => Ok(()),
            false => Err(Self::config(format!(
                "{text:?} is not a subscriber: give the topic and the name, as `orders.placed@mailer`; the one without a \
                 name is `orders.placed@`"
            ))),
        }
    }

    /// Refuses a text that no topic can be.
    pub(crate) fn check_topic(topic: &str) -> Result<(), Self> {
        crate::topic::check(topic).map_err(|_| {
            Self::config(format!(
                "{topic:?} is not a topic: a topic has 1 to 255 lowercase ASCII letters, digits, `-`, `_` or `.`"
            ))
        })
    }

    pub(crate) fn config(text: impl Into<String>) -> Self {
        Self::new(Kind::Config(text.into()))
    }

    pub(crate) fn schema(text: impl Into<String>) -> Self {
        Self::new(Kind::Schema(text.into()))
    }

    /// The driver's own error, if it is one.
    #[cfg(feature = "schedule")]
    pub(crate) fn into_driver(self) -> Result<sqlx::Error, Self> {
        match *self.0 {
            Kind::Database { source, .. } => Ok(source),
            other => Err(Self::new(other)),
        }
    }

    /// The same error of the driver, with other words for what was being done.
    #[cfg(feature = "postgres")]
    pub(crate) fn while_doing(self, doing: &'static str) -> Self {
        match *self.0 {
            Kind::Database { source, .. } => Self::new(Kind::Database { doing, source }),
            _ => self,
        }
    }

    /// What an adapter says of a connection on which no transaction is open; see [`Enlist`](crate::Enlist).
    ///
    /// ```
    /// assert!(outbox::Error::not_in_transaction().is_not_in_transaction());
    /// ```
    #[must_use]
    pub fn not_in_transaction() -> Self {
        Self::new(Kind::NotInTransaction)
    }

    /// The message of a delivery that was to be settled is not that delivery's any more; see
    /// [`Delivery::settle_in`](crate::Delivery::settle_in).
    ///
    /// ```no_run
    /// # async fn example(delivery: outbox::Delivery, tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
    /// match delivery.settle_in(tx).await {
    ///     Err(error) if error.is_lease_lost() => println!("another relay has it: roll back"),
    ///     settled => settled?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_lease_lost(&self) -> bool {
        matches!(*self.0, Kind::LeaseLost)
    }

    /// The connection is not inside a transaction; nothing was sent to the database.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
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

    /// The message breaks its own rules, or can't be stored and read as it is; nothing was written to the
    /// database. The broken rules are in [`invalid`](Self::invalid). From the test kit: a row is no
    /// message of its type.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
    /// match (OrderPlaced { id: 42 }).publish(tx).await {
    ///     Err(error) if error.is_invalid() => println!("422: {error}"), // the transaction is usable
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

    /// The broken rules with the paths of their fields; `None` for other errors, and for a message
    /// whose `Serialize` failed.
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

    /// The payload or the headers exceed the outbox's limit, or the message exceeds the packet size of MySQL or MariaDB.
    /// Nothing was sent to the database.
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

    /// The database did not answer in time. At publish: roll the transaction back.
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

    /// The same transaction may succeed when it is run again from its start: a serialization
    /// failure, a deadlock, a lock that was not to be had in time, a busy SQLite file, another migrator.
    ///
    /// ```no_run
    /// # #[cfg(feature = "sqlite")]
    /// # async fn example(pool: sqlx::SqlitePool) -> Result<(), Box<dyn std::error::Error>> {
    /// # #[outbox::message(topic = "orders.placed")] struct OrderPlaced { id: i64 }
    /// loop {
    ///     let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    ///     // The business rows are written again as well.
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

    /// The outbox's tables are missing, or of a version that this build can't use.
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
            Kind::Schema(_) => true,
            Kind::Database { source, .. } => crate::store::is_missing_table(source),
            Kind::Driver {
                dialect, source, ..
            } => Foreseen::of(*dialect, source).is_missing_table,
            _ => false,
        }
    }

    /// The database can't be reached, or the connection broke.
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
            Kind::Database { source, .. } => crate::store::is_connection(source),
            Kind::Driver {
                dialect, source, ..
            } => Foreseen::of(*dialect, source).is_connection,
            _ => false,
        }
    }

    /// What MySQL says of a savepoint that has gone with its statement, outside of a transaction.
    pub(crate) fn is_unknown_savepoint(&self) -> bool {
        let code = match &*self.0 {
            Kind::Driver { source, .. } => source.code(),
            _ => None,
        };
        matches!(code, Some("1305" | "42000"))
    }

    /// Nobody answers, or not yet: what a start may wait for.
    pub(crate) fn is_down(&self) -> bool {
        match &*self.0 {
            Kind::Timeout { .. } => true,
            Kind::Database { source, .. } => {
                crate::store::is_down(source) || crate::store::is_replica(source)
            }
            _ => false,
        }
    }

    /// A setting is out of its range, a delay too long to be stored, a MySQL or MariaDB too old or in need of TLS, or a
    /// SQLite file may only be read.
    ///
    /// ```
    /// let refused = outbox::Outbox::builder().max_payload(0).build();
    /// assert!(refused.is_err_and(|error| error.is_config()));
    /// ```
    #[must_use]
    pub fn is_config(&self) -> bool {
        match &*self.0 {
            Kind::Config(_) | Kind::Seal { .. } => true,
            Kind::Database { source, .. } => {
                crate::store::is_read_only(source) || wants_encryption(source)
            }
            _ => false,
        }
    }
}

/// Names what was being done when the driver failed.
pub(crate) trait Context<T> {
    fn context(self, doing: &'static str) -> Result<T, Error>;
}

impl<T> Context<T> for Result<T, sqlx::Error> {
    fn context(self, doing: &'static str) -> Result<T, Error> {
        self.map_err(|source| Error::new(Kind::Database { doing, source }))
    }
}

/// The same text as `Display`: a driver's own `Debug` prints the server's detail, which quotes rows.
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
                    "{doing}: the server takes this password only encrypted, and the connection has no TLS; \
                     build `outbox` with `tls-rustls` or `tls-native-tls` and don't disable `ssl-mode`, or build it \
                     with `mysql-rsa`, whose crate `rsa` has the open advisory RUSTSEC-2023-0071"
                );
            }
            Kind::Database { doing, .. } | Kind::Driver { doing, .. }
                if *doing == ASKING_THE_INBOX && self.is_schema_mismatch() =>
            {
                "create the inbox's table with `Outbox::migrate_inbox` or `outbox migrate --inbox`"
            }
            Kind::Database { .. } if self.is_schema_mismatch() => {
                "if that is the outbox's table, run `outbox::migrate(&pool)` first"
            }
            Kind::Database { source, .. } if crate::store::is_stale_statement(source) => {
                "if a pooler such as PgBouncer stands before the database, \
                 use an outbox of `Outbox::builder().transaction_pooling(true)`"
            }
            Kind::Database { source, .. } if crate::store::is_replica(source) => {
                "if the server is a read-only replica, promote it or connect to the primary"
            }
            _ => return kind.fmt(f),
        };
        write!(f, "{kind}; {hint}")
    }
}

/// Removes the " at line 1371" that sqlx appends to errors of Postgres. That is a line in the server's C source, not in the user's.
pub(crate) fn without_line(text: &str) -> &str {
    match text.rsplit_once(" at line ") {
        Some((before, line)) if line.parse::<u32>().is_ok() => before,
        _ => text,
    }
}

/// MySQL sends a key for the password, and sqlx is built without the means to use it.
fn wants_encryption(error: &sqlx::Error) -> bool {
    matches!(error, sqlx::Error::Configuration(text) if text.to_string().starts_with("RSA auth backend disabled"))
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source()
    }
}

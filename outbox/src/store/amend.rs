//! Amendments: changing a message that waits, inside the caller's transaction.

use uuid::Uuid;

use super::{Due, Entry, Executor, On, Prepared};
use crate::error::Context as _;
use crate::{Error, MessageState, subscriber::is_place};

/// A message that is to be changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    Id(Uuid),
    DedupKey { topic: String, key: String },
}

/// How a message that waits is to be changed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Amendment {
    Cancel,
    Reschedule(Due),
}

impl Amendment {
    pub(crate) fn operation(self) -> &'static str {
        match self {
            Self::Cancel => "cancelling a message",
            Self::Reschedule(_) => "rescheduling a message",
        }
    }

    /// A message that stands for one of several subscribers can't be cancelled: the others may have had theirs.
    pub(super) fn comes_too_late(self, place: &str) -> bool {
        matches!(self, Self::Cancel) && is_place(place)
    }
}

/// What became of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Amended {
    Done,
    /// It does not wait; `None` if there is no such message.
    Not(Option<MessageState>),
    /// It has its place in the order of its key, and stays there.
    Ordered,
}

/// Changes a message that waits, inside the transaction that is open on the connection. What a person does in their own name
/// has an entry in the journal.
pub(crate) async fn amend(
    outbox: &Prepared,
    mut on: On<'_>,
    target: &Target,
    amendment: Amendment,
    entry: Option<&Entry>,
) -> Result<Amended, Error> {
    let amended: Result<Amended, sqlx::Error> = match on.reborrow() {
        #[cfg(feature = "mysql")]
        On::Mysql(connection) => super::mysql::amend(outbox, connection, target, amendment).await,
        #[cfg(feature = "postgres")]
        On::Postgres(connection) => {
            super::postgres::amend(outbox, connection, target, amendment).await
        }
        #[cfg(feature = "sqlite")]
        On::Sqlite(connection) => super::sqlite::amend(outbox, connection, target, amendment).await,
        On::Driver(_) if entry.is_some() => {
            return Err(Error::config(
                "a change in a person's name is journaled, which takes a transaction of sqlx 0.9; use an outbox without a name",
            ));
        }
        On::Driver(foreign) => Ok(super::by_text::amend(outbox, foreign, target, amendment).await?),
    };
    let amended = amended.context(amendment.operation())?;
    if let Some(entry) = entry.filter(|_| amended == Amended::Done) {
        let noted = Executor::borrowing(outbox, on).note(entry).await;
        noted.context(amendment.operation())?;
    }
    Ok(amended)
}

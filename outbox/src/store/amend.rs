//! Amendments: cancelling or rescheduling a pending message, inside the caller's transaction.

use uuid::Uuid;

use super::{Due, Entry, Executor, On, Prepared};
use crate::error::Context as _;
use crate::{Error, MessageState, subscriber::is_place};

/// Identifies the message to change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Target {
    Id(Uuid),
    DedupKey { topic: String, key: String },
}

/// The change to make to a pending message.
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

    /// A message can't be cancelled after its fan-out, because other subscribers may already have handled their copies.
    pub(super) fn comes_too_late(self, place: &str) -> bool {
        matches!(self, Self::Cancel) && is_place(place)
    }
}

/// The result of an amendment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Amended {
    Done,
    /// The message is not pending. The state is `None` if the message does not exist.
    Not(Option<MessageState>),
    /// The message belongs to an ordered topic, and must keep its position among the messages of its key.
    Ordered,
}

/// Changes a pending message, inside the connection's open transaction. `entry` is the journal entry for a change that is made under
/// an operator name.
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
                "a change made under an operator name must be journaled, which requires a sqlx 0.9 transaction; use one, or use an \
                 outbox without `operated_by`",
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

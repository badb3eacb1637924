//! Amendments: cancelling or rescheduling a pending message, inside the caller's transaction.

use uuid::Uuid;

use crate::{
    Error,
    error::Context as _,
    lifecycle::MessageState,
    store::{Due, Entry, Executor, On, Prepared},
};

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
}

/// The result of an amendment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Amended {
    Done,
    /// A cancel by a dedup key has deleted the waiting copies, but was too late for others.
    Partly,
    /// The message is not pending. The state is `None` if the message does not exist.
    Not(Option<MessageState>),
    /// The message cannot be rescheduled. It belongs to an ordered topic, and must keep its position among the messages of its key.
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
    if entry.is_some() && matches!(on, On::Driver(_)) {
        return Err(Error::config(
            "a change made under an operator name must be journaled, which requires a sqlx 0.9 transaction; use one, or use an \
             outbox without `operated_by`",
        ));
    }
    let amended = crate::store::by_text::amend(outbox, &mut on, target, amendment).await?;
    if let Some(entry) = entry.filter(|_| matches!(amended, Amended::Done | Amended::Partly)) {
        let noted = Executor::borrowing(outbox, on).note(entry).await;
        noted.context(amendment.operation())?;
    }
    Ok(amended)
}

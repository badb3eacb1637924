//! The statements that notify relays; see [`wake`](super::super::wake).

use std::sync::Arc;

use uuid::Uuid;

pub(super) use super::super::wake::Signals;
use super::{super::Prepared, Query};

/// A statement that makes rows claimable, and the same with a notification: one NOTIFY at most, and none
/// if it changed nothing. Where the shared lock is granted no relay waits, and none can begin to before
/// this transaction has ended.
#[derive(Debug)]
pub(super) struct Notifying {
    silent: Arc<str>,
    notifying: Arc<str>,
}

impl Notifying {
    /// Of a statement that returns the ids of any number of rows.
    pub(super) fn returning_ids(silent: Arc<str>, signals: Signals) -> Self {
        Self {
            notifying: signals.notifying("id", &silent).into(),
            silent,
        }
    }

    /// Of a statement that writes one row at most and ends with RETURNING, whose list is evaluated for a
    /// row that was written. It costs a publisher less than a join.
    pub(super) fn one_row(silent: Arc<str>, signals: Signals) -> Self {
        let notifying = format!("{silent}, {}", signals.notify());
        Self {
            silent,
            notifying: notifying.into(),
        }
    }

    /// Of an `INSERT … SELECT … ORDER BY` that writes all its rows or fails. The condition is always
    /// true, and evaluated once, since it names no row.
    pub(super) fn all_rows(silent: Arc<str>, signals: Signals) -> Self {
        let condition = format!(
            "\nWHERE COALESCE((SELECT {})::text, '') = ''\nORDER BY",
            signals.notify()
        );
        Self {
            notifying: silent.replace("\nORDER BY", &condition).into(),
            silent,
        }
    }

    /// An INSERT whose rows all have the version `$3`, and that returns nothing. A clause of its own for the notification costs the
    /// server more than the lock: so it is a condition of the version, which is the same either way.
    pub(super) fn in_version(silent: Arc<str>, signals: Signals, is_many: bool) -> Self {
        // A subselect runs once for all rows.
        let once = if is_many { "SELECT " } else { "" };
        let version = format!(
            ", $2, ({once}CASE WHEN {} IS NULL THEN $3 ELSE $3 END),",
            signals.notify()
        );
        Self {
            notifying: silent.replace(", $2, $3,", &version).into(),
            silent,
        }
    }

    pub(super) fn of(&self, outbox: &Prepared) -> &Arc<str> {
        match outbox.settings().wake {
            true => &self.notifying,
            false => &self.silent,
        }
    }
}

/// Notifies all listeners of this outbox, when its transaction commits.
pub(super) fn notify(outbox: &Prepared, payload: String) -> Query {
    let notify: Arc<str> = "SELECT pg_notify($1, $2)".into();
    super::query(outbox, &notify)
        .bind(Signals::of(&outbox.settings().table).channel())
        .bind(payload)
}

/// The payload by which a listener recognises its own test.
pub(super) fn test_payload(test: Uuid) -> String {
    format!("test {test}")
}

/// The payload that has all relays look for messages.
pub(super) const LOOK: &str = "look";

//! The statements that notify relays; see [`wake`](super::super::notify::wake).

use std::sync::Arc;

use uuid::Uuid;

pub(super) use super::super::notify::wake::Signals;
use super::{
    super::{Announcement, Envelope, Prepared, sql::fill},
    Query,
};

/// A statement that makes rows claimable, in a silent and a notifying variant. The notifying variant sends at most one NOTIFY, and
/// none if it changed no rows. It also sends none if it gets the shared advisory lock, which means that no relay is waiting, and
/// that none can start to wait before this transaction ends.
#[derive(Debug)]
pub(super) struct Notifying {
    silent: Arc<str>,
    notifying: Arc<str>,
    /// Whether `notifying` takes the notification's payload as one more parameter.
    has_payload: bool,
}

impl Notifying {
    /// For a statement that returns the ids of any number of rows.
    pub(super) fn returning_ids(silent: Arc<str>, signals: Signals) -> Self {
        Self {
            notifying: signals.notifying("id", &silent).into(),
            silent,
            has_payload: false,
        }
    }

    /// For a statement that writes at most one row and ends with RETURNING. The notification is added to the RETURNING list, which
    /// is evaluated only if a row was written. This is cheaper for the publisher than a join.
    pub(super) fn one_row(silent: Arc<str>, signals: Signals) -> Self {
        let notifying = format!("{silent}, {}", with_payload(&silent, signals));
        Self {
            silent,
            has_payload: true,
            notifying: notifying.into(),
        }
    }

    /// For an `INSERT … SELECT` without a WHERE, which either writes all its rows or fails. The notification is part of a condition
    /// that is always true, and is evaluated once because it refers to no row.
    pub(super) fn all_rows(silent: Arc<str>, signals: Signals) -> Self {
        let notifying = format!(
            "{silent}\nWHERE COALESCE((SELECT {})::text, '') = ''",
            signals.notify()
        );
        Self {
            has_payload: false,
            notifying: notifying.into(),
            silent,
        }
    }

    /// For an INSERT that returns nothing, and whose rows all have the version `$3`. A separate clause for the notification would
    /// cost the server more than the lock itself, so the notification is the condition of a CASE whose branches both yield `$3`.
    /// `sql` has the placeholder `<<version>>` for that value.
    pub(super) fn in_version(sql: Arc<str>, signals: Signals, is_many: bool) -> Self {
        let silent: Arc<str> = fill(&sql, "version", "$3").into();
        // A subquery is evaluated once for all rows.
        let once = if is_many { "SELECT " } else { "" };
        let version = format!(
            "({once}CASE WHEN {} IS NULL THEN $3 ELSE $3 END)",
            with_payload(&silent, signals)
        );
        Self {
            has_payload: true,
            notifying: fill(&sql, "version", &version).into(),
            silent,
        }
    }

    pub(super) fn of(&self, outbox: &Prepared) -> &Arc<str> {
        if outbox.settings().wake {
            &self.notifying
        } else {
            &self.silent
        }
    }

    /// Binds the last parameter of a statement that inserts these rows, if the statement has one for their announcement.
    pub(super) fn announce(&self, outbox: &Prepared, query: Query, rows: &[&Envelope]) -> Query {
        if self.has_payload && outbox.settings().wake {
            query.bind(Announcement::payload(rows))
        } else {
            query
        }
    }
}

/// Returns the expression that notifies. Its payload is the parameter after the last one of `silent`.
fn with_payload(silent: &str, signals: Signals) -> String {
    // A table's name may contain a `$`, so quoted names are left out.
    let unquoted = silent.split('"').step_by(2);
    let numbers = unquoted
        .flat_map(|text| text.split('$').skip(1))
        .map(|text| {
            let mut digits = text.split(|c: char| !c.is_ascii_digit());
            digits.next().and_then(|number| number.parse::<u32>().ok())
        });
    let last = numbers.flatten().max().unwrap_or(0);
    signals.notify_with(&format!("${}", last + 1))
}

/// Postgres itself begins to warn at this level.
pub(super) const QUEUE_IS_FILLING: &str = "pg_notification_queue_usage() >= 0.5";

/// Builds a statement that notifies all listeners of this outbox when its transaction commits, unless that could fail the commit.
pub(super) fn notify(outbox: &Prepared, payload: String) -> Query {
    let notify: Arc<str> = format!("SELECT pg_notify($1, $2) WHERE NOT {QUEUE_IS_FILLING}").into();
    super::query(outbox, &notify)
        .bind(Signals::of(&outbox.settings().table).channel())
        .bind(payload)
}

/// The payload by which a listener recognizes its own test notification.
pub(super) fn test_payload(test: Uuid) -> String {
    format!("test {test}")
}

/// The payload that makes all relays poll for messages.
pub(super) const LOOK: &str = "look";

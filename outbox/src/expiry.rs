//! Message expiry.
//!
//! The library stores an expiry in the columns `expires_from`, `expires_after_ms` and `on_expiry`. A publisher that uses plain SQL can
//! set the header `outbox-expires` instead, in which all numbers are seconds:
//!
//! * `600` expires ten minutes after the publish.
//! * `3600+600` counts from an hour after the publish.
//! * `@1767225600+600` counts from that Unix time.
//! * `600 delete` deletes the expired message instead of dead-lettering it.
//!
//! Each column that is set overrides its part of the header, so a redrive or a reschedule never has to edit the header.

use std::time::Duration;

use crate::store::DbTime;

/// The name of the header. Handlers and sinks never see it.
pub(crate) const EXPIRES: &str = "outbox-expires";

/// The suffix of the header's value for a message that is deleted when it expires.
const DELETE: &str = " delete";

/// How long after it is first due a message may still be attempted, and whether it is deleted when it expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expires {
    pub(crate) after: Duration,
    pub(crate) deletes: bool,
}

impl Expires {
    /// Corresponds to `expires = "10m"`, with or without `then = "delete"`.
    #[must_use]
    pub const fn new(after: Duration, deletes: bool) -> Self {
        Self { after, deletes }
    }

    /// The value of the column `expires_after_ms`. It is rounded up, so that a message never expires early.
    pub(crate) fn millis(self) -> i64 {
        i64::try_from(self.after.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX)
    }

    /// The start of a received message's expiry, in milliseconds since 1970, with which it expires at the time in its header
    /// `outbox-expires-at`. The header has that time and not the start, because the sender may have given the message longer than its type.
    pub(crate) fn start_for(self, header: &str) -> Option<i64> {
        /// Each database can store the times up to this one, in the year 5138.
        const LATEST: i64 = 100_000_000_000_000;
        let at = header.parse::<i64>().ok()?;
        (0..LATEST)
            .contains(&at)
            .then(|| (at - self.millis()).max(0))
    }

    pub(crate) fn then(self) -> OnExpiry {
        if self.deletes {
            OnExpiry::Delete
        } else {
            OnExpiry::Dead
        }
    }
}

/// The column `on_expiry`: what happens to a message that has expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnExpiry {
    Dead,
    Delete,
    /// The message is delivered anyway, because an operator has redriven it.
    Deliver,
}

impl OnExpiry {
    pub(crate) fn column(self) -> &'static str {
        match self {
            Self::Dead => "dead",
            Self::Delete => "delete",
            Self::Deliver => "deliver",
        }
    }

    /// An unknown value leads to a dead letter, which loses nothing.
    pub(crate) fn of_column(column: &str) -> Self {
        match column {
            "delete" => Self::Delete,
            "deliver" => Self::Deliver,
            _ => Self::Dead,
        }
    }
}

/// The three columns of an expiry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct StoredExpiry {
    pub(crate) from: Option<DbTime>,
    pub(crate) after: Option<Duration>,
    pub(crate) then: Option<OnExpiry>,
}

impl StoredExpiry {
    /// Reads the column `expires_after_ms`.
    pub(crate) fn duration(millis: i64) -> Duration {
        Duration::from_millis(millis.max(0).unsigned_abs())
    }

    /// Fills the columns that are not set from the header's value.
    pub(crate) fn or_header(self, value: &str, created_at: DbTime) -> Result<Self, Unreadable> {
        let (from, after) = value.split_once('+').unwrap_or(("0", value));
        let from = match from.strip_prefix('@') {
            Some(time) => DbTime::default().plus(seconds(time)?).max(created_at),
            None => created_at.plus(seconds(from)?),
        };
        let (after, then) = match after.strip_suffix(DELETE) {
            Some(after) => (Some(seconds(after)?), OnExpiry::Delete),
            None if after == "never" => (None, OnExpiry::Deliver),
            None => (Some(seconds(after)?), OnExpiry::Dead),
        };
        Ok(Self {
            from: self.from.or(Some(from)),
            after: self.after.or(after),
            then: self.then.or(Some(then)),
        })
    }

    /// Returns `None` if the message does not expire. `due_at` is the row's current due time, which is never earlier than its first.
    pub(crate) fn expiry(self, created_at: DbTime, due_at: DbTime) -> Option<Expiry> {
        let expires = Expires::new(self.after?, self.then == Some(OnExpiry::Delete));
        (self.then != Some(OnExpiry::Deliver)).then(|| Expiry {
            due_at: self.from.unwrap_or(created_at).min(due_at),
            expires,
        })
    }
}

/// When a message expires, by the database's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Expiry {
    /// When the message was first due.
    pub(crate) due_at: DbTime,
    pub(crate) expires: Expires,
}

/// The header's value is malformed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unreadable;

impl Expiry {
    pub(crate) fn at(self) -> DbTime {
        self.due_at.plus(self.expires.after)
    }

    /// The error text of the dead letter. It is the same for all messages with the same time limit.
    pub(crate) fn reason(self) -> String {
        let after = self.expires.after;
        format!("expired: it was due for {after:?} without being handled")
    }
}

fn seconds(text: &str) -> Result<Duration, Unreadable> {
    let seconds = text.parse().ok();
    let seconds = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.ok_or(Unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CREATED: DbTime = DbTime::from_micros(1_767_225_600_000_000);
    const MINUTE: Duration = Duration::from_mins(1);

    fn read(value: &str, due_at: DbTime) -> Result<Option<Expiry>, Unreadable> {
        Ok(StoredExpiry::default()
            .or_header(value, CREATED)?
            .expiry(CREATED, due_at))
    }

    #[test]
    fn an_expiry_counts_from_when_the_message_was_first_due() {
        let hour = 60 * MINUTE;
        let expires = Expires::new(MINUTE, false);
        let retried = CREATED.plus(100 * hour);
        for (from, first) in [
            ("", CREATED),
            ("3600+", CREATED.plus(hour)),
            ("@1767229200+", CREATED.plus(hour)),
            ("@1767222000+", CREATED),
        ] {
            for (after, expires) in [("60", expires), ("60 delete", Expires::new(MINUTE, true))] {
                let value = format!("{from}{after}");
                let due_at = first;
                let expected = Ok(Some(Expiry { due_at, expires }));
                assert_eq!(read(&value, first), expected, "{value}");
                assert_eq!(read(&value, retried), expected, "{value}");
            }
        }
    }

    #[test]
    fn columns_override_the_header() {
        let later = CREATED.plus(MINUTE);
        let expiry = |columns: StoredExpiry| {
            let stored = columns
                .or_header("60", CREATED)
                .expect("the header is valid");
            stored.expiry(CREATED, later).map(|expiry| expiry.due_at)
        };
        let from = Some(later);
        let then = Some(OnExpiry::Deliver);
        let none = StoredExpiry::default();
        assert_eq!(expiry(none), Some(CREATED));
        assert_eq!(expiry(StoredExpiry { from, ..none }), Some(later));
        assert_eq!(expiry(StoredExpiry { then, ..none }), None);
    }

    #[test]
    fn a_malformed_header_is_rejected() {
        for value in [
            "", "soon", "-1", "NaN", "inf", "10m", "600 drop", "+", "@+600", "1+2+3",
        ] {
            assert_eq!(read(value, CREATED), Err(Unreadable), "{value}");
        }
    }

    #[test]
    fn the_reason_names_the_time_limit() {
        let expiry = read("0.5", CREATED).ok().flatten().map(Expiry::reason);
        let expected = "expired: it was due for 500ms without being handled";
        assert_eq!(expiry.as_deref(), Some(expected));
    }
}

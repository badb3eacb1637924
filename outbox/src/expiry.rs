//! Message expiry, and its encoding in a header of the row.
//!
//! The time counts from when the message is first due. All numbers are seconds:
//!
//! * `600` expires ten minutes after the publish.
//! * `3600+600` counts from an hour after the publish.
//! * `@1767225600+600` counts from that Unix time.
//! * `600 delete` deletes the expired message instead of dead-lettering it.
//!
//! A redrive replaces the time limit with `never`. A reschedule rewrites the part before the `+`.

use std::time::{Duration, SystemTime};

use crate::store::{DbTime, Due};

/// The name of the header. It is internal to publishers and relays: handlers and sinks never see it.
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

    /// Parses the part of the header's value after the `+`. Returns `None` if the expiry was lifted.
    pub(crate) fn read(value: &str) -> Result<Option<Self>, Unreadable> {
        let after = value.split_once('+').map_or(value, |(_, after)| after);
        if after == "never" {
            return Ok(None);
        }
        let (after, deletes) = match after.strip_suffix(DELETE) {
            Some(after) => (after, true),
            None => (after, false),
        };
        Ok(Some(Self::new(seconds(after)?, deletes)))
    }

    /// Formats the header's value for a message with this due time.
    pub(crate) fn header(self, due: Due) -> String {
        let from = match due {
            Due::In(Duration::ZERO) => String::new(),
            Due::In(delay) => format!("{}+", delay.as_secs_f64()),
            Due::At(time) => {
                let since = time.duration_since(SystemTime::UNIX_EPOCH);
                format!("@{}+", since.unwrap_or_default().as_secs_f64())
            }
        };
        let then = if self.deletes { DELETE } else { "" };
        format!("{from}{}{then}", self.after.as_secs_f64())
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
    /// Parses the header's value. Returns `None` if the expiry was lifted. `due_at` is the row's current due time, which is never
    /// earlier than its first.
    pub(crate) fn read(
        value: &str,
        created_at: DbTime,
        due_at: DbTime,
    ) -> Result<Option<Self>, Unreadable> {
        let from = value.split_once('+').map_or("0", |(from, _)| from);
        let first_due = match from.strip_prefix('@') {
            Some(time) => DbTime::default().plus(seconds(time)?).max(created_at),
            None => created_at.plus(seconds(from)?),
        };
        Ok(Expires::read(value)?.map(|expires| Self {
            due_at: first_due.min(due_at),
            expires,
        }))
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
    const MINUTE: Duration = Duration::from_secs(60);

    fn read(value: &str, due_at: DbTime) -> Result<Option<Expiry>, Unreadable> {
        Expiry::read(value, CREATED, due_at)
    }

    #[test]
    fn an_expiry_counts_from_when_the_message_was_first_due() {
        let (hour, expires) = (60 * MINUTE, Expires::new(MINUTE, false));
        let retried = CREATED.plus(100 * hour);
        let later = SystemTime::from(CREATED) + hour;
        let earlier = SystemTime::from(CREATED) - hour;
        for (due, first) in [
            (Due::In(Duration::ZERO), CREATED),
            (Due::In(hour), CREATED.plus(hour)),
            (Due::At(later), CREATED.plus(hour)),
            (Due::At(earlier), CREATED),
        ] {
            for expires in [expires, Expires::new(MINUTE, true)] {
                let value = expires.header(due);
                let due_at = first;
                let expected = Ok(Some(Expiry { due_at, expires }));
                assert_eq!(read(&value, first), expected, "{value}");
                assert_eq!(read(&value, retried), expected, "{value}");
            }
        }
    }

    #[test]
    fn a_redriven_message_does_not_expire() {
        for value in ["never", "3600+never", "3600.000000+never"] {
            assert_eq!(read(value, CREATED), Ok(None), "{value}");
        }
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

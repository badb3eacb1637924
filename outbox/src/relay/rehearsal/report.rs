//! The result of a rehearsal, and its text.

use std::fmt::{self, Write as _};

use uuid::Uuid;

/// The result of a [rehearsal](crate::docs::rehearsal). Its `Display` text is safe to print to a terminal.
///
/// Each stored message counts once, in `passed`, `failed` or `unread`. A message that has not been fanned out can appear in several
/// groups, one for each subscriber.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "check `is_clean()`, because messages that would fail are not an error"]
#[non_exhaustive]
pub struct RehearsalReport {
    /// The number of messages that all their handlers and forwards in the router can read.
    pub passed: u64,
    /// The number of messages that would fail for at least one handler or forward.
    pub failed: u64,
    /// The number of other messages, which could not be tried: the seal lacks their key, or the router does not serve them.
    pub unread: u64,
    /// The messages that would fail, sorted by topic, subscriber and version.
    pub failed_groups: Vec<RehearsalGroup>,
    /// The messages that could not be tried, in the same order.
    pub unread_groups: Vec<RehearsalGroup>,
    /// Whether groups were left out, because a list had reached its limit of 1,000. The three totals are always complete.
    pub is_truncated: bool,
}

/// Messages of one topic, subscriber and version that did not pass a rehearsal, all for the same reason.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RehearsalGroup {
    /// The topic of the messages.
    pub topic: String,
    /// The name of the subscriber that would receive the messages, if it has one.
    pub subscriber: Option<String>,
    /// The stored version.
    pub version: u32,
    /// The reason, for people to read. After 20 different reasons for a version, one group counts all `other reasons`.
    pub reason: String,
    /// The number of messages.
    pub count: u64,
    /// How many of the messages are already dead letters.
    pub dead: u64,
    /// The lowest ids, at most five.
    pub ids: Vec<Uuid>,
}

impl RehearsalReport {
    /// Returns true if every message was read, and none would fail.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.failed == 0 && self.unread == 0
    }
}

impl fmt::Display for RehearsalReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let passed = self.passed;
        let failed = self.failed;
        let unread = self.unread;
        let verdict = match (failed, unread) {
            (0, 0) => "passed",
            (0, _) => "incomplete",
            _ => "failed",
        };
        write!(
            f,
            "rehearsal {verdict}: {passed} readable, {failed} would fail, {unread} not read"
        )?;
        for (title, groups) in [
            ("would fail", &self.failed_groups),
            ("not read", &self.unread_groups),
        ] {
            if !groups.is_empty() {
                write!(f, "\n\n{title}:")?;
            }
            for group in groups {
                write!(f, "\n  {group}")?;
            }
        }
        if self.is_truncated {
            f.write_str("\n\nthere are more groups than the report can list")?;
        }
        Ok(())
    }
}

impl fmt::Display for RehearsalGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Escaped(&self.topic))?;
        if let Some(subscriber) = &self.subscriber {
            write!(f, "@{}", Escaped(subscriber))?;
        }
        writeln!(f, " v{}: {}", self.version, Escaped(&self.reason))?;
        let plural = if self.count == 1 { "" } else { "s" };
        write!(f, "    {} message{plural}", self.count)?;
        if self.dead > 0 {
            write!(f, " ({} already dead)", self.dead)?;
        }
        let ids: Vec<_> = self.ids.iter().map(Uuid::to_string).collect();
        write!(f, ": {}", ids.join(", "))?;
        match self.count.saturating_sub(ids.len() as u64) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

/// Escapes the characters with which stored text could control a terminal, start a line or change the direction of text.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|c| {
            if outbox_text::needs_escape(c) {
                write!(f, "{}", c.escape_default())
            } else {
                f.write_char(c)
            }
        })
    }
}

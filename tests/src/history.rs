//! Writes a traffic history for minutes that a test can't wait for.

use crate::Db;

/// The figures of one minute.
#[derive(Debug, Clone, Copy, Default)]
pub struct Entry {
    /// Deliveries.
    pub delivered: u64,
    /// Failed attempts.
    pub failed: u64,
    /// The backlog at the start of the minute.
    pub backlog: u64,
    /// The longest delay.
    pub delay_ms: u64,
}

impl Entry {
    /// A minute in which these messages were overdue, and nothing else happened.
    #[must_use]
    pub fn backlog(backlog: u64) -> Self {
        Self {
            backlog,
            delay_ms: 60_000,
            ..Self::default()
        }
    }
}

/// Writes the entries of a topic, each paired with its age in minutes, and records that a relay ran in those minutes.
pub async fn write_history(db: &Db, topic: &str, entries: &[(u64, Entry)]) {
    let now = db
        .scalar(&format!("SELECT {}", db.as_millis(db.now())))
        .await;
    let time = db.pick(
        "to_timestamp(#)",
        "TIMESTAMP'1970-01-01 00:00:00' + INTERVAL # SECOND",
        "#000",
    );
    let rows = entries.iter().map(|(ago, Entry { delivered, failed, backlog, delay_ms })| {
        let at = time.replace('#', &((now.unsigned_abs() / 60_000 - ago) * 60).to_string());
        format!("({at}, {at}, '', 0, 0, 0, 0), ({at}, {at}, '{topic}', {delivered}, {failed}, {backlog}, {delay_ms})")
    });
    db.execute(&format!(
        "INSERT {} INTO outbox_traffic (minute, counted_at, topic, delivered, failed, backlog, delay_ms) VALUES {} {}",
        db.pick("", "IGNORE", "OR IGNORE"),
        Vec::from_iter(rows).join(", "),
        db.pick("ON CONFLICT DO NOTHING", "", ""),
    ))
    .await;
}

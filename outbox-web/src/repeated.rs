//! Recognizes a form that arrives twice, as after a double click in a browser without scripts.
//!
//! The server keeps no state, so the journal is the record of the first submission. Each form carries a random id, so its fields differ
//! from those of the same form in another tab, and a checksum of the fields marks the journal entries that it causes. If the journal cannot
//! be read, the second submission is handled like any other.

use std::time::Duration;

use maud::{Html, html};
use outbox::operator::JournalEntry;
use outbox_text::fingerprint;
use uuid::Uuid;

use crate::{app::App, around::Visit, fields::Fields};

/// After this time, the same action from the same page is taken as intended.
const WINDOW: Duration = Duration::from_mins(1);

/// The number of journal entries that are searched. A selection writes up to 100.
const ENTRIES: u32 = 500;

/// The hidden field that every form has.
pub(crate) fn field() -> Html {
    html! { input type="hidden" name="shown" value=(Uuid::new_v4()); }
}

/// The number that marks the journal entries of this submission.
pub(crate) fn request(fields: &Fields) -> u32 {
    fingerprint(&fields.encoded_without("token"))
}

/// The newest journal entries, or none if the journal cannot be read.
pub(crate) async fn latest_entries(app: &App) -> Vec<JournalEntry> {
    let journal = app.tables.journal(&app.outbox).limit(ENTRIES);
    journal.list().await.unwrap_or_default()
}

/// The entries of this action that the operator has written in this [`request`].
pub(crate) async fn entries_of(
    app: &App,
    visit: &Visit,
    request: u32,
    action: &str,
) -> Vec<JournalEntry> {
    let mut entries = latest_entries(app).await;
    entries.retain(|entry| {
        entry.is_of_request(request)
            && entry.action == action
            && entry.operator.as_deref() == Some(visit.operator().name())
    });
    entries
}

/// The entries of this action that a submission of the same form has just written.
pub(crate) async fn entries(
    app: &App,
    visit: &Visit,
    fields: &Fields,
    action: &str,
) -> Vec<JournalEntry> {
    if fields.given("shown").is_none() {
        return Vec::new();
    }
    let mut entries = entries_of(app, visit, request(fields), action).await;
    let now = seconds(Uuid::now_v7());
    entries.retain(|entry| now.saturating_sub(seconds(entry.id)) <= WINDOW.as_secs());
    entries
}

/// The messages that those [`entries`] name.
pub(crate) async fn messages(app: &App, visit: &Visit, fields: &Fields, action: &str) -> Vec<Uuid> {
    let entries = entries(app, visit, fields, action).await;
    entries.iter().filter_map(|entry| entry.message).collect()
}

/// A UUIDv7 begins with 48 bits of milliseconds.
fn seconds(id: Uuid) -> u64 {
    (id.as_u64_pair().0 >> 16) / 1_000
}

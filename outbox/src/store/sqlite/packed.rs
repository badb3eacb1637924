//! Claimed rows that SQLite returns as one JSON text.

use serde::Deserialize;
use uuid::Uuid;

use super::super::{Claimed, DbTime, interface::claim::LastFailure};
use crate::expiry::{OnExpiry, StoredExpiry};

/// A row in the JSON text that `claimed_at_once` returns. The fields are in the order of its columns.
#[derive(Deserialize)]
pub(super) struct Packed<'a> {
    id: Uuid,
    key: Option<String>,
    payload: String,
    headers: Option<String>,
    attempts: u32,
    created_at: i64,
    due_at: i64,
    message_id: Option<Uuid>,
    expires_from: Option<i64>,
    expires_after_ms: Option<i64>,
    #[serde(borrow)]
    on_expiry: Option<&'a str>,
    dedup_window_ms: Option<i64>,
    last_failure: Option<String>,
}

impl Packed<'_> {
    pub(super) fn claimed(self, claimed_at: DbTime) -> Claimed {
        let expiry = StoredExpiry {
            from: self.expires_from.map(DbTime::from_millis),
            after: self.expires_after_ms.map(StoredExpiry::duration),
            then: self.on_expiry.map(OnExpiry::of_column),
        };
        Claimed {
            id: self.id,
            message_id: self.message_id,
            expiry: (expiry != StoredExpiry::default()).then(|| Box::new(expiry)),
            has_dedup_window: self.dedup_window_ms.is_some(),
            key: self.key,
            payload: self.payload,
            headers: self.headers,
            attempts: self.attempts,
            last_failure: LastFailure::parse(self.last_failure),
            unsettled_before: 0,
            created_at: DbTime::from_millis(self.created_at),
            unreadable: false,
            due_at: DbTime::from_millis(self.due_at),
            claimed_at,
            address: None,
        }
    }
}

/// Parses a JSON array of rows.
pub(super) fn unpacked<'a, T: Deserialize<'a>>(text: &'a str) -> Result<Vec<T>, sqlx::Error> {
    // Discard serde's error message, because it would quote the value.
    serde_json::from_str(text).map_err(|_| {
        sqlx::Error::Decode("a claimed row has a value that is invalid for its column".into())
    })
}

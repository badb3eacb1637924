//! Reads the messages that a transaction has published, for the test kit.

use serde_json::json;

use super::{
    super::{
        Foreign, Prepared,
        testing::{READING, Waiting},
    },
    read,
};
use crate::Error;

pub(crate) async fn waiting(
    outbox: &Prepared,
    mut on: Foreign<'_>,
    topic: &str,
    version: i32,
) -> Result<Vec<Waiting>, Error> {
    let sql = outbox.by_text().waiting.of(on.dialect);
    let asked = json!([topic, version]).to_string();
    let rows = on.ask(READING, sql, Some(&asked));
    let rows = rows.await?;
    let rows = rows.iter().map(|row| {
        let (id, key, payload, headers, dedup_key, delay) = read(row)?;
        Ok(Waiting {
            id,
            key,
            payload,
            headers,
            dedup_key,
            delay,
            unreadable: false,
        })
    });
    rows.collect()
}

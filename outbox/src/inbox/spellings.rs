//! The different spellings of one id.
//!
//! A new row gets the canonical spelling, so that the primary key serializes concurrent arrivals. Rows of table format 6 have an id
//! exactly as it arrived, so a lookup tries the other spellings too.

use uuid::Uuid;

use crate::{
    Error, Outbox,
    store::{self, Handled, On},
};

/// An id, with every spelling under which it may be stored.
#[derive(Debug)]
pub(super) struct Spellings {
    pub(super) canonical: String,
    /// Starts with the text that arrived: if several spellings have a row, that text's own row wins.
    pub(super) all: Vec<String>,
}

impl Spellings {
    /// A UUID has several spellings. Any other text has one.
    pub(super) fn of(id: &str) -> Self {
        let mut all = vec![id.to_owned()];
        let Ok(uuid) = Uuid::try_parse(&id.to_ascii_lowercase()) else {
            return Self {
                canonical: id.to_owned(),
                all,
            };
        };
        let canonical = uuid.to_string();
        let forms = [
            canonical.clone(),
            uuid.simple().to_string(),
            uuid.braced().to_string(),
            uuid.urn().to_string(),
        ];
        all.extend(
            forms
                .into_iter()
                .flat_map(|form| [form.clone(), form.to_ascii_uppercase()]),
        );
        all.push(format!("{:X}", uuid.urn()));
        Self { canonical, all }
    }

    /// Returns the spellings that have a row, best match first. Falls back to the canonical spelling, so the list is never empty.
    pub(super) async fn rows(
        &self,
        outbox: &Outbox,
        on: &mut On<'_>,
        consumer: &str,
    ) -> Result<Vec<&str>, Error> {
        store::verify_on_sqlite(outbox.prepared(), on).await?;
        let mut rows = Vec::new();
        if self.all.len() > 1 {
            let stored =
                store::stored_spellings(outbox.prepared(), on, consumer, &self.all).await?;
            for spelling in &self.all {
                if stored.contains(spelling) && !rows.contains(&spelling.as_str()) {
                    rows.push(spelling.as_str());
                }
            }
        }
        if rows.is_empty() {
            rows.push(&self.canonical);
        }
        Ok(rows)
    }

    /// Records the id, unless it has a row in any spelling. In that case, returns the row.
    pub(super) async fn receive(
        &self,
        outbox: &Outbox,
        on: &mut On<'_>,
        consumer: &str,
    ) -> Result<Option<Handled>, Error> {
        let row = self.rows(outbox, on, consumer).await?[0];
        store::receive(outbox.prepared(), on, consumer, row, None).await
    }

    /// Stores a result in the row of this id. Returns whether there is one.
    pub(super) async fn keep(
        &self,
        outbox: &Outbox,
        on: &mut On<'_>,
        consumer: &str,
        result: &str,
    ) -> Result<bool, Error> {
        let prepared = outbox.prepared();
        store::verify_on_sqlite(prepared, on).await?;
        // The usual case needs no lookup.
        if store::keep_result(prepared, on, consumer, &self.canonical, Some(result)).await? {
            return Ok(true);
        }
        let row = self.rows(outbox, on, consumer).await?[0];
        store::keep_result(prepared, on, consumer, row, Some(result)).await
    }
}

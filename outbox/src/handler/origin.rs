//! Identifies one of the many outboxes that a relay serves.

use std::{fmt, sync::Arc};

use crate::store::Table;

/// The outbox that a message comes from, when a relay serves [many outboxes](crate::docs::many_outboxes). Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin(Arc<(Option<String>, Table)>);

impl Origin {
    pub(crate) fn new(database: Option<String>, table: Table) -> Self {
        Self(Arc::new((database, table)))
    }

    /// The name that you passed to [`Outboxes::in_database`](crate::relay::Outboxes::in_database), or `None` for the database of the relay's
    /// pool.
    #[must_use]
    pub fn database(&self) -> Option<&str> {
        self.0.0.as_deref()
    }

    /// The schema, or `None` if the table was named without one.
    #[must_use]
    pub fn schema(&self) -> Option<&str> {
        self.0.1.schema()
    }

    /// The name of the table, without its schema.
    #[must_use]
    pub fn table(&self) -> &str {
        self.0.1.name()
    }

    pub(crate) fn place(&self) -> &Table {
        &self.0.1
    }
}

/// Formats as `database/schema.table`, omitting the parts that are absent.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(database) = self.database() {
            write!(f, "{database}/")?;
        }
        if let Some(schema) = self.schema() {
            write!(f, "{schema}.")?;
        }
        f.write_str(self.table())
    }
}

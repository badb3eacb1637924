//! One of the many outboxes that a relay serves.

use std::{fmt, sync::Arc};

use crate::store::Table;

/// The outbox that a message comes from, where a relay serves [many](crate::docs::many_outboxes). Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin(Arc<(Option<String>, Table)>);

impl Origin {
    pub(crate) fn new(database: Option<String>, table: Table) -> Self {
        Self(Arc::new((database, table)))
    }

    /// The name that [`Outboxes::in_database`](crate::Outboxes::in_database) was given; `None` for the database of the relay's pool.
    #[must_use]
    pub fn database(&self) -> Option<&str> {
        self.0.0.as_deref()
    }

    /// The schema; `None` for a table that was named without one.
    #[must_use]
    pub fn schema(&self) -> Option<&str> {
        self.0.1.schema()
    }

    /// The table's own name.
    #[must_use]
    pub fn table(&self) -> &str {
        self.0.1.name()
    }

    pub(crate) fn place(&self) -> &Table {
        &self.0.1
    }
}

/// As `database/schema.table`, without the parts that it lacks.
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

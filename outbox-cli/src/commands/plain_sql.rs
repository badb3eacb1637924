//! `outbox plain-sql`.

use crate::{database::Database, failure::Failure, show::print};

pub(crate) fn plain_sql(database: &Database) -> Result<(), Failure> {
    print(&database.outbox.plain_sql(&database.handle)?)
}

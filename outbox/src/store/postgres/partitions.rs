//! Refuses a message table that is partitioned, or that other tables inherit from. Claims and settles find rows by their physical
//! address, which is unique only within one partition, so a relay would also take the rows of other topics.

use super::{DEFAULT_SCHEMA, Postgres};
use crate::{Error, error::Context as _};

const IS_DIVIDED: &str = r#"
SELECT 1 FROM pg_catalog.pg_class AS c WHERE c.oid = to_regclass($1)
    AND (c.relkind = 'p' OR EXISTS (SELECT FROM pg_catalog.pg_inherits WHERE inhparent = c.oid))"#;

pub(super) async fn check(store: &Postgres) -> Result<(), Error> {
    let table = &store.outbox.settings().table;
    let table = table.render(r#""public"."outbox""#, DEFAULT_SCHEMA);
    let query = sqlx::query(IS_DIVIDED).bind(table.clone());
    let found = store.read(query).await.context("checking for partitions")?;
    if found.is_empty() {
        Ok(())
    } else {
        Err(Error::config(format!(
            "the table {table} is partitioned or has child tables, which a relay cannot deliver from safely; move its rows into \
             one ordinary table, or use a separate outbox for each part"
        )))
    }
}

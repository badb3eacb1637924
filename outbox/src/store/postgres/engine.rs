//! Refuses servers that speak the protocol of Postgres, but lack features that the outbox needs.

use sqlx::Row as _;

use super::Postgres;
use crate::{Error, error::Context as _};

const OLDEST: u32 = 14;

/// A part of the engine's `version()`, and the engine's name.
const OTHER_ENGINES: [(&str, &str); 2] = [("CockroachDB", "CockroachDB"), ("-YB-", "YugabyteDB")];

/// `doing` names the caller's operation, for the case that the server does not answer.
pub(super) async fn check(store: &Postgres, doing: &'static str) -> Result<(), Error> {
    // Another engine may not know the settings with which our other transactions begin.
    const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED, READ ONLY";
    let mut tx = store.servers.begin(BEGIN).await.context(doing)?;
    let query = sqlx::query("SELECT version()").persistent(false);
    let row = query.fetch_one(&mut *tx).await.context(doing)?;
    tx.commit().await.context(doing)?;
    supported(row.try_get(0).context(doing)?)
}

fn supported(version: &str) -> Result<(), Error> {
    let other = OTHER_ENGINES
        .iter()
        .find(|(mark, _)| version.contains(mark));
    if let Some((_, engine)) = other {
        return Err(Error::config(format!(
            "the server is {engine}, which lacks the row addresses (`ctid`) by which relays claim messages; use Postgres {OLDEST} or later"
        )));
    }
    let major = version.strip_prefix("PostgreSQL ").and_then(|number| {
        let mut parts = number.split(|c: char| !c.is_ascii_digit());
        parts.next()?.parse::<u32>().ok()
    });
    match major {
        Some(major @ ..OLDEST) => Err(Error::config(format!(
            "the server is Postgres {major}, which lacks features that the outbox needs; use Postgres {OLDEST} or later"
        ))),
        _ => Ok(()),
    }
}

//! The floor: a table with a counter, and a loop that keeps its transaction open while it handles. It shows what the database needs for
//! the rows alone. It is no baseline, because a consumer has no id to deduplicate by, and one failing message blocks all others.

use sqlx::{AssertSqlSafe, QueryBuilder};

use super::{BATCH, NOTIFY, TOPIC};
use crate::{
    Result,
    database::{Session, Tx, each},
    messages::Order,
};

pub(crate) async fn create(session: &mut Session) -> Result {
    let id = session.pick("bigserial", "BIGINT AUTO_INCREMENT", "INTEGER");
    let table = format!(
        "CREATE TABLE bare (id {id} PRIMARY KEY, topic varchar(255) NOT NULL, payload text NOT NULL)"
    );
    session.execute(&table).await.map(drop)
}

pub(crate) async fn insert(tx: &mut Tx<'_>, payloads: Vec<String>, notifies: bool) -> Result {
    let notify = if notifies {
        tx.pick(NOTIFY, "", "")
    } else {
        ""
    };
    each!(tx, tx => {
        let mut insert = QueryBuilder::new("INSERT INTO bare (topic, payload) ");
        insert.push_values(payloads, |mut row, payload| {
            row.push_bind(TOPIC).push_bind(payload);
        });
        insert.push(notify).build().execute(&mut **tx).await?;
    });
    Ok(())
}

/// Locks, handles and deletes one batch, and returns its size.
pub(super) async fn deliver(session: &mut Session) -> Result<usize> {
    let lock = session.pick("FOR UPDATE SKIP LOCKED", "FOR UPDATE SKIP LOCKED", "");
    let select = AssertSqlSafe(format!(
        "SELECT id, payload FROM bare ORDER BY id LIMIT {BATCH} {lock}"
    ));
    let mut tx = session.begin().await?;
    let rows: Vec<(i64, String)> =
        each!(&mut tx, tx => sqlx::query_as(select).fetch_all(&mut **tx).await?);
    for (_, payload) in &rows {
        serde_json::from_str::<Order>(payload)?.handle();
    }
    let ids = rows.iter().map(|(id, _)| *id);
    match &mut tx {
        _ if rows.is_empty() => {}
        Tx::Postgres(tx) => {
            let delete = sqlx::query("DELETE FROM bare WHERE id = ANY($1)");
            delete.bind(Vec::from_iter(ids)).execute(&mut **tx).await?;
        }
        tx => {
            let ids = Vec::from_iter(ids.map(|id| id.to_string())).join(", ");
            let delete = sqlx::raw_sql(AssertSqlSafe(format!(
                "DELETE FROM bare WHERE id IN ({ids})"
            )));
            each!(tx, tx => delete.execute(&mut **tx).await.map(drop))?;
        }
    }
    tx.commit().await?;
    Ok(rows.len())
}

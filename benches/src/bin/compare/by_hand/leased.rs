//! The baseline: the least that a hand-written outbox needs. Each message has an id to deduplicate by, attempts, a due time, and a lease
//! with a fencing token. No transaction is open while a handler runs. It has no renewals, dead letters or order.

use sqlx::{AssertSqlSafe, Connection as _, QueryBuilder};
use uuid::Uuid;

use super::{BATCH, NOTIFY, TOPIC};
use crate::{
    Result,
    database::{Session, Tx},
    messages::Order,
};

pub(crate) async fn create(session: &mut Session) -> Result {
    let (id, payload, time, now) = session.pick(
        ("uuid", "json", "timestamptz", "now()"),
        ("BINARY(16)", "MEDIUMTEXT", "DATETIME(6)", "NOW(6)"),
        ("BLOB", "TEXT", "REAL", "(unixepoch('subsec'))"),
    );
    let table = format!(
        "CREATE TABLE leased (
             id {id} PRIMARY KEY, topic varchar(255) NOT NULL, payload {payload} NOT NULL, attempts int NOT NULL DEFAULT 0,
             available_at {time} NOT NULL DEFAULT {now}, leased_until {time}, token {id});
         CREATE INDEX leased_due ON leased (available_at)"
    );
    session.execute(&table).await.map(drop)
}

pub(crate) async fn insert(tx: &mut Tx<'_>, payloads: Vec<String>, notifies: bool) -> Result {
    const INSERT: &str = "INSERT INTO leased (id, topic, payload) ";
    macro_rules! values {
        ($tx:ident) => {{
            let mut insert = QueryBuilder::new(INSERT);
            insert.push_values(payloads, |mut row, payload| {
                row.push_bind(Uuid::now_v7())
                    .push_bind(TOPIC)
                    .push_bind(payload);
            });
            insert.build().execute(&mut **$tx).await?;
        }};
    }
    match tx {
        Tx::Postgres(tx) => {
            let notify = if notifies { NOTIFY } else { "" };
            let insert = if let [payload] = &payloads[..] {
                let sql = format!("{INSERT}VALUES ($2, $1, $3::json){notify}");
                sqlx::query(AssertSqlSafe(sql))
                    .bind(TOPIC)
                    .bind(Uuid::now_v7())
                    .bind(payload)
            } else {
                let sql = format!(
                    "{INSERT}SELECT id, $1, payload::json FROM unnest($2, $3) AS message (id, payload){notify}"
                );
                let ids = Vec::from_iter(payloads.iter().map(|_| Uuid::now_v7()));
                sqlx::query(AssertSqlSafe(sql))
                    .bind(TOPIC)
                    .bind(ids)
                    .bind(&payloads)
            };
            insert.execute(&mut **tx).await?;
        }
        Tx::Mariadb(tx) => values!(tx),
        Tx::Sqlite(tx) => values!(tx),
    }
    Ok(())
}

/// Claims, handles and settles one batch, and returns its size.
pub(super) async fn deliver(session: &mut Session) -> Result<usize> {
    let token = Uuid::new_v4();
    let rows = claim(session, token).await?;
    if rows.is_empty() {
        return Ok(0);
    }
    for (_, payload) in &rows {
        serde_json::from_str::<Order>(payload)?.handle();
    }
    let deleted = if let Session::Postgres(session) = session {
        let ids = Vec::from_iter(rows.iter().map(|(id, _)| *id));
        let delete = sqlx::query("DELETE FROM leased WHERE id = ANY($1) AND token = $2");
        delete
            .bind(ids)
            .bind(token)
            .execute(session)
            .await?
            .rows_affected()
    } else {
        let delete = format!(
            "DELETE FROM leased WHERE id IN ({}) AND token = {}",
            ids(&rows),
            literal(token)
        );
        session.execute(&delete).await?
    };
    if deleted != rows.len() as u64 {
        return Err("the leased loop lost a lease".into());
    }
    Ok(rows.len())
}

async fn claim(session: &mut Session, token: Uuid) -> Result<Vec<(Uuid, String)>> {
    let (now, later) = session.pick(
        ("now()", "+ interval '30 s'"),
        ("UTC_TIMESTAMP(6)", "+ INTERVAL 30 SECOND"),
        ("unixepoch('subsec')", "+ 30"),
    );
    let due = format!(
        "WHERE available_at <= {now} AND (leased_until IS NULL OR leased_until < {now}) ORDER BY available_at LIMIT {BATCH}"
    );
    let lease = format!("SET attempts = attempts + 1, leased_until = {now} {later}, token =");
    Ok(match session {
        Session::Postgres(session) => {
            let claim = format!(
                "UPDATE leased {lease} $1 WHERE id = ANY(ARRAY(SELECT id FROM leased {due} FOR UPDATE SKIP LOCKED)) \
                 RETURNING id, payload::text"
            );
            sqlx::query_as(AssertSqlSafe(claim))
                .bind(token)
                .fetch_all(session)
                .await?
        }
        Session::Mariadb(session) => {
            let mut tx = session.begin().await?;
            let select = format!(
                "SELECT id, payload FROM leased FORCE INDEX (leased_due) {due} FOR UPDATE SKIP LOCKED"
            );
            let rows = sqlx::query_as(AssertSqlSafe(select))
                .fetch_all(&mut *tx)
                .await?;
            if !rows.is_empty() {
                let update = format!(
                    "UPDATE leased FORCE INDEX (PRIMARY) {lease} {} WHERE id IN ({})",
                    literal(token),
                    ids(&rows)
                );
                sqlx::raw_sql(AssertSqlSafe(update))
                    .execute(&mut *tx)
                    .await?;
            }
            tx.commit().await?;
            rows
        }
        Session::Sqlite(session) => {
            let claim = format!(
                "UPDATE leased {lease} ? WHERE rowid IN (SELECT rowid FROM leased {due}) RETURNING id, payload"
            );
            sqlx::query_as(AssertSqlSafe(claim))
                .bind(token)
                .fetch_all(session)
                .await?
        }
    })
}

fn ids(rows: &[(Uuid, String)]) -> String {
    Vec::from_iter(rows.iter().map(|(id, _)| literal(*id))).join(", ")
}

fn literal(id: Uuid) -> String {
    format!("x'{}'", id.simple())
}

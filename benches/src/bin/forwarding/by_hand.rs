//! The forwarder that many applications have: it locks a batch, sends it, and deletes it in the same transaction.

use sqlx::{PgPool, Row as _, postgres::PgRow};
use uuid::Uuid;

use crate::{Broker, Failure, Record, TOPIC};

const LOCK: &str = "
SELECT id, payload::text FROM outbox
WHERE outbox_queue_hash(topic, subscriber) = outbox_queue_hash($1, '')
    AND topic = $1 AND subscriber = '' AND lane = 0 AND blocked_key = 0 AND version = 1 AND NOT sealed AND share = 0
    AND state = 'pending' AND unsettled = 0 AND fencing_token IS NULL AND available_at <= now()
ORDER BY available_at, seq, id LIMIT $2 FOR UPDATE SKIP LOCKED";

const DELETE: &str = "DELETE FROM outbox WHERE id = ANY($1)";

const BATCH: i64 = 500;

/// Forwards all that is due; how many messages that was.
pub(crate) async fn forward(pool: &PgPool, broker: &impl Broker) -> Result<u64, Failure> {
    let mut forwarded = 0;
    loop {
        let mut tx = pool.begin().await?;
        let rows = sqlx::query(LOCK).bind(TOPIC).bind(BATCH);
        let rows = rows.fetch_all(&mut *tx).await?;
        if rows.is_empty() {
            return Ok(forwarded);
        }
        let ids: Vec<Uuid> = rows.iter().map(|row| row.get(0)).collect();
        broker.produce(rows.iter().map(record).collect()).await?;
        let deleted = sqlx::query(DELETE).bind(ids).execute(&mut *tx).await?;
        tx.commit().await?;
        forwarded += deleted.rows_affected();
    }
}

fn record(row: &PgRow) -> Record {
    Record {
        id: row.get(0),
        payload: row.get(1),
    }
}

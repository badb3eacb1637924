//! The least that a relay on the library's table can do if it claims each message at once: one statement for each wake-up. It has no
//! pauses, retries or renewals, and it never recovers an expired lease.

use std::{convert::Infallible, error::Error};

use outbox::Outbox;
use outbox_benches::contest::{Job, Work};
use serde_json::Value;
use sqlx::{AssertSqlSafe, PgConnection, PgPool, postgres::PgListener};
use tokio::sync::watch;
use uuid::Uuid;

use crate::{
    by_hand::{self, TOPIC},
    minimal::{self, LIMIT},
    orders,
    outbox::{OrderPlaced, Settings},
};

/// Deletes the rows of the previous claim, and leases the next ones.
const CLAIM: &str = "
WITH settled AS (DELETE FROM outbox WHERE ctid = ANY($1::text[]::tid[]) AND fencing_token = $2)
UPDATE outbox
SET state = 'processing', attempts = attempts + 1, unsettled = 1, fencing_token = $3,
    leased_until = statement_timestamp() + interval '30 s'
WHERE ctid = ANY(ARRAY(
    SELECT ctid FROM outbox
    WHERE outbox_queue_hash(topic, subscriber) = outbox_queue_hash($4, '')
        AND (topic, subscriber, lane, blocked_key, version, sealed, share) = ($4, '', 0, 0, 1, false, 0)
        AND state = 'pending' AND unsettled = 0 AND fencing_token IS NULL AND available_at <= statement_timestamp()
    ORDER BY available_at, seq, id LIMIT 500 FOR UPDATE SKIP LOCKED))
RETURNING ctid::text, payload::text";

pub(crate) async fn run(job: &Job) -> Result<Value, Box<dyn Error>> {
    let publishers = match &job.work {
        Work::Setup => return crate::outbox::run(job, Settings::DEFAULT).await,
        Work::Rates(publishers) => publishers,
        work => return Err(format!("the floor is not measured for {work:?}").into()),
    };
    // Publishers notify only while another session holds a lock. The SQL for other languages names the lock and the channel.
    let sql = Outbox::default().plain_sql(&PgPool::connect_lazy(&job.url)?)?;
    let between = |start: &str, end: char| {
        let found = sql
            .split_once(start)
            .and_then(|(_, rest)| rest.split(end).next());
        found.ok_or_else(|| format!("the plain SQL does not contain `{start}`"))
    };
    let lock = between("pg_try_advisory_xact_lock_shared(", ')')?;
    let mut listener = PgListener::connect(&job.url).await?;
    sqlx::query(AssertSqlSafe(format!("SELECT pg_advisory_lock({lock})")))
        .execute(&mut listener)
        .await?;
    let notifications = minimal::listen(listener, between("pg_notify('", '\'')?).await?;
    let relay = tokio::spawn(relay(by_hand::connect(job).await?, notifications));
    let publishing = orders::paced(publishers, true, async |tx, order| {
        OrderPlaced::new(order).publish(tx).await?;
        Ok(())
    });
    tokio::select! {
        done = publishing => done,
        ended = relay => match ended?? {},
    }
}

async fn relay(
    mut connection: PgConnection,
    mut notifications: watch::Receiver<()>,
) -> Result<Infallible, sqlx::Error> {
    let (mut previous, mut previous_token) = (Vec::<String>::new(), Uuid::nil());
    loop {
        let token = Uuid::new_v4();
        let rows: Vec<(String, String)> = sqlx::query_as(CLAIM)
            .bind(&previous)
            .bind(previous_token)
            .bind(token)
            .bind(TOPIC)
            .fetch_all(&mut connection)
            .await?;
        for (_, payload) in &rows {
            orders::handle(payload)?;
        }
        previous = rows.into_iter().map(|(ctid, _)| ctid).collect();
        previous_token = token;
        if previous.len() < LIMIT {
            minimal::notified(&mut notifications).await?;
        }
    }
}

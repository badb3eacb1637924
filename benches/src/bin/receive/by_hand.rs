//! A hand-written consumer: it pulls a batch, handles it in one transaction with an inbox row for each message, commits, and
//! acknowledges. It has no retries or dead letters, and keeps the order only as long as nothing fails.

use std::collections::HashSet;

use async_nats::{
    Client,
    jetstream::{self, Message, consumer::pull},
};
use futures_util::TryStreamExt as _;
use sqlx::{PgConnection, PgPool};
use uuid::Uuid;

use crate::{
    Failure,
    nats::{CONSUMER, STREAM},
    receiver::{Candidate, Cost, Job},
    relay::Changed,
    tally::Tally,
};

const BATCH: usize = 100;

const INBOX: &str =
    "CREATE TABLE inbox (id uuid PRIMARY KEY, received_at timestamptz NOT NULL DEFAULT now())";

pub(crate) async fn run(
    job: &Job,
    pool: &PgPool,
    client: Client,
    tally: &Tally,
) -> Result<Cost, Failure> {
    sqlx::query(INBOX).execute(pool).await?;
    let work = async {
        let config = pull::Config {
            durable_name: Some(CONSUMER.to_owned()),
            ..pull::Config::default()
        };
        let context = jetstream::new(client.clone());
        let consumer = context.create_consumer_on_stream(config, STREAM).await?;
        while !tally.is_complete() {
            let batch = consumer.fetch().max_messages(BATCH).messages().await?;
            let batch: Vec<Message> = batch.try_collect().await?;
            let mut tx = pool.begin().await?;
            match job.candidate {
                Candidate::Tuned => insert_all(&batch, &mut tx, tally).await?,
                _ => insert_each(&batch, &mut tx, tally).await?,
            }
            tx.commit().await?;
            for message in batch {
                message.ack().await?;
            }
        }
        Ok(client.flush().await?)
    };
    job.measure(work).await
}

async fn insert_each(
    batch: &[Message],
    tx: &mut PgConnection,
    tally: &Tally,
) -> Result<(), Failure> {
    for message in batch {
        let insert = sqlx::query("INSERT INTO inbox (id) VALUES ($1) ON CONFLICT DO NOTHING");
        let inserted = insert.bind(id(message)?).execute(&mut *tx).await?;
        if inserted.rows_affected() == 1 {
            handle(message, tally)?;
        }
    }
    Ok(())
}

async fn insert_all(
    batch: &[Message],
    tx: &mut PgConnection,
    tally: &Tally,
) -> Result<(), Failure> {
    let ids = batch.iter().map(id).collect::<Result<Vec<_>, _>>()?;
    let insert =
        "INSERT INTO inbox (id) SELECT unnest($1::uuid[]) ON CONFLICT DO NOTHING RETURNING id";
    let new: Vec<Uuid> = sqlx::query_scalar(insert).bind(&ids).fetch_all(tx).await?;
    let mut new: HashSet<_> = new.into_iter().collect();
    for (message, id) in batch.iter().zip(&ids) {
        if new.remove(id) {
            handle(message, tally)?;
        }
    }
    Ok(())
}

fn id(message: &Message) -> Result<Uuid, Failure> {
    let headers = message.headers.as_ref();
    let id = headers.and_then(|headers| headers.get("outbox-message-id"));
    Ok(id.ok_or("a message has no id")?.as_str().parse()?)
}

fn handle(message: &Message, tally: &Tally) -> Result<(), Failure> {
    let changed: Changed = serde_json::from_slice(&message.payload)?;
    tally.add(changed.account, changed.number);
    Ok(())
}

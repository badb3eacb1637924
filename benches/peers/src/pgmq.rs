//! pgmq: queues of SQL functions; the worker is a loop of read, decode and delete.

use ::pgmq::PGMQueueExt;
use anyhow::{Context, Result};
use sqlx_0_8::PgPool;
use tokio::task::JoinHandle;

use crate::database::v0_8 as database;
use crate::handled;
use crate::payload::Payload;
use crate::peer::{Peer, Worker};

const QUEUE: &str = "orders";
const VISIBILITY_SECONDS: i32 = 30;
const BATCH: i32 = 2000;

pub struct Pgmq;

impl Peer for Pgmq {
    type Worker = PgmqWorker;

    async fn setup(url: &str) -> Result<()> {
        let queue = queue(url).await?;
        queue.install_sql_from_embedded().await?;
        queue.create(QUEUE).await?;
        Ok(())
    }

    async fn fill(url: &str, payloads: &[Payload]) -> Result<()> {
        let queue = queue(url).await?;
        for chunk in payloads.chunks(5000) {
            queue.send_batch(QUEUE, chunk).await?;
        }
        Ok(())
    }

    async fn waiting(url: &str) -> Result<i64> {
        Ok(database::count(url, "SELECT count(*) FROM pgmq.q_orders").await?)
    }

    async fn worker(url: &str) -> Result<PgmqWorker> {
        let pool = database::pool(url, 2).await?;
        Ok(PgmqWorker {
            pool,
            running: None,
        })
    }
}

async fn queue(url: &str) -> Result<PGMQueueExt> {
    Ok(PGMQueueExt::new_with_pool(database::pool(url, 1).await?).await)
}

pub struct PgmqWorker {
    pool: PgPool,
    running: Option<JoinHandle<Result<()>>>,
}

impl Worker for PgmqWorker {
    async fn start(&mut self) -> Result<()> {
        let queue = PGMQueueExt::new_with_pool(self.pool.clone()).await;
        self.running = Some(tokio::spawn(async move {
            while handle_batch(&queue).await? {}
            Ok(())
        }));
        Ok(())
    }

    async fn stop(self) -> Result<()> {
        self.running.context("not started")?.await?
    }
}

/// Whether there was anything to handle.
async fn handle_batch(queue: &PGMQueueExt) -> Result<bool> {
    let messages = queue
        .read_batch::<Payload>(QUEUE, VISIBILITY_SECONDS, BATCH)
        .await?;
    if messages.is_empty() {
        return Ok(false);
    }
    for message in &messages {
        handled::record(&message.message);
    }
    let ids: Vec<i64> = messages.iter().map(|message| message.msg_id).collect();
    queue.delete_batch(QUEUE, &ids).await?;
    Ok(true)
}

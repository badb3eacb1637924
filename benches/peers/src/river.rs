//! riverqueue, River's client for Rust. Finished jobs stay in the table.

use std::time::Duration;

use anyhow::{Context, Result};
use riverqueue::{
    BoxError, Client, Job, JobArgs, QueueConfig, RunHandle, WorkContext, WorkOutcome, Workers,
    migrate::PostgresMigrator,
};
use serde::{Deserialize, Serialize};

use crate::database::v0_9 as database;
use crate::handled;
use crate::payload::Payload;
use crate::peer::{Peer, Worker};

#[derive(Clone, Debug, Deserialize, JobArgs, Serialize)]
#[river(kind = "order_placed")]
struct OrderPlaced {
    #[serde(flatten)]
    payload: Payload,
}

async fn handle(_: WorkContext, job: Job<OrderPlaced>) -> Result<WorkOutcome, BoxError> {
    handled::record(&job.args.payload);
    Ok(WorkOutcome::Complete)
}

/// The shortest that it allows.
const COOLDOWN: Duration = Duration::from_millis(1);

pub struct River;

impl Peer for River {
    type Worker = RiverWorker;

    async fn setup(url: &str) -> Result<()> {
        let pool = database::pool(url, 2).await?;
        PostgresMigrator::new(pool).migrate_up().await?;
        Ok(())
    }

    async fn fill(url: &str, payloads: &[Payload]) -> Result<()> {
        let client = Client::builder(database::pool(url, 1).await?).build()?;
        let jobs = payloads.iter().cloned();
        let jobs: Vec<_> = jobs.map(|payload| OrderPlaced { payload }).collect();
        client.insert_many(jobs).await?;
        Ok(())
    }

    async fn waiting(url: &str) -> Result<i64> {
        let sql = "SELECT count(*) FROM river_job WHERE state <> 'completed'";
        Ok(database::count(url, sql).await?)
    }

    async fn worker(url: &str) -> Result<RiverWorker> {
        let mut handlers = Workers::new();
        handlers.add_fn(handle)?;
        let client = Client::builder(database::pool(url, 4).await?)
            .fetch_cooldown(COOLDOWN)
            .workers(handlers)
            .queue("default", QueueConfig::new(2_000))
            .build()?;
        Ok(RiverWorker {
            client,
            running: None,
        })
    }
}

pub struct RiverWorker {
    client: Client,
    running: Option<RunHandle>,
}

impl Worker for RiverWorker {
    async fn start(&mut self) -> Result<()> {
        self.running = Some(self.client.start()?);
        Ok(())
    }

    async fn stop(self) -> Result<()> {
        let mut running = self.running.context("not started")?;
        running.stop().await?;
        Ok(())
    }
}

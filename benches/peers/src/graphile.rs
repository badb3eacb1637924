//! graphile_worker: the Rust port of Graphile Worker.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use graphile_worker::{
    IntoTaskHandlerResult, JobSpec, LocalQueueConfig, RawJobSpec, Schema, TaskHandler,
    WorkerContext, WorkerOptions, WorkerUtils,
};
use serde::{Deserialize, Serialize};
use sqlx::PgPool;
use tokio::task::JoinHandle;

use crate::database::v0_9 as database;
use crate::handled;
use crate::payload::Payload;
use crate::peer::{Peer, Worker};

const CONNECTIONS: u32 = 4;

#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct OrderPlaced(Payload);

impl TaskHandler for OrderPlaced {
    const IDENTIFIER: &'static str = "order_placed";

    async fn run(self, _: WorkerContext) -> impl IntoTaskHandlerResult {
        handled::record(&self.0);
        Ok::<(), String>(())
    }
}

pub struct Graphile;

impl Peer for Graphile {
    type Worker = GraphileWorker;

    async fn setup(url: &str) -> Result<()> {
        utils(url)?.migrate().await?;
        Ok(())
    }

    async fn fill(url: &str, payloads: &[Payload]) -> Result<()> {
        let utils = utils(url)?;
        for chunk in payloads.chunks(5000) {
            let jobs = chunk
                .iter()
                .map(|payload| {
                    Ok(RawJobSpec {
                        identifier: OrderPlaced::IDENTIFIER.into(),
                        payload: serde_json::to_value(payload)?,
                        spec: JobSpec::default(),
                    })
                })
                .collect::<Result<Vec<_>>>()?;
            utils.add_raw_jobs(&jobs).await?;
        }
        Ok(())
    }

    async fn waiting(url: &str) -> Result<i64> {
        let sql = "SELECT count(*) FROM graphile_worker._private_jobs";
        Ok(database::count(url, sql).await?)
    }

    async fn worker(url: &str) -> Result<GraphileWorker> {
        let options = WorkerOptions::default()
            .pg_pool(database::pool(url, CONNECTIONS).await?)
            .define_job::<OrderPlaced>()
            .concurrency(64)
            .local_queue(
                LocalQueueConfig::default()
                    .with_size(1000)
                    .with_queue_count(2),
            )
            .complete_job_batch_delay(Duration::from_millis(1));
        Ok(GraphileWorker {
            worker: Arc::new(options.init().await?),
            running: None,
        })
    }
}

fn utils(url: &str) -> Result<WorkerUtils> {
    Ok(WorkerUtils::new(
        PgPool::connect_lazy(url)?,
        Schema::default(),
    ))
}

pub struct GraphileWorker {
    worker: Arc<graphile_worker::Worker>,
    running: Option<JoinHandle<Result<()>>>,
}

impl Worker for GraphileWorker {
    async fn start(&mut self) -> Result<()> {
        let worker = self.worker.clone();
        self.running = Some(tokio::spawn(async move { Ok(worker.run().await?) }));
        Ok(())
    }

    async fn stop(self) -> Result<()> {
        self.worker.request_shutdown();
        self.running.context("not started")?.await?
    }
}

//! riverqueue, River's client for Rust. Finished jobs stay in the table.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use riverqueue::{
    BoxError, Client, Job, JobArgs, QueueConfig, RunHandle, WorkContext, WorkOutcome, Workers,
    migrate::PostgresMigrator,
};
use serde::{Deserialize, Serialize};
use sqlx::{Connection, PgConnection};
use tokio::sync::OnceCell;

use crate::database::v0_9 as database;
use crate::handled;
use crate::payload::Payload;
use crate::peer::{Aim, Commit, Peer, Producer, Worker};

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
    type Producer = RiverProducer;

    async fn setup(url: &str) -> Result<()> {
        let mut connection = database::connect(url).await?;
        database::create_orders(&mut connection).await?;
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

    async fn worker(url: &str, aim: Aim) -> Result<RiverWorker> {
        let workers = match aim {
            Aim::Throughput | Aim::Steady => 2_000,
            Aim::Latency => 1,
        };
        let mut handlers = Workers::new();
        handlers.add_fn(handle)?;
        let mut client = Client::builder(database::pool(url, 4).await?);
        if aim != Aim::Steady {
            client = client.fetch_cooldown(COOLDOWN);
        }
        let client = client
            .workers(handlers)
            .queue("default", QueueConfig::new(workers))
            .build()?;
        Ok(RiverWorker {
            client,
            running: None,
        })
    }

    async fn producer(url: &str) -> Result<RiverProducer> {
        Ok(RiverProducer {
            connection: database::connect(url).await?,
            // It tells workers of new jobs no more often than they may look.
            client: Client::builder(database::pool(url, 1).await?)
                .fetch_cooldown(COOLDOWN)
                .build()?,
        })
    }

    async fn steady_producer(url: &str) -> Result<RiverProducer> {
        // The publishers of one service share a client, and with it the limit on notifications.
        static CLIENT: OnceCell<Client> = OnceCell::const_new();
        let client = CLIENT.get_or_try_init(async || {
            anyhow::Ok(Client::builder(database::pool(url, 1).await?).build()?)
        });
        Ok(RiverProducer {
            connection: database::connect(url).await?,
            client: client.await?.clone(),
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

pub struct RiverProducer {
    connection: PgConnection,
    client: Client,
}

impl Producer for RiverProducer {
    async fn publish(&mut self, payload: &Payload) -> Result<Commit> {
        let mut transaction = self.connection.begin().await?;
        database::insert_order(&mut transaction, payload).await?;
        let payload = payload.clone();
        self.client
            .insert(OrderPlaced { payload })
            .tx(&mut transaction)
            .await?;
        let sent = Instant::now();
        transaction.commit().await?;
        Ok(Commit::answered(sent))
    }
}

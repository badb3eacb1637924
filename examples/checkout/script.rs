//! Drives the relays step by step, so that every run has the same sequence of events. A real
//! service needs none of this: it runs its relay with `run_until`.

use std::time::Duration;

use anyhow::Context as _;
use outbox::{Relay, Router, operator::Rescheduling, relay::Counts};
use sqlx::{PgPool, postgres::PgPoolOptions};
use tokio::task::JoinHandle;

use crate::{App, billing, shop};

/// The handler that takes its first lock before the other one in a race.
#[derive(Clone, Copy)]
pub(crate) enum First {
    Answer,
    Timeout,
}

pub(crate) struct Script {
    app: App,
    shop: Relay<App>,
    billing: Relay<App>,
    /// Attempts that ended in an error, such as a deadlock, or in a lost lease.
    pub(crate) failed_attempts: u64,
}

impl Script {
    pub(crate) async fn new(app: &App) -> anyhow::Result<Self> {
        Ok(Self {
            app: app.clone(),
            shop: relay(app, &shop::ROUTER, &app.pool).await?,
            billing: relay(app, &billing::ROUTER, &app.pool).await?,
            failed_attempts: 0,
        })
    }

    /// Delivers the shop's due messages, and returns how many it claimed.
    pub(crate) async fn run_shop(&mut self) -> anyhow::Result<u64> {
        let counts = self.shop.drain().await?;
        Ok(self.record(counts))
    }

    /// Delivers billing's due messages, and returns how many it claimed.
    async fn run_billing(&mut self) -> anyhow::Result<u64> {
        let counts = self.billing.drain().await?;
        Ok(self.record(counts))
    }

    /// Runs billing and the shop in turn until neither has a due message.
    pub(crate) async fn run_both(&mut self) -> anyhow::Result<()> {
        while self.run_billing().await? + self.run_shop().await? > 0 {}
        Ok(())
    }

    /// Makes the order's timeout due immediately, instead of waiting 15 minutes.
    pub(crate) async fn make_timeout_due(&self, order_id: i64) -> anyhow::Result<()> {
        let App { pool, outbox } = &self.app;
        let timeout = shop::timeout_of(order_id);
        let mut tx = pool.begin().await?;
        let result = outbox.reschedule(timeout, Duration::ZERO, &mut tx).await?;
        anyhow::ensure!(
            result == Rescheduling::Rescheduled,
            "the timeout of order {order_id} is not pending: {result:?}"
        );
        tx.commit().await?;
        Ok(())
    }

    /// Makes the handlers of the answer and of the timeout run at the same time: the order's row
    /// stays locked until both have begun their transactions and are waiting for a lock.
    ///
    /// If `on_answer` updated the order before it cancelled the timeout, `First::Answer` would
    /// deadlock on every run.
    pub(crate) async fn race(&mut self, order_id: i64, first: First) -> anyhow::Result<()> {
        let app = self.app.clone();
        let mut order_lock = app.pool.begin().await?;
        sqlx::query("SELECT id FROM orders WHERE id = $1 FOR UPDATE")
            .bind(order_id)
            .execute(&mut *order_lock)
            .await?;

        // A second relay claims the timeout. Its handlers have a pool of one connection, so holding
        // that connection stops `on_timeout` just before its transaction begins.
        let small_pool = PgPoolOptions::new()
            .max_connections(1)
            .connect_with((*app.pool.connect_options()).clone())
            .await?;
        let second_relay = relay(&app, &shop::ROUTER, &small_pool).await?;
        let barrier = small_pool.acquire().await?;
        self.make_timeout_due(order_id).await?;
        let timeout = spawn_drain(second_relay);
        wait_for(&app.pool, CLAIMED_MESSAGES, 1).await?;

        // A drain ignores messages published after its start, so the answer is left for `self.shop`.
        self.run_billing().await?;
        let answer = match first {
            First::Answer => {
                let answer = spawn_drain(self.shop.clone());
                wait_for(&app.pool, BLOCKED_TRANSACTIONS, 1).await?;
                drop(barrier);
                answer
            }
            First::Timeout => {
                drop(barrier);
                wait_for(&app.pool, BLOCKED_TRANSACTIONS, 1).await?;
                spawn_drain(self.shop.clone())
            }
        };
        wait_for(&app.pool, BLOCKED_TRANSACTIONS, 2).await?;
        println!("   both handlers are waiting for a lock");

        order_lock.rollback().await?;
        self.record(answer.await??);
        self.record(timeout.await??);
        small_pool.close().await;
        Ok(())
    }

    /// Adds up the failures of a drain, and returns how many messages it claimed.
    fn record(&mut self, counts: Counts) -> u64 {
        self.failed_attempts += counts.failed + counts.dead + counts.lease_lost;
        counts.claimed
    }
}

/// Builds a relay whose handlers take their connections from `pool`.
async fn relay(app: &App, router: &Router<App>, pool: &PgPool) -> anyhow::Result<Relay<App>> {
    let state = App {
        pool: pool.clone(),
        outbox: app.outbox.clone(),
    };
    let relay = Relay::builder("shop", &app.pool, router)
        .outbox(&app.outbox)
        .state(state)
        .concurrency(4)
        .build()
        .await?;
    Ok(relay)
}

fn spawn_drain(relay: Relay<App>) -> JoinHandle<Result<Counts, outbox::Error>> {
    tokio::spawn(async move { relay.drain().await })
}

const CLAIMED_MESSAGES: &str = "SELECT count(*) FROM outbox WHERE state = 'processing'";

const BLOCKED_TRANSACTIONS: &str = "
    SELECT count(*) FROM pg_stat_activity
    WHERE datname = current_database() AND application_name = 'checkout_example'
        AND cardinality(pg_blocking_pids(pid)) > 0";

/// Repeats a query until its count reaches `expected`. The time limit only prevents a hang.
async fn wait_for(pool: &PgPool, query: &'static str, expected: i64) -> anyhow::Result<()> {
    let reached = async {
        loop {
            let count: i64 = sqlx::query_scalar(query).fetch_one(pool).await?;
            if count >= expected {
                return anyhow::Ok(());
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(25), reached)
        .await
        .with_context(|| format!("this count did not reach {expected}: {query}"))?
}

//! The outbox with all that it promises: typed decode, rules, leases, fences, one call of a handler for each
//! message.

use std::{
    error::Error,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use outbox::{Outbox, Publish, Relay, Router, State};
use outbox_benches::{
    contest::{Job, Stopwatch, Work},
    paced,
};
use serde_json::{Value, json};
use sqlx::{PgPool, PgTransaction, postgres::PgPoolOptions};
use tokio::sync::mpsc;

use crate::orders::{self, BATCH};

#[outbox::message(topic = "orders.placed")]
#[derive(Debug, Clone, garde::Validate)]
pub(crate) struct OrderPlaced {
    #[garde(skip)]
    order_id: i64,
    #[garde(length(min = 1))]
    item: String,
    #[garde(range(min = 1))]
    quantity: i32,
    #[garde(length(max = 1_000))]
    note: String,
}

impl OrderPlaced {
    pub(crate) fn new(order_id: i64) -> Self {
        Self {
            order_id,
            item: orders::ITEM.to_owned(),
            quantity: orders::QUANTITY,
            note: orders::NOTE.to_owned(),
        }
    }
}

static COUNTED: Router<Arc<AtomicU64>> = outbox::router![count];
static TOLD: Router<mpsc::UnboundedSender<Instant>> = outbox::router![tell];
static TIMED: Router<()> = outbox::router![time];

#[outbox::message(topic = "orders.never")]
#[derive(Debug, Clone)]
struct OrderNever;

static NEVER: Router<()> = outbox::router![never];

#[outbox::handler]
async fn never(_order: OrderNever) {}

#[outbox::handler]
async fn count(_order: OrderPlaced, State(handled): State<Arc<AtomicU64>>) {
    handled.fetch_add(1, Ordering::Relaxed);
}

#[outbox::handler]
async fn tell(_order: OrderPlaced, State(starts): State<mpsc::UnboundedSender<Instant>>) {
    let _ = starts.send(Instant::now());
}

#[outbox::handler]
async fn time(order: OrderPlaced) {
    paced::handled(order.order_id);
}

/// How the relay and the outbox are built.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings {
    window: Option<usize>,
    wake: bool,
    max_delay: Option<Duration>,
}

impl Settings {
    /// What a user gets without asking.
    pub(crate) const DEFAULT: Self = Self {
        window: None,
        wake: true,
        max_delay: None,
    };
    /// What a drain is done best with.
    pub(crate) const BEST: Self = Self {
        window: Some(4_000),
        ..Self::DEFAULT
    };
    /// A message may wait as long as it does for the minimal loop that polls.
    pub(crate) const DELAYED: Self = Self {
        max_delay: Some(Duration::from_millis(100)),
        ..Self::DEFAULT
    };
    /// Nobody is woken.
    pub(crate) const SILENT: Self = Self {
        wake: false,
        ..Self::DEFAULT
    };

    fn outbox(self) -> Result<Outbox, outbox::Error> {
        Outbox::builder().wake(self.wake).build()
    }
}

pub(crate) async fn run(job: &Job, settings: Settings) -> Result<Value, Box<dyn Error>> {
    match job.work {
        Work::Setup => {
            let pool = PgPool::connect(&job.url).await?;
            orders::create(&pool).await?;
            outbox::migrate(&pool).await?;
            Ok(json!({}))
        }
        Work::Fill(messages) => {
            let pool = PgPool::connect(&job.url).await?;
            bulk(&pool, messages, OrderPlaced::new).await?;
            Ok(json!({}))
        }
        Work::Drain(messages) => drain(job, settings, messages, &COUNTED).await,
        Work::Publish(seconds, producers) => {
            let outbox = &settings.outbox()?;
            orders::publish(&job.url, seconds, producers, async |tx, order| {
                outbox.publish(&OrderPlaced::new(order), tx).await?;
                Ok(())
            })
            .await
        }
        Work::Bulk(transactions) => {
            let pool = orders::one_connection(&job.url).await?;
            let watch = Stopwatch::start();
            bulk(&pool, transactions * BATCH, OrderPlaced::new).await?;
            Ok(watch.stop(transactions * BATCH))
        }
        Work::Latency(messages) => latency(job, messages).await,
        Work::Rates(ref publishers) => {
            rates(job, publishers, settings, &TIMED, OrderPlaced::new).await
        }
        Work::Send | Work::Replica => Err("this job needs a candidate of the fleet".into()),
        Work::Serve(seconds) => {
            let pool = orders::one_connection(&job.url).await?;
            let relay = Relay::builder("bench", &pool, &COUNTED).state(Arc::default());
            serve(relay.listener(&*job.url).build().await?, seconds).await
        }
        Work::Idle(seconds) => {
            let pool = orders::one_connection(&job.url).await?;
            let relay = Relay::builder("bench", &pool, &NEVER).listener(&*job.url);
            serve(relay.build().await?, seconds).await
        }
    }
}

/// Publishes so many, in large transactions.
pub(crate) async fn bulk<M: Publish>(
    pool: &PgPool,
    messages: u64,
    new: impl Fn(i64) -> M,
) -> Result<(), Box<dyn Error>> {
    for first in (0..messages).step_by(usize::try_from(BATCH)?) {
        let orders: Vec<_> = (first..messages.min(first + BATCH))
            .map(|order| new(order.cast_signed()))
            .collect();
        let mut tx: PgTransaction<'_> = pool.begin().await?;
        M::publish_all(&orders, &mut tx).await?;
        tx.commit().await?;
    }
    Ok(())
}

/// Times a drain.
pub(crate) async fn drain(
    job: &Job,
    settings: Settings,
    messages: u64,
    router: &'static Router<Arc<AtomicU64>>,
) -> Result<Value, Box<dyn Error>> {
    let pool = PgPool::connect(&job.url).await?;
    let handled = Arc::new(AtomicU64::new(0));
    let mut relay = Relay::builder("bench", &pool, router).state(Arc::clone(&handled));
    if let Some(window) = settings.window {
        relay = relay.prefetch(window);
    }
    let relay = relay.build().await?;
    let watch = Stopwatch::start();
    let counts = relay.drain().await?;
    let done = watch.stop(messages);
    let handled = handled.load(Ordering::Relaxed);
    if (handled, counts.delivered) != (messages, messages) {
        return Err(format!("{handled} of {messages} messages were handled: {counts:?}").into());
    }
    Ok(done)
}

/// Publishes on a schedule, while a relay with a listener delivers.
pub(crate) async fn rates<M: Publish + 'static>(
    job: &Job,
    publishers: &str,
    settings: Settings,
    router: &'static Router<()>,
    new: fn(i64) -> M,
) -> Result<Value, Box<dyn Error>> {
    let pool = PgPool::connect(&job.url).await?;
    let mut relay = Relay::builder("bench", &pool, router);
    if let Some(window) = settings.window {
        relay = relay.prefetch(window);
    }
    relay = match settings.max_delay {
        // Like the loop that polls, it needs no notifications.
        Some(delay) => relay.max_delay(delay),
        None => relay.listener(&*job.url),
    };
    let relay = relay.build().await?.spawn();
    let done = orders::paced(publishers, true, async move |tx, order| {
        new(order).publish(tx).await?;
        Ok(())
    })
    .await?;
    relay.shutdown().await?;
    Ok(done)
}

async fn serve<S: Send + Sync + 'static>(
    relay: Relay<S>,
    seconds: u64,
) -> Result<Value, Box<dyn Error>> {
    let watch = Stopwatch::start();
    let end = tokio::time::sleep(Duration::from_secs(seconds));
    let counts = relay.run_until(end).await?;
    Ok(watch.stop(counts.delivered))
}

async fn latency(job: &Job, messages: u64) -> Result<Value, Box<dyn Error>> {
    let pool = PgPoolOptions::new()
        .max_connections(1)
        .connect(&job.url)
        .await?;
    let (starts, mut started) = mpsc::unbounded_channel();
    let relay = Relay::builder("bench", &pool, &TOLD)
        .state(starts)
        .listener(&*job.url)
        .build()
        .await?;
    let relay = relay.spawn();
    let done = orders::latencies(&pool, messages, &mut started, async |tx, order| {
        OrderPlaced::new(order).publish(tx).await?;
        Ok(())
    })
    .await?;
    relay.shutdown().await?;
    Ok(done)
}

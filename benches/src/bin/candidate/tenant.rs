//! The outbox with the same messages, all of one tenant.

use std::{
    error::Error,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use outbox::State;
use outbox_benches::contest::{Job, Work};
use serde_json::{Value, json};
use sqlx::PgPool;

use crate::outbox::{OrderPlaced, Settings, bulk, drain};

#[outbox::message(topic = "orders.placed")]
#[derive(garde::Validate)]
struct OfTenant(
    #[outbox(tenant = only_one)]
    #[garde(dive)]
    OrderPlaced,
);

fn only_one(_: &OrderPlaced) -> &'static str {
    "shop"
}

static COUNTED: outbox::Router<Arc<AtomicU64>> = outbox::router![count];

#[outbox::handler]
async fn count(_order: OfTenant, State(handled): State<Arc<AtomicU64>>) {
    handled.fetch_add(1, Ordering::Relaxed);
}

pub(crate) async fn run(job: &Job) -> Result<Value, Box<dyn Error>> {
    match job.work {
        Work::Setup => crate::outbox::run(job, Settings::BEST).await,
        Work::Fill(messages) => {
            let pool = PgPool::connect(&job.url).await?;
            bulk(&pool, messages, |order| OfTenant(OrderPlaced::new(order))).await?;
            Ok(json!({}))
        }
        Work::Drain(messages) => drain(job, Settings::BEST, messages, &COUNTED).await,
        ref work => Err(format!("{work:?} makes no difference to a tenant").into()),
    }
}

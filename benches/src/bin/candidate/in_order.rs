//! The outbox with a topic whose keys have an order.

use std::{
    error::Error,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use outbox::{HandlerError, Relay, State};
use outbox_benches::{
    contest::{Job, Work},
    mix, paced,
};
use serde_json::{Value, json};
use sqlx::PgPool;

use crate::{
    orders,
    outbox::{Settings, bulk, drain, rates},
};

#[outbox::message(topic = "orders.changed", ordered)]
struct OrderChanged {
    #[outbox(key)]
    account: i64,
    order_id: i64,
    item: String,
    quantity: i32,
    note: String,
}

impl OrderChanged {
    fn new(account: i64, order_id: i64) -> Self {
        Self {
            account,
            order_id,
            item: orders::ITEM.to_owned(),
            quantity: orders::QUANTITY,
            note: orders::NOTE.to_owned(),
        }
    }
}

static COUNTED: outbox::Router<Arc<AtomicU64>> = outbox::router![count];
static REFUSED: outbox::Router<()> = outbox::router![refuse];
static TIMED: outbox::Router<()> = outbox::router![time];

#[outbox::handler]
async fn time(order: OrderChanged) {
    paced::handled(order.order_id);
}

#[outbox::handler]
async fn count(_order: OrderChanged, State(handled): State<Arc<AtomicU64>>) {
    handled.fetch_add(1, Ordering::Relaxed);
}

#[outbox::handler]
async fn refuse(_order: OrderChanged) -> Result<(), HandlerError> {
    Err(HandlerError::dead_letter("never"))
}

/// Who changes the orders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Accounts {
    Many,
    One,
    /// Many, and one that is held up, with a million messages behind its first one.
    ManyAndAStuckOne,
}

const MANY: i64 = 10_000;
const STUCK: i64 = -1;
const BEHIND_IT: u64 = 1_000_000;

pub(crate) async fn run(job: &Job, accounts: Accounts) -> Result<Value, Box<dyn Error>> {
    match job.work {
        Work::Setup => {
            let pool = PgPool::connect(&job.url).await?;
            orders::create(&pool).await?;
            outbox::migrate(&pool).await?;
            if accounts == Accounts::ManyAndAStuckOne {
                bulk(&pool, 1 + BEHIND_IT, |order| {
                    OrderChanged::new(STUCK, order)
                })
                .await?;
                let counts = Relay::builder("bench", &pool, &REFUSED)
                    .build()
                    .await?
                    .drain()
                    .await?;
                if counts.dead != 1 {
                    return Err(format!("one message stops its account, and not {counts:?}").into());
                }
            }
            Ok(json!({}))
        }
        Work::Fill(messages) => {
            let pool = PgPool::connect(&job.url).await?;
            let accounts = match accounts {
                Accounts::One => 1,
                Accounts::Many | Accounts::ManyAndAStuckOne => MANY,
            };
            let new = |order| OrderChanged::new(order % accounts, order);
            bulk(&pool, messages, new).await?;
            Ok(json!({}))
        }
        Work::Drain(messages) => drain(job, Settings::BEST, messages, &COUNTED).await,
        Work::Rates(ref publishers) => {
            let new = |order: i64| {
                let account = mix(order.cast_unsigned()).cast_signed().rem_euclid(MANY);
                OrderChanged::new(account, order)
            };
            rates(job, publishers, Settings::DEFAULT, &TIMED, new).await
        }
        ref work => Err(format!("{work:?} makes no difference to an order").into()),
    }
}

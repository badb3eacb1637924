//! A relay with the default settings, whose handler only counts.

use std::sync::Arc;

use async_nats::Client;
use outbox::{FromRef, Message as _, Relay, Router, State, source::Options};
use outbox_nats::NatsSource;
use sqlx::PgPool;

use crate::{
    Failure,
    nats::{CONSUMER, STREAM},
    receiver::{Candidate, Cost, Job},
    tally::Tally,
};

#[outbox::message(topic = "accounts.changed", ordered)]
pub(crate) struct Changed {
    #[outbox(key)]
    pub(crate) account: u64,
    pub(crate) number: u64,
    pub(crate) note: String,
}

/// The same payload in an unordered topic.
#[outbox::message(topic = "accounts.touched")]
struct Touched {
    #[outbox(key)]
    account: u64,
    number: u64,
    note: String,
}

#[derive(Clone, FromRef)]
struct App {
    source: NatsSource,
    tally: Arc<Tally>,
}

static ORDERED: Router<App> = outbox::router![changed; receives Changed from NatsSource];
static UNORDERED: Router<App> = outbox::router![touched; receives Touched from NatsSource];

#[outbox::handler]
async fn changed(message: Changed, State(tally): State<Arc<Tally>>) {
    tally.add(message.account, message.number);
}

#[outbox::handler]
async fn touched(message: Touched, State(tally): State<Arc<Tally>>) {
    tally.add(message.account, message.number);
}

/// Measures from the relay's start until its shutdown, which settles the last messages.
pub(crate) async fn run(
    job: &Job,
    pool: &PgPool,
    client: Client,
    tally: &Arc<Tally>,
) -> Result<Cost, Failure> {
    outbox::migrate(pool).await?;
    let options = Options::new("accounts");
    let (router, options) = match job.candidate {
        Candidate::Unordered => (&UNORDERED, options.topic(Touched::TOPIC)),
        _ => (&ORDERED, options),
    };
    let app = App {
        source: NatsSource::new(options, client, STREAM, CONSUMER),
        tally: Arc::clone(tally),
    };
    let relay = Relay::builder("bench", pool, router)
        .state(app)
        .build()
        .await?;
    let work = async {
        let running = relay.spawn();
        tally.completed().await;
        running.shutdown().await?;
        Ok(())
    };
    let cost = job.measure(work).await?;
    let left = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM outbox");
    match left.fetch_one(pool).await? {
        0 => Ok(cost),
        left => Err(format!("{left} messages were not settled").into()),
    }
}

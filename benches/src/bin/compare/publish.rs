//! The cost of publishing.

use std::time::{Duration, Instant};

use crate::{
    Result,
    database::Session,
    messages::Order,
    meter::{Meter, Sample, micros},
    trial::Trial,
    worker,
};

/// Postgres plans a prepared statement five times before it keeps a plan.
const WARM_UP: u64 = 6;

/// The time is that of the calls that publish. The other figures also include BEGIN and COMMIT.
pub(crate) async fn measure(trial: &Trial<'_>, transactions: u64, batch: u64) -> Result<Sample> {
    let (url, transactions) = (&trial.database.url, trial.scaled(transactions));
    let mut session = Session::connect(url).await?;
    let mut meter = Meter::connect(url, vec!["self".to_owned()]).await?;
    let batches = |count| {
        Vec::from_iter((0..count).map(|index| trial.orders(index * batch..(index + 1) * batch)))
    };
    commit(trial, &mut session, batches(WARM_UP)).await?;
    let batches = batches(transactions);
    meter.wait_until_idle().await?;

    let before = meter.read().await?;
    let micros = micros(commit(trial, &mut session, batches).await?);
    Ok(Sample {
        micros,
        ..meter.read().await? - before
    }
    .per(transactions * batch))
}

async fn commit(
    trial: &Trial<'_>,
    session: &mut Session,
    batches: Vec<Vec<Order>>,
) -> Result<Duration> {
    let mut publishing = Duration::ZERO;
    for orders in batches {
        let mut tx = session.begin().await?;
        let began = Instant::now();
        worker::publish(trial.case, trial.side, &mut tx, orders).await?;
        publishing += began.elapsed();
        tx.commit().await?;
    }
    Ok(publishing)
}

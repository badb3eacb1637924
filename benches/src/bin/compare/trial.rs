//! One measurement of one side, on a fresh database. It prints its [`Sample`](crate::meter::Sample).

use std::{ops::Range, time::Duration};

use tokio::time::timeout;

use crate::{
    Result,
    cases::{Case, Load, Side},
    database::{Database, Kind},
    drain,
    messages::Order,
    publish, service, worker,
};

/// The time limit of a trial at the usual scale.
const PATIENCE: Duration = Duration::from_secs(150);

pub(crate) struct Trial<'a> {
    pub(crate) case: &'static Case,
    pub(crate) side: Side,
    pub(crate) database: Database,
    pub(crate) round: u64,
    pub(crate) scale: f64,
    pub(crate) peers: Option<&'a str>,
}

pub(crate) async fn run(arguments: &[&str]) -> Result {
    let [case, kind, side, round, scale, peers @ ..] = arguments else {
        return Err("usage: compare trial CASE DATABASE SIDE ROUND SCALE [PEERS]".into());
    };
    let case = Case::named(case)?;
    let trial = Trial {
        case,
        side: case.side(side)?,
        round: round.parse()?,
        scale: scale.parse()?,
        peers: peers.first().copied(),
        database: Database::create(Kind::named(kind)?).await?,
    };
    let measured = async {
        worker::create_tables(trial.side, &trial.database.url).await?;
        match case.load {
            Load::Drain { messages } => drain::measure(&trial, messages, None).await,
            Load::DrainUnderSnapshot { messages, earlier } => {
                drain::measure(&trial, messages, Some(earlier)).await
            }
            Load::Publish {
                transactions,
                batch,
            } => publish::measure(&trial, transactions, batch).await,
            Load::Steady {
                replicas,
                rate,
                window,
                ..
            } => service::steady(&trial, replicas, rate, window).await,
            Load::Burst { replicas, messages } => service::burst(&trial, replicas, messages).await,
        }
    };
    let patience = PATIENCE.mul_f64(trial.scale.max(1.0));
    let sample = timeout(patience, measured).await;
    let removed = trial.database.remove().await;
    println!(
        "{}",
        sample.map_err(|_| format!("unfinished after {patience:?}"))??
    );
    removed
}

impl Trial<'_> {
    pub(crate) fn scaled(&self, count: u64) -> u64 {
        (count as f64 * self.scale).ceil() as u64
    }

    pub(crate) fn orders(&self, numbers: Range<u64>) -> Vec<Order> {
        numbers
            .map(|number| Order::new(number, self.case.payload))
            .collect()
    }
}

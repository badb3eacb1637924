//! The cost of delivering a backlog.
//!
//! A worker that starts also opens connections and prepares statements, which can cost as much as thousands of messages. So a trial
//! drains a few messages, and then a backlog with those few more, each with a new worker. The difference is the backlog's cost.

use std::{process::Stdio, time::Instant};

use serde_json::Value;
use tokio::process::Command;

use crate::{
    Result,
    cases::Side,
    database::{Kind, Session},
    meter::{Meter, Sample, micros},
    trial::Trial,
    worker::{self, Worker},
};

/// Enough for a worker to prepare its statements, also those for several rows.
const FEW: u64 = 5;

/// With `earlier`, a snapshot is opened, and that many backlogs are drained before the measured one.
pub(crate) async fn measure(
    trial: &Trial<'_>,
    messages: u64,
    earlier: Option<u64>,
) -> Result<Sample> {
    let (url, messages) = (&trial.database.url, trial.scaled(messages));
    if let Side::Peer(name) = trial.side {
        peer(trial, &[name, "setup", url]).await?;
    }
    let mut meter = Meter::connect(url, vec!["self".to_owned()]).await?;
    // The first worker on a database also fills the server's caches.
    drain(trial, &mut meter, FEW).await?;
    let start = drain(trial, &mut meter, FEW).await?;

    let mut dump = Session::connect(url).await?;
    if let Some(earlier) = earlier {
        let begin = dump.pick(
            "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM pg_class",
            "START TRANSACTION WITH CONSISTENT SNAPSHOT",
            "BEGIN; SELECT count(*) FROM sqlite_schema",
        );
        dump.execute(begin).await?;
        meter.is_under_snapshot = true;
        for _ in 0..earlier {
            drain(trial, &mut meter, messages).await?;
        }
    }
    let whole = drain(trial, &mut meter, FEW + messages).await?;
    Ok((whole - start).per(messages * trial.side.deliveries()))
}

/// Publishes a backlog, and measures a new worker until the database has recorded the last delivery.
async fn drain(trial: &Trial<'_>, meter: &mut Meter, messages: u64) -> Result<Sample> {
    let (side, url) = (trial.side, &trial.database.url);
    if let Side::Peer(name) = side {
        return drain_by_peer(trial, meter, name, &messages.to_string()).await;
    }
    worker::fill(
        trial.case,
        side,
        &mut Session::connect(url).await?,
        messages,
    )
    .await?;
    let worker = Worker::connect(side, url, trial.case.wake()).await?;
    meter.settle().await?;

    let before = meter.read().await?;
    let began = Instant::now();
    let running = worker.spawn();
    running.wait_for(messages * side.deliveries()).await;
    let micros = micros(began.elapsed());
    let mut after = meter.read().await?;
    running.stop().await?;
    if trial.database.kind == Kind::Mariadb {
        // InnoDB's purge of the deleted rows is a large part of a drain, and ends after it.
        meter.wait_until_idle().await?;
        after = Sample {
            statements: after.statements,
            ..meter.read().await?
        };
    }
    Ok(Sample {
        micros,
        ..after - before
    })
}

async fn drain_by_peer(
    trial: &Trial<'_>,
    meter: &mut Meter,
    name: &str,
    messages: &str,
) -> Result<Sample> {
    let url = &trial.database.url;
    peer(trial, &[name, "fill", url, messages]).await?;
    meter.settle().await?;
    let before = meter.read().await?;
    let answer = peer(trial, &[name, "drain", url, messages]).await?;
    // A session that is just ending counts neither by itself nor with its parent.
    meter.wait_until_idle().await?;
    let seconds = answer["seconds"]
        .as_f64()
        .ok_or("the peer reported no time")?;
    Ok(Sample {
        micros: seconds * 1e6,
        ..meter.read().await? - before
    })
}

async fn peer(trial: &Trial<'_>, arguments: &[&str]) -> Result<Value> {
    let mut command = Command::new(trial.peers.ok_or("this side needs --peers")?);
    let child = command
        .args(arguments)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let output = child.wait_with_output().await?;
    if !output.status.success() {
        return Err(format!("the peer ended with {}", output.status).into());
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

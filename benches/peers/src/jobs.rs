//! The jobs; each returns the JSON that the process prints.

use std::time::Instant;

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};

use crate::handled;
use crate::payload::Payload;
use crate::peer::{Peer, Worker};

pub async fn run<P: Peer>(job: &[String]) -> Result<Value> {
    let job: Vec<&str> = job.iter().map(String::as_str).collect();
    match job[..] {
        ["setup", url] => P::setup(url).await?,
        ["fill", url, count] => {
            let payloads: Vec<Payload> = (1..=count.parse()?).map(Payload::new).collect();
            P::fill(url, &payloads).await?;
        }
        ["drain", url, count] => return drain::<P>(url, count.parse()?).await,
        _ => bail!("jobs: setup URL | fill URL N | drain URL N"),
    }
    Ok(json!({}))
}

async fn drain<P: Peer>(url: &str, count: usize) -> Result<Value> {
    handled::set_goal(count);
    let mut worker = P::worker(url).await?;

    let start = Instant::now();
    worker.start().await?;
    handled::goal_reached().await?;
    worker.stop().await?;
    let elapsed = start.elapsed();

    let waiting = P::waiting(url).await?;
    ensure!(waiting == 0, "{waiting} messages are left");
    Ok(json!({ "seconds": elapsed.as_secs_f64() }))
}

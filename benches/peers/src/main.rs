//! Runs one job of the benchmark against one peer: `peer NAME JOB URL [N]`.

mod database;
mod graphile;
mod handled;
mod jobs;
mod payload;
mod peer;
mod pgmq;
mod river;

use std::env;

use anyhow::{Result, bail};

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let Some((name, job)) = arguments.split_first() else {
        bail!("usage: peer NAME JOB URL [N]");
    };
    let answer = match name.as_str() {
        "graphile" => jobs::run::<graphile::Graphile>(job).await?,
        "pgmq" => jobs::run::<pgmq::Pgmq>(job).await?,
        "river" => jobs::run::<river::River>(job).await?,
        _ => bail!("no peer is called {name}"),
    };
    println!("{answer}");
    Ok(())
}

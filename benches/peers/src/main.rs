//! Runs one job of the benchmark against one peer: `peer NAME JOB URL [ARGUMENTS]`.

mod database;
#[cfg(feature = "all")]
mod graphile;
mod handled;
mod jobs;
#[path = "../../src/paced.rs"]
mod paced;
mod payload;
mod peer;
#[cfg(feature = "all")]
mod pgmq;
mod river;

use std::env;

use anyhow::{Result, bail};

#[cfg(feature = "count-allocations")]
#[global_allocator]
static ALLOCATOR: dhat::Alloc = dhat::Alloc;

/// Of messages that have an order.
#[cfg(feature = "all")]
const KEYS: i64 = 10_000;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let Some((name, job)) = arguments.split_first() else {
        bail!("usage: peer NAME JOB URL [ARGUMENTS]");
    };
    let answer = match name.as_str() {
        #[cfg(feature = "all")]
        "graphile" => jobs::run::<graphile::Graphile<0>>(job).await?,
        #[cfg(feature = "all")]
        "graphile-ordered" => jobs::run::<graphile::Graphile<KEYS>>(job).await?,
        #[cfg(feature = "all")]
        "pgmq" => jobs::run::<pgmq::Pgmq>(job).await?,
        "river" => jobs::run::<river::River>(job).await?,
        _ => bail!("no peer is called {name}"),
    };
    println!("{answer}");
    Ok(())
}

//! A drain on a Galera cluster of three nodes: three relays at one node, beside one relay at each.
//!
//! ```text
//! cargo run --release -p outbox-benches --bin cluster [-- ROUNDS]
//! ```

use std::{error::Error, time::Instant};

use outbox_benches::table::{Figures, print};
use outbox_tests::{
    Db, Recorder, Server, eventually,
    recorder::{TASKS, Task},
    relay,
    wait::secs,
};

const MESSAGES: u32 = 20_000;

/// The nodes of the relays.
const CASES: [(&str, [usize; 3]); 2] = [
    ("three relays at one node", [0, 0, 0]),
    ("one relay at each node", [0, 1, 2]),
];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let rounds: usize = std::env::args()
        .nth(1)
        .map_or(Ok(5), |rounds| rounds.parse())?;
    let servers = Server::galera();
    let mut figures = [Figures::default(), Figures::default()];
    for round in 0..rounds {
        for side in [round % 2, (round + 1) % 2] {
            figures[side].insert(round, drained(&servers, CASES[side].1).await?);
        }
    }
    let rows = CASES.iter().zip(&figures).map(|((name, _), speed)| {
        vec![
            (*name).to_owned(),
            speed.spread(0),
            speed.over(&figures[0]).spread(2),
        ]
    });
    print("Galera", &["", "messages/s", "×"], &Vec::from_iter(rows));
    Ok(())
}

/// Messages a second.
async fn drained(servers: &[Server], at: [usize; 3]) -> Result<f64, Box<dyn Error>> {
    let db = Db::on(&servers[0]).await;
    db.publish_all(&Task::numbered(MESSAGES as usize)).await;
    let nodes = Server::in_cluster(servers, &db).await;
    let recorder = Recorder::forgetful(|_| async { Ok(()) });
    let (began, mut relays) = (Instant::now(), Vec::new());
    for node in at {
        relays.push(relay!(nodes[node], TASKS, recorder).spawn());
    }
    let delivered = async || {
        relays
            .iter()
            .map(|relay| relay.counts().delivered)
            .sum::<u64>()
    };
    eventually(secs(300), delivered, |delivered| {
        *delivered == u64::from(MESSAGES)
    })
    .await;
    let took = began.elapsed();
    for relay in relays {
        relay.shutdown().await?;
    }
    db.remove().await;
    Ok(f64::from(MESSAGES) / took.as_secs_f64())
}

//! Publishing to the minimal table and to the outbox in turn, on the same connections. The speed of a shared machine changes within a
//! second by more than these two differ: so a turn takes milliseconds.

use std::{
    cell::{Cell, OnceCell},
    error::Error,
    time::{Duration, Instant},
};

use outbox::Outbox;
use outbox_benches::contest::{Job, Work};
use serde_json::{Value, json};

use crate::{
    minimal::{self, Wake},
    orders::{self, BATCH},
    outbox::{OrderPlaced, Settings, bulk},
};

/// Not in step with what a system does ten times a second.
const TURN: Duration = Duration::from_millis(13);

/// Answers how many seconds each of the two takes for a message.
pub(crate) async fn run(job: &Job) -> Result<Value, Box<dyn Error>> {
    let began = Instant::now();
    let [minimal, outbox] = match job.work {
        Work::Setup => {
            minimal::create(&orders::one_connection(&job.url).await?).await?;
            return crate::outbox::run(job, Settings::DEFAULT).await;
        }
        Work::Publish(seconds, producers) => singly(job, seconds, producers).await?,
        Work::Bulk(transactions) => in_bulk(job, transactions).await?,
        ref work => return Err(format!("{work:?} is not done in turn").into()),
    };
    Ok(json!({"minimal": minimal, "outbox": outbox, "seconds": began.elapsed().as_secs_f64()}))
}

async fn singly(job: &Job, seconds: u64, producers: usize) -> Result<[f64; 2], Box<dyn Error>> {
    let turns = Duration::from_secs(seconds).as_millis() / TURN.as_millis();
    // The first ones prepare the statements, and the last ones are cut short.
    let counted = 16..turns / 2 * 2 - 4;
    let (outbox, began, done) = (
        Outbox::default(),
        OnceCell::new(),
        [Cell::new(0.0), Cell::new(0.0)],
    );
    orders::publish(&job.url, seconds, producers, async |tx, order| {
        let turn = began.get_or_init(Instant::now).elapsed().as_millis() / TURN.as_millis();
        let is_ours = turn % 2 == 1;
        match is_ours {
            true => _ = outbox.publish(&OrderPlaced::new(order), tx).await?,
            false => minimal::insert(tx, order, Wake::Polling).await?,
        }
        if counted.contains(&turn) {
            done[usize::from(is_ours)].update(|done| done + 1.0);
        }
        Ok(())
    })
    .await?;
    let of_each = TURN.as_secs_f64() * (counted.count() / 2) as f64;
    Ok(done.map(|done| of_each / done.get()))
}

async fn in_bulk(job: &Job, transactions: u64) -> Result<[f64; 2], Box<dyn Error>> {
    let pool = orders::one_connection(&job.url).await?;
    let mut took = [Duration::ZERO; 2];
    // The first ones prepare the statements.
    for turn in 0..=transactions {
        for is_ours in [turn % 2 == 0, turn % 2 == 1] {
            let began = Instant::now();
            match is_ours {
                true => bulk(&pool, BATCH, OrderPlaced::new).await?,
                false => minimal::bulk(&pool, BATCH).await?,
            }
            if turn > 0 {
                took[usize::from(is_ours)] += began.elapsed();
            }
        }
    }
    Ok(took.map(|took| took.as_secs_f64() / (transactions * BATCH) as f64))
}

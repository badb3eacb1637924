//! The time and the peak memory of a rehearsal on Postgres, with 100,000 and with 1,000,000 waiting messages. Needs Linux.
//!
//! ```text
//! scripts/test --serve cargo run -p outbox-benches --bin rehearse
//! ```

use std::{error::Error, fs, time::Instant};

use outbox_tests::{Db, each};

#[outbox::message(topic = "bench.rehearsed", validate = is_even)]
struct Numbered {
    name: String,
    number: u64,
}

/// Fails half of the messages, each with a different reason.
fn is_even(message: &Numbered) -> Result<(), String> {
    match message.number % 2 {
        0 => Ok(()),
        _ => Err(format!("{} is odd", message.number)),
    }
}

#[outbox::handler]
async fn ignore(_: Numbered) {}

static ROUTER: outbox::Router = outbox::router![ignore];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let db = Db::postgres().await;
    let mut stored = 0;
    for rows in [100_000, 1_000_000] {
        db.insert_tasks("bench.rehearsed", rows - stored).await;
        stored = rows;
        db.execute("VACUUM ANALYZE outbox").await;
        let began = Instant::now();
        let report = each!(db, pool => ROUTER.rehearse(pool)).await?;
        let elapsed = began.elapsed();
        assert_eq!([report.passed, report.failed], [rows as u64 / 2; 2]);
        let status = fs::read_to_string("/proc/self/status")?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let peak = peak.ok_or("the kernel reports no peak memory")?.trim();
        println!("{rows:>9} messages: {elapsed:.1?}, peak memory {peak}");
    }
    db.remove().await;
    Ok(())
}

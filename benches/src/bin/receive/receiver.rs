//! The child process in which one candidate receives the stream.

use std::{
    fs,
    sync::Arc,
    time::{Duration, Instant},
};

use outbox_benches::processors::{cpu_time, cpu_time_of_all};
use serde::{Deserialize, Serialize};
use sqlx::PgPool;

use crate::{Failure, by_hand, relay, tally::Tally};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Candidate {
    ByHand,
    Tuned,
    Ordered,
    Unordered,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) candidate: Candidate,
    pub(crate) messages: usize,
    pub(crate) keys: usize,
    pub(crate) database: String,
    pub(crate) nats: String,
    /// The process ids of Postgres and NATS.
    pub(crate) server_processes: [String; 2],
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Cost {
    pub(crate) time: Duration,
    /// The processor time of this process, Postgres and NATS.
    pub(crate) cpu: [Duration; 3],
    pub(crate) peak_kib: u64,
}

impl Job {
    pub(crate) async fn run(&self) -> Result<Cost, Failure> {
        let pool = PgPool::connect(&self.database).await?;
        let client = async_nats::connect(&self.nats).await?;
        let tally = Arc::new(Tally::new(self.messages, self.keys));
        let cost = match self.candidate {
            Candidate::ByHand | Candidate::Tuned => {
                by_hand::run(self, &pool, client, &tally).await?
            }
            Candidate::Ordered | Candidate::Unordered => {
                relay::run(self, &pool, client, &tally).await?
            }
        };
        tally.check(self.candidate != Candidate::Unordered)?;
        Ok(cost)
    }

    pub(crate) async fn measure(
        &self,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<Cost, Failure> {
        let [postgres, nats] = &self.server_processes;
        let cpu = || [cpu_time("self"), cpu_time_of_all(postgres), cpu_time(nats)];
        // Without a limit, a lost message would make the candidate wait forever.
        let limit = Duration::from_secs(60 + self.messages as u64 / 200);
        let (before, began) = (cpu(), Instant::now());
        let finished = tokio::time::timeout(limit, work).await;
        let (time, after) = (began.elapsed(), cpu());
        finished.map_err(|_| format!("not all messages were handled within {limit:?}"))??;
        Ok(Cost {
            time,
            cpu: std::array::from_fn(|n| after[n].saturating_sub(before[n])),
            peak_kib: peak_kib().ok_or("/proc/self/status has no peak memory")?,
        })
    }
}

fn peak_kib() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let peak = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))?;
    peak.trim().strip_suffix(" kB")?.parse().ok()
}

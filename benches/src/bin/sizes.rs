//! Ten times as much as usual, one at a time: rows that wait, topics, relays, bytes. Time and memory for each message should stay
//! as they are.
//!
//! ```text
//! scripts/test --serve cargo run --release -p outbox-benches --bin sizes [-- ROUNDS [SIZE...]]
//! ```

use std::{
    error::Error,
    fs,
    time::{Duration, Instant},
};

use outbox::{Forwards, Outgoing, Relay, Sink};
use outbox_benches::table::{Figures, print};
use outbox_tests::{Db, each};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Takes everything at once.
#[derive(Debug, Clone)]
struct Nowhere;

impl Sink for Nowhere {
    fn batch(&self) -> usize {
        500
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        messages.into_iter().for_each(Outgoing::ack);
    }
}

/// What is measured: how much of it is usual, and what is there then.
#[derive(Debug, Clone, Copy)]
struct Size {
    name: &'static str,
    usual: usize,
    /// Rows, topics, relays, and bytes of a payload.
    of: fn(usize) -> [usize; 4],
    /// How many messages are waited for.
    most: usize,
}

const SIZES: [Size; 4] = [
    Size {
        name: "rows",
        usual: 1_000_000,
        of: |rows| [rows, 1, 1, 100],
        most: 300_000,
    },
    Size {
        name: "topics",
        usual: 1_000,
        of: |topics| [topics * 20, topics, 1, 100],
        most: usize::MAX,
    },
    Size {
        name: "relays",
        usual: 5,
        of: |relays| [1_000_000, 1, relays, 100],
        most: usize::MAX,
    },
    Size {
        name: "large-rows",
        usual: 1_000,
        of: |rows| [rows, 1, 1, 100_000],
        most: usize::MAX,
    },
];

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let rounds: usize = arguments.next().map_or(Ok(3), |rounds| rounds.parse())?;
    let asked: Vec<_> = arguments.collect();
    for size in SIZES {
        if !asked.is_empty() && !asked.iter().any(|name| name == size.name) {
            continue;
        }
        let mut speeds = [(); 2].map(|()| Figures::default());
        let (mut middles, mut memories) = (speeds.clone(), speeds.clone());
        for round in 0..rounds {
            for turn in 0..2 {
                let side = (round + turn) % 2;
                let [speed, middle, memory] = measure(size, [1, 10][side]).await?;
                speeds[side].insert(round, speed);
                middles[side].insert(round, middle);
                memories[side].insert(round, memory);
            }
        }
        let rows = [0, 1].map(|side| {
            vec![
                (size.usual * [1, 10][side]).to_string(),
                speeds[side].spread(0),
                speeds[side].over(&speeds[0]).spread(2),
                middles[side].spread(0),
                middles[side].over(&middles[0]).spread(2),
                memories[side].spread(0),
            ]
        });
        let columns = [
            size.name,
            "messages/s",
            "× usual",
            "without the first and last tenth",
            "× usual",
            "most memory, MB",
        ];
        print("Postgres", &columns, &rows);
    }
    Ok(())
}

/// Messages a second from the start of the relays; the same without what it costs a relay to begin and to find the end; and the most
/// memory.
async fn measure(size: Size, times: usize) -> Result<[f64; 3]> {
    let [rows, topics, relays, bytes] = (size.of)(size.usual * times);
    let db = Db::postgres().await;
    // Ids rise, as those of publishers do.
    db.execute(&format!(
        "INSERT INTO outbox (id, topic, payload)
        SELECT lpad(to_hex(n), 32, '0')::uuid, 'bench.t' || n % {topics}, json_build_object('n', n, 'text', repeat('x', {bytes} - 25))
        FROM generate_series(1, {rows}) AS n"
    ))
    .await;
    // As it is once autovacuum has been there.
    db.execute("VACUUM ANALYZE outbox").await;
    fs::write("/proc/self/clear_refs", "5")?;
    let mut built = Vec::new();
    for _ in 0..relays {
        built.push(relay(&db, topics).await?);
    }
    // All at once: else the first ones would do the work.
    let began = Instant::now();
    let running: Vec<_> = built.iter().map(Relay::spawn).collect();
    let expected = rows.min(size.most) as u64;
    let delivered = || {
        let counts = running.iter().map(|relay| relay.counts().delivered);
        counts.sum::<u64>()
    };
    let reached = async |tenths: u64| {
        while delivered() < expected * tenths / 10 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        (delivered() as f64, began.elapsed().as_secs_f64())
    };
    let (first, last, all) = (reached(1).await, reached(9).await, reached(10).await);
    let speed = all.0 / all.1;
    let middle = (last.0 - first.0) / (last.1 - first.1);
    let memory = most_memory()?;
    for relay in running {
        relay.shutdown().await?;
    }
    db.remove().await;
    Ok([speed, middle, memory])
}

async fn relay(db: &Db, topics: usize) -> Result<Relay<Forwards<Nowhere>>> {
    let mut forwards = Forwards::new();
    for n in 0..topics {
        forwards = forwards.topic(&format!("bench.t{n}"), [1], Nowhere)?;
    }
    let relay = each!(db, pool => Relay::forwarding(pool, forwards).build().await)?;
    Ok(relay)
}

/// The most memory that this process has had since it was last asked to forget, in megabytes.
fn most_memory() -> Result<f64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let mut lines = status.lines();
    let peak = lines.find_map(|line| line.strip_prefix("VmHWM:"));
    let kilobytes: f64 = peak
        .and_then(|peak| peak.trim().strip_suffix(" kB"))
        .ok_or("the system does not tell")?
        .parse()?;
    Ok(kilobytes / 1_000.0)
}

//! Measures how fast a relay receives a backlog from NATS into an empty handler, compared with a hand-written consumer that has an inbox
//! table. It also measures the relay's peak memory with `BACKLOG` messages in the broker, and with ten times as many.
//!
//! ```text
//! benches/receive [ROUNDS [MESSAGES [BACKLOG [KEYS]]]]
//! ```
//!
//! The defaults are 7, 30,000, 20,000 and 1,000. Set `ROUNDS` or `BACKLOG` to 0 to skip that part.

mod by_hand;
mod nats;
mod receiver;
mod relay;
mod tally;

use std::{env, error::Error, process::Stdio};

use outbox_benches::{
    processors::postmaster,
    table::{Figures, number, print},
};
use sqlx::{Connection as _, PgConnection};
use tokio::process::Command;

use self::{
    nats::Nats,
    receiver::{Candidate, Cost, Job},
};

type Failure = Box<dyn Error + Send + Sync>;

const CANDIDATES: [(Candidate, &str); 4] = [
    (Candidate::ByHand, "by hand, an INSERT for each message"),
    (Candidate::Tuned, "tuned, an INSERT for each batch"),
    (Candidate::Ordered, "**outbox, ordered**"),
    (Candidate::Unordered, "outbox, unordered"),
];

/// The variable that makes this program run one [`Job`], as a child process.
const JOB: &str = "OUTBOX_BENCH_JOB";

/// The servers that all turns share.
struct Servers {
    postgres: String,
    admin: PgConnection,
    postmaster: String,
    nats: Nats,
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    if let Ok(job) = env::var(JOB) {
        let cost = serde_json::from_str::<Job>(&job)?.run().await?;
        println!("{}", serde_json::to_string(&cost)?);
        return Ok(());
    }
    let mut arguments = env::args().skip(1);
    let mut next = |default: usize| arguments.next().map_or(Ok(default), |text| text.parse());
    let (rounds, messages, backlog, keys) = (next(7)?, next(30_000)?, next(20_000)?, next(1_000)?);
    if messages == 0 || keys == 0 {
        return Err("MESSAGES and KEYS must be at least 1".into());
    }
    let mut servers = Servers::start().await?;
    if rounds > 0 {
        speed(&mut servers, rounds, messages, keys).await?;
    }
    if backlog > 0 {
        memory(&mut servers, backlog, keys).await?;
    }
    Ok(())
}

async fn speed(
    servers: &mut Servers,
    rounds: usize,
    messages: usize,
    keys: usize,
) -> Result<(), Failure> {
    servers.nats.fill(messages, keys).await?;
    let mut rates: [Figures; 4] = Default::default();
    let mut cpu: [[Figures; 3]; 4] = Default::default();
    for round in 0..rounds {
        for place in 0..CANDIDATES.len() {
            // Each round starts with another candidate.
            let which = (round + place) % CANDIDATES.len();
            let cost = servers.turn(CANDIDATES[which].0, messages, keys).await?;
            rates[which].insert(round, messages as f64 / cost.time.as_secs_f64());
            for (figures, cpu) in cpu[which].iter_mut().zip(cost.cpu) {
                figures.insert(round, cpu.as_secs_f64() * 1e6 / messages as f64);
            }
        }
    }
    let shown = |figures: &Figures, decimals| {
        format!(
            "{} ({})",
            number(figures.median(), decimals),
            figures.range(decimals)
        )
    };
    let [by_hand, tuned, ..] = &rates;
    let rows = CANDIDATES.iter().zip(&rates).zip(cpu);
    let rows = rows.map(|(((_, name), rate), cpu)| {
        vec![
            (*name).to_owned(),
            shown(rate, 0),
            shown(&rate.over(by_hand), 2),
            shown(&rate.over(tuned), 2),
            cpu.map(|cpu| number(cpu.median(), 1)).join(" + "),
        ]
    });
    print(
        &format!(
            "receiving {messages} messages of {keys} keys: median and range of {rounds} rounds"
        ),
        &[
            "",
            "messages/s",
            "× by hand",
            "× tuned",
            "processor µs each: process + Postgres + NATS",
        ],
        &rows.collect::<Vec<_>>(),
    );
    Ok(())
}

async fn memory(servers: &mut Servers, backlog: usize, keys: usize) -> Result<(), Failure> {
    let mut rows = Vec::new();
    for messages in [backlog, 10 * backlog] {
        servers.nats.fill(messages, keys).await?;
        let cost = servers.turn(Candidate::Ordered, messages, keys).await?;
        rows.push(vec![
            number(messages as f64, 0),
            number(cost.peak_kib as f64 / 1024.0, 1),
            number(messages as f64 / cost.time.as_secs_f64(), 0),
        ]);
    }
    print(
        "memory of a relay that receives an ordered topic: one run each",
        &["messages in NATS", "peak resident MiB", "messages/s"],
        &rows,
    );
    Ok(())
}

impl Servers {
    async fn start() -> Result<Self, Failure> {
        let postgres =
            env::var("OUTBOX_TEST_POSTGRES").map_err(|_| "run this by benches/receive")?;
        let mut admin = PgConnection::connect(&postgres).await?;
        let settings =
            sqlx::query_as("SELECT current_setting('server_version'), current_setting('fsync')");
        let (version, fsync): (String, String) = settings.fetch_one(&mut admin).await?;
        let postmaster = postmaster(&mut admin)
            .await
            .map_err(|error| error.to_string())?;
        let nats = Nats::start().await?;
        println!("Postgres {version}, fsync {fsync}; NATS {}", nats.version());
        Ok(Self {
            postgres,
            admin,
            postmaster,
            nats,
        })
    }

    /// Lets a candidate receive the whole stream, with a new process, database and consumer.
    async fn turn(
        &mut self,
        candidate: Candidate,
        messages: usize,
        keys: usize,
    ) -> Result<Cost, Failure> {
        for statement in [
            "DROP DATABASE IF EXISTS outbox_bench_receive WITH (FORCE)",
            "CREATE DATABASE outbox_bench_receive",
        ] {
            sqlx::query(statement).execute(&mut self.admin).await?;
        }
        let (server, _) = self
            .postgres
            .rsplit_once('/')
            .ok_or("the URL of Postgres is invalid")?;
        let job = Job {
            candidate,
            messages,
            keys,
            database: format!("{server}/outbox_bench_receive"),
            nats: self.nats.address.clone(),
            server_processes: [self.postmaster.clone(), self.nats.process_id()],
        };
        let mut child = Command::new(env::current_exe()?);
        child
            .env(JOB, serde_json::to_string(&job)?)
            .stdout(Stdio::piped());
        let output = child.spawn()?.wait_with_output().await?;
        if !output.status.success() {
            return Err(format!("the candidate {candidate:?} failed").into());
        }
        self.nats.delete_consumer().await?;
        let cost: Cost = serde_json::from_slice(&output.stdout)?;
        eprintln!("{candidate:?}: {messages} messages in {:.2?}", cost.time);
        Ok(cost)
    }
}

//! What a message costs at a steady rate on MariaDB and SQLite, compared with a minimal table and a loop that polls it.
//!
//! ```text
//! cargo run --release -p outbox-benches --bin steady [-- ROUNDS [DATABASE...]]
//! ```
//!
//! `SPEED_LOADS` and `SPEED_SECONDS` have the same meaning as for `benches/speed rates`.

mod candidate;

use std::{collections::BTreeMap, error::Error, fs, time::Duration};

use outbox_benches::{
    Latencies,
    load::{self, Arrivals, Load},
    processors::precise_cpu_time,
    table::{Figures, number, print},
};
use outbox_tests::{Db, Server};

use self::candidate::{CANDIDATES, Candidate, Running};

type Failure = Box<dyn Error>;

/// A server that keeps what it commits.
const DURABLE: [&str; 4] = [
    "innodb-flush-log-at-trx-commit=1",
    "innodb-doublewrite=1",
    "innodb-buffer-pool-size=1G",
    "innodb-log-file-size=1G",
];

/// Long enough for a relay to open its connections and to take its lanes.
const WARM_UP: Duration = Duration::from_millis(500);

/// The figures of one candidate at one load. Time and statements are for one message, and include its business transaction.
#[derive(Default)]
struct Costs {
    micros: Figures,
    statements: Figures,
    median_ms: Figures,
    p99_ms: Figures,
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1);
    let rounds: usize = arguments.next().map_or(Ok(7), |rounds| rounds.parse())?;
    let mut databases: Vec<_> = arguments.collect();
    if databases.is_empty() {
        databases = ["mariadb", "sqlite"].map(str::to_owned).into();
    }
    let (loads, window) = (Load::selected()?, load::window()?);
    for database in databases {
        let server = match database.as_str() {
            "mariadb" => Some(Server::mariadb(&DURABLE)),
            "sqlite" => None,
            other => return Err(format!("`{other}` is neither mariadb nor sqlite").into()),
        };
        let mut costs = BTreeMap::new();
        for round in 0..rounds {
            for turn in 0..CANDIDATES.len() {
                let candidate = CANDIDATES[(round + turn) % CANDIDATES.len()];
                let db = match &server {
                    Some(server) => Db::on(server).await,
                    None => Db::sqlite().await,
                };
                let mut running = Running::start(&db, candidate).await?;
                let warm_up = Load {
                    arrivals: Arrivals::Random,
                    rate: 200,
                };
                running.deliver(&warm_up.schedule(WARM_UP, 0)).await?;
                for load in &loads {
                    let costs: &mut Costs = costs.entry((*load, candidate)).or_default();
                    let schedule = load.schedule(window, round);
                    costs.measure(&db, &mut running, &schedule, round).await?;
                }
                running.stop().await?;
                db.remove().await;
            }
        }
        for load in &loads {
            table(&database, *load, &costs);
        }
    }
    Ok(())
}

impl Costs {
    async fn measure(
        &mut self,
        db: &Db,
        running: &mut Running,
        schedule: &[u64],
        round: usize,
    ) -> Result<(), Failure> {
        let (cpu_before, statements_before) = counters(db).await?;
        let delays: Latencies = running.deliver(schedule).await?;
        let (cpu, statements) = counters(db).await?;
        let messages = schedule.len() as f64;
        let cpu = cpu.saturating_sub(cpu_before).as_secs_f64();
        self.micros.insert(round, cpu * 1e6 / messages);
        self.statements
            .insert(round, (statements - statements_before) / messages);
        let millis = |percent| delays.percentile(percent).as_secs_f64() * 1e3;
        self.median_ms.insert(round, millis(50.0));
        self.p99_ms.insert(round, millis(99.0));
        Ok(())
    }
}

/// The CPU time and the statements of the server so far. SQLite runs in this process, and does not count its statements.
async fn counters(db: &Db) -> Result<(Duration, f64), Failure> {
    let Db::Mysql(db) = db else {
        return Ok((precise_cpu_time("self"), f64::NAN));
    };
    let (pid_file, statements): (String, String) = sqlx::query_as(
        "SELECT CAST(@@pid_file AS CHAR), CAST(variable_value AS CHAR) \
         FROM information_schema.global_status WHERE variable_name = 'QUESTIONS'",
    )
    .fetch_one(&db.pool)
    .await?;
    let pid = fs::read_to_string(pid_file)?;
    Ok((precise_cpu_time(pid.trim()), statements.parse()?))
}

fn table(database: &str, load: Load, costs: &BTreeMap<(Load, Candidate), Costs>) {
    let of = |candidate| &costs[&(load, candidate)];
    let business = of(Candidate::OrdersOnly);
    let micros = |candidate| of(candidate).micros.less(&business.micros);
    let rows = CANDIDATES[1..].iter().map(|&candidate| {
        let costs = of(candidate);
        // The publisher's INSERT is left out.
        let statements = costs.statements.less(&business.statements).median() - 1.0;
        vec![
            candidate.name().to_owned(),
            micros(candidate).spread(0),
            micros(candidate)
                .over(&micros(Candidate::Minimal))
                .spread(2),
            micros(candidate)
                .over(&micros(Candidate::Default))
                .spread(2),
            number(statements, 2),
            number(costs.median_ms.median(), 1),
            number(costs.p99_ms.median(), 1),
        ]
    });
    let (rate, arrivals) = (number(load.rate.into(), 0), load.arrivals);
    print(
        &format!("{database}: {rate} messages a second, {arrivals} arrivals"),
        &[
            "",
            "µs",
            "× minimal-polling",
            "× outbox-default",
            "statements",
            "delay p50, ms",
            "p99",
        ],
        &rows.collect::<Vec<_>>(),
    );
}

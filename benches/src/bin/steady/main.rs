//! What a small service costs on MariaDB and SQLite, compared with a hand-written loop that has the same delay, and with a release.
//!
//! `benches/steady` builds the two `replica` programs, and runs this one.

mod service;

use std::{collections::BTreeMap, error::Error, time::Duration};

use futures_util::future::try_join_all;
use outbox_benches::{
    load::{Arrivals, Load},
    table::{Figures, number, print},
};
use tokio::time::{Instant, sleep, sleep_until};

use self::service::Service;

type Failure = Box<dyn Error>;

/// The argument of each candidate, and whether it runs the released library. The first two are the baselines.
const CANDIDATES: [(&str, bool); 10] = [
    ("orders-only", false),
    ("by-hand", false),
    ("plain", false),
    ("plain", true),
    ("ordered", false),
    ("ordered", true),
    ("failing", false),
    ("failing", true),
    ("hanging", false),
    ("hanging", true),
];

/// Messages a second, and for how many seconds.
const LOADS: [(u32, u64); 3] = [(100, 2), (0, 4), (10, 6)];

/// Up to this rate, all candidates run at the same time. The processors are then mostly idle.
const LIGHT: u32 = 10;

/// Long enough for relays to share their lanes, and to notice that they are idle.
const QUIET: Duration = Duration::from_secs(4);

/// The figures of one candidate at one load. Time and statements are for one message, or for one idle second.
#[derive(Default)]
struct Costs {
    micros: Figures,
    statements: Figures,
    median_ms: Figures,
    p99_ms: Figures,
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [current, released, rounds, database] = &arguments[..] else {
        return Err("usage: steady REPLICA RELEASED_REPLICA ROUNDS DATABASE".into());
    };
    for replicas in [1, 3] {
        let mut services = Vec::new();
        for (candidate, is_released) in CANDIDATES {
            let program = if is_released { released } else { current };
            let mut service = Service::start(database, program, candidate, replicas).await?;
            service.deliver(&[0; 30]).await?;
            services.push((service, BTreeMap::<u32, Costs>::new()));
        }
        for (rate, seconds) in LOADS {
            sleep(QUIET).await;
            for round in 0..rounds.parse()? {
                let turns = services
                    .iter_mut()
                    .enumerate()
                    .map(|(n, (service, costs))| {
                        // Candidates that run at the same time must not publish at the same moments.
                        let seed = if rate <= LIGHT {
                            round * CANDIDATES.len() + n
                        } else {
                            round
                        };
                        let load = Load {
                            arrivals: Arrivals::Random,
                            rate,
                        };
                        let window = Duration::from_secs(seconds);
                        let costs = costs.entry(rate).or_default();
                        costs.measure(service, load.schedule(window, seed), window, round)
                    });
                if rate <= LIGHT {
                    try_join_all(turns).await?;
                } else {
                    for turn in turns {
                        turn.await?;
                    }
                }
            }
            let title = format!("{database}, {replicas} replicas, {rate} messages a second");
            table(
                &title,
                rate,
                &Vec::from_iter(services.iter().map(|it| &it.1[&rate])),
            );
        }
    }
    Ok(())
}

impl Costs {
    async fn measure(
        &mut self,
        service: &mut Service,
        schedule: Vec<u64>,
        window: Duration,
        round: usize,
    ) -> Result<(), Failure> {
        let (began, (cpu_before, statements_before)) = (Instant::now(), service.counters().await?);
        let delays = service.deliver(&schedule).await?;
        sleep_until(began + window).await;
        let (cpu, statements) = service.counters().await?;
        let units = match schedule.len() {
            0 => window.as_secs_f64(),
            messages => messages as f64,
        };
        let cpu = cpu.saturating_sub(cpu_before).as_secs_f64();
        self.micros.insert(round, cpu * 1e6 / units);
        self.statements
            .insert(round, (statements - statements_before) / units);
        let millis = |percent| delays.percentile(percent).as_secs_f64() * 1e3;
        self.median_ms.insert(round, millis(50.0));
        self.p99_ms.insert(round, millis(99.0));
        Ok(())
    }
}

fn table(title: &str, rate: u32, costs: &[&Costs]) {
    let (business, by_hand) = (costs[0], costs[1]);
    let micros = |costs: &Costs| costs.micros.less(&business.micros);
    let rows = CANDIDATES
        .iter()
        .zip(costs)
        .skip(1)
        .map(|((name, is_released), costs)| {
            let publish = if rate == 0 { 0.0 } else { 1.0 };
            vec![
                format!("{name}{}", if *is_released { ", released" } else { "" }),
                micros(costs).spread(0),
                micros(costs).over(&micros(by_hand)).spread(2),
                number(
                    costs.statements.less(&business.statements).median() - publish,
                    1,
                ),
                number(costs.median_ms.median(), 1),
                number(costs.p99_ms.median(), 1),
            ]
        });
    let columns = ["", "µs", "× by hand", "statements", "delay p50, ms", "p99"];
    print(title, &columns, &Vec::from_iter(rows));
}

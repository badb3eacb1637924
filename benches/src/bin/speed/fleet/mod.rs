//! A service as it is deployed: many topics, and a relay in each of several processes. `benches/fleet` runs it.

mod lanes;
mod meter;
mod options;
mod report;

use std::{collections::BTreeMap, error::Error, mem, time::Duration};

use outbox_benches::topics::Topics;

use self::{
    lanes::Rebalance,
    meter::{Cost, Fleet},
    options::Options,
};
use crate::{candidates::Candidates, stage::Stage};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Candidate {
    name: &'static str,
    /// Its name for [`Candidates`].
    program: &'static str,
    /// Rows whose delivery is not yet recorded, as a FROM clause.
    unsettled: &'static str,
    topics: Topics,
}

/// The business transactions alone, which run with no replicas.
const BUSINESS: Candidate = Candidate::outbox("business", "orders-only", Topics::One);
const BY_HAND: Candidate = Candidate {
    name: "by-hand",
    program: "minimal-notifying",
    unsettled: "minimal",
    topics: Topics::One,
};
const RIVER: Candidate = Candidate {
    name: "river",
    program: "river",
    unsettled: "river_job WHERE state IN ('available', 'running')",
    topics: Topics::One,
};

/// In the order of their turns. The closest comparisons are neighbours, because a machine's speed drifts.
const CANDIDATES: [Candidate; 10] = [
    RIVER,
    Candidate::outbox("one", "fleet-one", Topics::One),
    Candidate::outbox("earlier-plain", "earlier fleet-plain", Topics::Plain),
    Candidate::outbox("plain", "fleet-plain", Topics::Plain),
    BY_HAND,
    Candidate::outbox("mixed", "fleet-mixed", Topics::Mixed),
    Candidate::outbox("earlier-mixed", "earlier fleet-mixed", Topics::Mixed),
    Candidate::outbox("mixed-320", "fleet-mixed-320", Topics::Mixed320),
    Candidate::outbox("ordered", "fleet-ordered", Topics::Ordered),
    Candidate::outbox("enum", "fleet-enum", Topics::Enum),
];

/// Each list has one entry for each round.
#[derive(Default)]
struct Results {
    /// By candidate, replicas and rate.
    costs: BTreeMap<(&'static str, usize, u32), Vec<Cost>>,
    /// By the change to the fleet.
    rebalances: BTreeMap<String, Vec<Rebalance>>,
}

struct Benchmark {
    options: Options,
    programs: Candidates,
    stage: Stage,
    results: Results,
}

pub(crate) async fn run(arguments: impl Iterator<Item = String>) -> Result<(), Box<dyn Error>> {
    let mut benchmark = Benchmark {
        options: Options::parse(arguments)?,
        programs: Candidates::find()?,
        stage: Stage::open().await?,
        results: Results::default(),
    };
    let failures = benchmark.rounds().await;
    report::print(&benchmark.options, &benchmark.results);
    match failures.is_empty() {
        true => Ok(()),
        false => Err(failures.join("; ").into()),
    }
}

impl Benchmark {
    /// Returns the failures. A fleet that fails is left out of later rounds, and the others continue.
    async fn rounds(&mut self) -> Vec<String> {
        let mut failures = Vec::new();
        let mut turns = vec![(BUSINESS, 0)];
        for &replicas in &self.options.replicas {
            let candidates = self.options.candidates.iter();
            turns.extend(candidates.map(|&candidate| (candidate, replicas)));
        }
        turns.retain(|(candidate, _)| self.programs.has(candidate.program));
        for round in 0..self.options.rounds {
            for (candidate, replicas) in mem::take(&mut turns) {
                let turn = format!(
                    "round {}, {}, replicas: {replicas}",
                    round + 1,
                    candidate.name
                );
                eprintln!("{turn}");
                match self.turn(candidate, replicas, round).await {
                    Ok(()) => turns.push((candidate, replicas)),
                    Err(error) => {
                        eprintln!("failed: {error}");
                        failures.push(format!("{turn}: {error}"));
                    }
                }
            }
            // This candidate is there for its counts, which vary much less than times.
            turns.retain(|(candidate, _)| candidate.topics != Topics::Mixed320);
            turns.reverse();
        }
        failures
    }

    /// Starts a fleet on a new database, and measures one window for each load.
    async fn turn(
        &mut self,
        candidate: Candidate,
        replicas: usize,
        round: usize,
    ) -> Result<(), Box<dyn Error>> {
        let (options, name) = (&self.options, candidate.name);
        let mut fleet = Fleet::open(&mut self.stage, &self.programs, candidate).await?;
        fleet.grow(replicas).await?;
        let warm_up = Duration::from_secs(match candidate.topics {
            Topics::Mixed320 => 16,
            Topics::Mixed => 8,
            Topics::Ordered | Topics::Enum if replicas > 1 => 8,
            _ => 1,
        });
        fleet.warm_up(options.warm_up.unwrap_or(warm_up)).await?;
        for &rate in &options.loads {
            let window = match rate {
                0 if replicas == 0 || round >= options.idle_rounds => continue,
                0 => options.idle_window,
                _ => options.window,
            };
            let cost = fleet.measure(rate, window, round).await?;
            if options.top > 0 && round == 0 && replicas > 0 {
                let title = format!("{name}, replicas: {replicas}, messages: {}", cost.messages);
                report::top(&title, &cost.statements, options.top);
            }
            let costs = self.results.costs.entry((name, replicas, rate));
            costs.or_default().push(cost);
        }
        let is_largest = options.replicas.iter().max() == Some(&replicas);
        if candidate.topics == Topics::Mixed && is_largest && !options.quiet.is_zero() {
            for (change, rebalance) in lanes::join_and_leave(&mut fleet, options.quiet).await? {
                let rebalances = self.results.rebalances.entry(change);
                rebalances.or_default().push(rebalance);
            }
        }
        fleet.stop().await
    }
}

impl Candidate {
    const fn outbox(name: &'static str, program: &'static str, topics: Topics) -> Self {
        Self {
            name,
            program,
            unsettled: "outbox",
            topics,
        }
    }

    fn has_lanes(self) -> bool {
        !matches!(self.topics, Topics::One | Topics::Plain)
    }
}

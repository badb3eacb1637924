//! The whole cost of a message at a steady rate, from publish to VACUUM.

mod meter;
mod report;

use std::{collections::BTreeMap, env, error::Error, time::Duration};

use outbox_benches::load::{self, Arrivals, Load};

use self::meter::{Cost, Meter};
use crate::{benchmarks::Play, stage::Scene};

/// One row of each table.
#[derive(Debug, Clone, Copy)]
struct Candidate {
    name: &'static str,
    /// Rows whose delivery is not yet recorded, as a FROM clause.
    unsettled: Option<&'static str>,
    /// The candidate that shows what this one's feature costs or saves, apart from [`NOTIFYING`].
    baseline: Option<&'static str>,
    is_peer: bool,
}

const BUSINESS: &str = "orders-only";
const NOTIFYING: &str = "minimal-notifying";
const POLLING: &str = "minimal-polling";
const OUTBOX: &str = "outbox-default";
const EARLIER: &str = "earlier outbox-default";

/// In the order of their turns. The closest comparisons are neighbours, because a machine's speed drifts.
const CANDIDATES: [Candidate; 13] = [
    Candidate::new("floor-polling", "outbox WHERE state = 'pending'"),
    Candidate::new("floor", "outbox WHERE state = 'pending'"),
    Candidate::new(NOTIFYING, "minimal"),
    Candidate::new(OUTBOX, "outbox"),
    Candidate::new("outbox-ordered", "outbox").beside(OUTBOX),
    Candidate {
        unsettled: None,
        ..Candidate::new(BUSINESS, "")
    },
    Candidate::new(POLLING, "minimal"),
    Candidate::new("outbox-max-delay", "outbox").beside(POLLING),
    Candidate::new(EARLIER, "outbox"),
    Candidate::new("earlier outbox-ordered", "outbox").beside(EARLIER),
    Candidate::peer("graphile", "graphile_worker._private_jobs"),
    Candidate::peer("pgmq", "pgmq.q_orders"),
    Candidate::peer("river", "river_job WHERE state IN ('available', 'running')"),
];

/// A process measures this many loads. More would move the candidates of a round too far apart, and fewer would need more warm-ups.
const LOADS_PER_TURN: usize = 4;

/// The costs of each load and candidate, by round.
type Costs = BTreeMap<(Load, &'static str), BTreeMap<usize, Cost>>;

impl Play<'_> {
    pub(crate) async fn rates(&mut self) -> Result<(), Box<dyn Error>> {
        let (loads, window) = (Load::selected()?, load::window()?);
        let mut candidates = Candidate::selected()?;
        candidates.retain(|candidate| self.candidates.has(candidate.name));
        // Each window pays for its own VACUUM. An autovacuum worker would charge it for the databases of other candidates.
        self.stage.autovacuum(false).await?;
        let costs = self.costs_at(&loads, window, &candidates).await;
        self.stage.autovacuum(true).await?;
        report::print(&loads, &candidates, &costs?);
        Ok(())
    }

    async fn costs_at(
        &mut self,
        loads: &[Load],
        window: Duration,
        candidates: &[Candidate],
    ) -> Result<Costs, Box<dyn Error>> {
        let mut scenes = Vec::new();
        for (n, candidate) in candidates.iter().enumerate() {
            let mut scene = self
                .scene_in(&format!("speed_rates_{n}"), candidate.name)
                .await?;
            meter::prepare(&mut scene).await?;
            scenes.push(scene);
        }
        self.stage.checkpoint().await?;
        // An unrecorded turn gives each table the size and statistics that it keeps from then on. It also takes the full-page writes
        // that follow the checkpoint.
        for (candidate, scene) in candidates.iter().zip(&mut scenes) {
            let second = Duration::from_secs(1);
            self.turn(*candidate, scene, &[Load::HIGHEST], second, 0)
                .await?;
        }
        let mut costs = Costs::new();
        for round in 0..self.rounds {
            eprintln!("rates: round {} of {}", round + 1, self.rounds);
            for loads in loads.chunks(LOADS_PER_TURN) {
                let mut turns: Vec<_> = candidates.iter().zip(&mut scenes).collect();
                if round % 2 == 1 {
                    turns.reverse();
                }
                for (candidate, scene) in turns {
                    let mut loads = loads.to_vec();
                    loads.retain(|load| !candidate.is_peer || load.arrivals == Arrivals::Random);
                    let measured = self.turn(*candidate, scene, &loads, window, round).await?;
                    for (load, cost) in loads.into_iter().zip(measured) {
                        costs
                            .entry((load, candidate.name))
                            .or_default()
                            .insert(round, cost);
                    }
                }
            }
        }
        Ok(costs)
    }

    /// Starts a candidate, and measures one window for each load.
    async fn turn(
        &self,
        candidate: Candidate,
        scene: &mut Scene,
        loads: &[Load],
        window: Duration,
        round: usize,
    ) -> Result<Vec<Cost>, Box<dyn Error>> {
        let measuring = async {
            let mut costs = Vec::new();
            if !loads.is_empty() {
                let mut meter = Meter::start(self, candidate, scene).await?;
                for load in loads {
                    costs.push(meter.measure(&load.schedule(window, round), window).await?);
                }
                meter.stop().await?;
            }
            Ok::<_, Box<dyn Error>>(costs)
        };
        let costs = measuring.await;
        costs.map_err(|error| format!("{} rates: {error}", candidate.name).into())
    }
}

impl Candidate {
    const fn new(name: &'static str, unsettled: &'static str) -> Self {
        Self {
            name,
            unsettled: Some(unsettled),
            baseline: None,
            is_peer: false,
        }
    }

    const fn peer(name: &'static str, unsettled: &'static str) -> Self {
        Self {
            is_peer: true,
            ..Self::new(name, unsettled)
        }
    }

    const fn beside(self, baseline: &'static str) -> Self {
        Self {
            baseline: Some(baseline),
            ..self
        }
    }

    /// The candidates that `SPEED_CANDIDATES` names, and their baselines.
    fn selected() -> Result<Vec<Self>, Box<dyn Error>> {
        let Ok(selection) = env::var("SPEED_CANDIDATES") else {
            return Ok(CANDIDATES.to_vec());
        };
        let mut names = vec![BUSINESS, NOTIFYING];
        for name in selection.split(',').map(str::trim) {
            let Some(candidate) = CANDIDATES.iter().find(|candidate| candidate.name == name) else {
                let known = CANDIDATES.map(|candidate| candidate.name).join(", ");
                return Err(
                    format!("SPEED_CANDIDATES names `{name}`, expected one of: {known}").into(),
                );
            };
            names.push(candidate.name);
            names.extend(candidate.baseline);
        }
        let selected = CANDIDATES
            .into_iter()
            .filter(|candidate| names.contains(&candidate.name));
        Ok(selected.collect())
    }
}

//! Runs the sides of each case in alternating rounds.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    process::Stdio,
};

use tokio::process::Command;

use crate::{
    Result,
    cases::{Case, Load, Side},
    database::Kind,
    meter::Sample,
    options::Options,
    report::{Report, Series},
};

/// A side, and the build that runs it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    side: Side,
    is_released: bool,
}

pub(crate) async fn run(arguments: &[&str]) -> Result {
    let options = Options::parse(arguments)?;
    let (mut report, mut failures) = (Report::default(), Vec::new());
    for case in &options.cases {
        for &kind in case
            .databases
            .iter()
            .filter(|kind| options.databases.contains(kind))
        {
            let pairs = pairs(&options, case, kind);
            let results = measure(&options, case, kind, &pairs, &mut failures).await;
            for (one, other) in pairs {
                let labels = [
                    case.name.into(),
                    kind.name().into(),
                    one.label(),
                    other.label(),
                ];
                report.add(labels, results.get(&one), results.get(&other));
            }
        }
    }
    if report.is_empty() {
        return Err("none of these cases runs on these databases; --help lists the cases".into());
    }
    report.print(options.rounds, options.scale);
    if failures.is_empty() {
        Ok(())
    } else {
        Err(failures.join("\n").into())
    }
}

/// The case's own pairs, and then each side of the library beside the same side of the release.
fn pairs(options: &Options, case: &Case, kind: Kind) -> Vec<(Candidate, Candidate)> {
    let has_peers = options.peers.is_some() && kind == Kind::Postgres;
    let own = case
        .pairs
        .iter()
        .filter(|(_, beside)| has_peers || !matches!(beside, Side::Peer(_)));
    let mut pairs = Vec::from_iter(
        own.map(|&(side, beside)| (Candidate::current(side), Candidate::current(beside))),
    );
    for candidate in candidates(&pairs) {
        if options.released.is_some() && matches!(candidate.side, Side::Library(_)) {
            pairs.push((
                candidate,
                Candidate {
                    is_released: true,
                    ..candidate
                },
            ));
        }
    }
    pairs
}

fn candidates(pairs: &[(Candidate, Candidate)]) -> BTreeSet<Candidate> {
    pairs
        .iter()
        .flat_map(|&(one, other)| [one, other])
        .collect()
}

/// A candidate that fails is left out of the later rounds and of the results, so that a long run still reports the others.
async fn measure(
    options: &Options<'_>,
    case: &Case,
    kind: Kind,
    pairs: &[(Candidate, Candidate)],
    failures: &mut Vec<String>,
) -> BTreeMap<Candidate, Series> {
    let mut results = BTreeMap::from_iter(
        candidates(pairs)
            .into_iter()
            .map(|candidate| (candidate, Series::default())),
    );
    for round in 0..options.rounds {
        eprintln!("{} on {}, round {}", case.name, kind.name(), round + 1);
        let mut trial = async |candidate: Candidate| {
            let sample = candidate.trial(options, case, kind, round).await;
            let failed = |error| {
                format!(
                    "{} on {}, {}: {error}",
                    case.name,
                    kind.name(),
                    candidate.label()
                )
            };
            sample.map_err(|error| failures.push(failed(error))).ok()
        };
        let business = match case.load {
            Load::Steady { .. } => trial(Candidate::current(Side::Business)).await,
            _ => Some(Sample::default()),
        };
        let Some(business) = business else {
            return BTreeMap::new();
        };
        // A machine that speeds up or slows down then favours no side.
        let mut turns = Vec::from_iter(results.keys().copied());
        if round % 2 == 1 {
            turns.reverse();
        }
        for candidate in turns {
            match trial(candidate).await {
                Some(sample) => results
                    .entry(candidate)
                    .or_default()
                    .insert(round, sample - business),
                None => drop(results.remove(&candidate)),
            }
        }
    }
    results
}

impl Candidate {
    fn current(side: Side) -> Self {
        Self {
            side,
            is_released: false,
        }
    }

    fn label(self) -> String {
        let build = if self.is_released { ", released" } else { "" };
        format!("{}{build}", self.side.name())
    }

    async fn trial(
        self,
        options: &Options<'_>,
        case: &Case,
        kind: Kind,
        round: usize,
    ) -> Result<Sample> {
        let program = match options.released {
            Some(released) if self.is_released => released.into(),
            _ => env::current_exe()?,
        };
        let child = Command::new(program)
            .args(["trial", case.name, kind.name(), self.side.name()])
            .args([round.to_string(), options.scale.to_string()])
            .args(options.peers)
            .stdout(Stdio::piped())
            .spawn()?;
        let output = child.wait_with_output().await?;
        if !output.status.success() {
            return Err("the trial failed with the error above".into());
        }
        String::from_utf8(output.stdout)?.parse()
    }
}

//! Applies mutants to a copy of the repository, and requires that their checks fail. Run it with `scripts/mutants`.

mod tree;

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    process::ExitCode,
    sync::Mutex,
    thread,
};

use anyhow::{Context as _, Result, ensure};
use outbox_mutants::{Combined, Mutant, load, repository};

use crate::tree::{Built, Check, Outcome, Tree};

const USAGE: &str = "usage: scripts/mutants [--jobs N] [PREFIX...]";

fn main() -> Result<ExitCode> {
    let mut prefixes: Vec<_> = env::args().skip(1).collect();
    // Many tests fail by waiting in vain, which needs no processor.
    let mut jobs = 8;
    if prefixes.first().is_some_and(|first| first == "--jobs") {
        jobs = prefixes
            .get(1)
            .and_then(|n| n.parse().ok())
            .filter(|n| *n > 0)
            .context(USAGE)?;
        prefixes.drain(..2);
    }
    let all = load()?;
    for prefix in &prefixes {
        ensure!(
            all.keys().any(|name| name.starts_with(prefix)),
            "no mutant's name begins with `{prefix}`\n{USAGE}"
        );
    }
    let mutants = all.iter().map(|(name, mutant)| (name.as_str(), mutant));
    let mutants: Vec<_> = mutants
        .filter(|(name, _)| {
            prefixes.is_empty() || prefixes.iter().any(|prefix| name.starts_with(prefix))
        })
        .collect();

    let target =
        env::var_os("CARGO_TARGET_DIR").map_or_else(|| repository().join("target"), Into::into);
    let folder = std::path::absolute(target.join("mutants"))?;
    fs::create_dir_all(&folder)?;
    let lock = fs::File::create(folder.join("lock"))?;
    lock.try_lock()
        .with_context(|| format!("another run uses {}", folder.display()))?;
    let run = Run {
        tree: Tree::new(&folder)?,
        jobs,
    };
    // All mutants are combined, not only the selected ones, so that runs with different prefixes share a build.
    let survivors = run.survivors(&mutants, &Combined::new(&all, repository())?)?;

    println!(
        "{} of {} mutants were caught",
        mutants.len() - survivors.len(),
        mutants.len()
    );
    if survivors.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!("not caught: {}", Vec::from_iter(survivors).join(" "));
    Ok(ExitCode::FAILURE)
}

struct Run {
    tree: Tree,
    jobs: usize,
}

/// A check, and the name of the mutant that it runs with, if any.
type Trial<'a> = (Check<'a>, Option<&'a str>);

impl Run {
    /// The mutants with a check that passes in spite of them, or that fails without them.
    fn survivors<'a>(
        &self,
        mutants: &[(&'a str, &'a Mutant)],
        combined: &Combined<'_>,
    ) -> Result<BTreeSet<&'a str>> {
        let (mut shared, mut separate) = (Vec::new(), Vec::new());
        for &(name, mutant) in mutants {
            let trials = checks(mutant).map(|check| (check, Some(name)));
            if combined.left_out.contains(name) {
                let files = mutant.mutated(repository())?.into_iter();
                let files = files.map(|(file, text)| (file.to_owned(), text));
                separate.push((name, files.collect(), Vec::from_iter(trials)));
            } else {
                shared.extend(trials);
            }
        }
        let names: Vec<_> = separate.iter().map(|(name, ..)| name).collect();
        println!("building; these mutants need a build of their own: {names:?}");
        self.tree.write(&combined.files)?;
        let all_checks = mutants.iter().flat_map(|(_, mutant)| checks(mutant));
        let built = self.tree.build(all_checks)?;

        // A check that fails without a mutant proves nothing.
        let baseline: Vec<_> = built.keys().map(|&check| (check, None)).collect();
        println!("running {} checks without a mutant", baseline.len());
        let broken = self.unexpected(&built, &baseline)?;
        let unproven = mutants
            .iter()
            .filter(|(_, mutant)| checks(mutant).any(|check| broken.contains(&(check, None))));
        let mut survivors: BTreeSet<_> = unproven.map(|(name, _)| *name).collect();

        let mut missed = self.unexpected(&built, &shared)?;
        for (name, files, trials) in separate {
            self.tree.write(&files)?;
            match self.tree.build(trials.iter().map(|(check, _)| *check)) {
                Ok(built) => missed.extend(self.unexpected(&built, &trials)?),
                Err(error) => {
                    println!("{name}: NOT CAUGHT, because {error:#}");
                    survivors.insert(name);
                }
            }
        }
        survivors.extend(missed.into_iter().filter_map(|(_, name)| name));
        Ok(survivors)
    }

    /// Runs the trials in parallel, and returns those that end unexpectedly.
    fn unexpected<'a>(
        &self,
        built: &BTreeMap<Check<'_>, Built<'_>>,
        trials: &[Trial<'a>],
    ) -> Result<Vec<Trial<'a>>> {
        let mut unexpected = Vec::new();
        // Cargo commands may run the compiler, which would take the processors from the tests that have leases to renew.
        let (tests, commands): (Vec<Trial<'a>>, _) = trials
            .iter()
            .partition(|(check, _)| matches!(check, Check::Test(_)));
        for (trials, jobs) in [(tests, self.jobs), (commands, 1)] {
            let queue = Mutex::new(trials.into_iter());
            let next = || queue.lock().expect("no job panics").next();
            let work = || -> Result<Vec<Trial<'a>>> {
                let mut unexpected = Vec::new();
                while let Some(trial) = next() {
                    if !self.ends_as_expected(&built[&trial.0], trial)? {
                        unexpected.push(trial);
                    }
                }
                Ok(unexpected)
            };
            thread::scope(|scope| -> Result<()> {
                for job in Vec::from_iter((0..jobs).map(|_| scope.spawn(work))) {
                    unexpected.extend(job.join().expect("no job panics")?);
                }
                Ok(())
            })?;
        }
        Ok(unexpected)
    }

    /// Whether a check passes without a mutant, or fails with one. Reports the result.
    fn ends_as_expected(&self, built: &Built<'_>, (check, mutant): Trial<'_>) -> Result<bool> {
        let (outcome, output) = self.tree.run(built, mutant)?;
        let problem = match (mutant, &outcome) {
            (None, Outcome::Passed) => return Ok(true),
            (Some(name), Outcome::Failed) => {
                // The reason shows whether the test noticed the fault itself, or only a side effect such as invalid SQL.
                println!("{name}: caught by {check}\n    {}", first_panic(&output));
                return Ok(true);
            }
            (None, _) => format!("{check} DOES NOT PASS without a mutant"),
            (Some(name), _) => format!("{name}: NOT CAUGHT by {check}"),
        };
        println!("{problem} ({outcome:?}):\n{}", last_lines(&output));
        Ok(false)
    }
}

fn checks(mutant: &Mutant) -> impl Iterator<Item = Check<'_>> {
    let tests = mutant.tests.iter().map(|test| Check::Test(test));
    tests.chain(mutant.cargo.iter().map(|command| Check::Cargo(command)))
}

/// The place and the start of the message of the first panic in the output of a test, on one line.
fn first_panic(output: &str) -> String {
    let (_, panic) = output.split_once(" panicked at ").unwrap_or_default();
    let lines = panic.lines().take_while(|line| !line.starts_with("note: "));
    let words: Vec<_> = lines.flat_map(str::split_whitespace).collect();
    words.join(" ").chars().take(300).collect()
}

fn last_lines(output: &str) -> String {
    let lines: Vec<_> = output.lines().collect();
    lines[lines.len().saturating_sub(40)..].join("\n")
}

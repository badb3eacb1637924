//! Applies mutants to copies of the repository, and requires that their checks fail. Run it with `scripts/mutants`.

mod tree;

use std::{collections::BTreeSet, env, fs, process::ExitCode, sync::Mutex, thread};

use anyhow::{Context as _, Result, ensure};
use outbox_mutants::{Mutant, load, repository};

use crate::tree::{Check, Outcome, Tree};

const USAGE: &str = "usage: scripts/mutants [--jobs N] [PREFIX...]";

fn main() -> Result<ExitCode> {
    let mut prefixes: Vec<_> = env::args().skip(1).collect();
    // Many tests fail by waiting in vain, so one job can compile while another one waits.
    let mut jobs = 2;
    if prefixes.first().is_some_and(|first| first == "--jobs") {
        jobs = prefixes
            .get(1)
            .and_then(|n| n.parse().ok())
            .filter(|n| *n > 0)
            .context(USAGE)?;
        prefixes.drain(..2);
    }
    let mut mutants = load()?;
    for prefix in &prefixes {
        ensure!(
            mutants.keys().any(|name| name.starts_with(prefix)),
            "no mutant's name begins with `{prefix}`\n{USAGE}"
        );
    }
    mutants.retain(|name, _| {
        prefixes.is_empty() || prefixes.iter().any(|prefix| name.starts_with(prefix))
    });

    let target =
        env::var_os("CARGO_TARGET_DIR").map_or_else(|| repository().join("target"), Into::into);
    let folder = std::path::absolute(target.join("mutants"))?;
    fs::create_dir_all(&folder)?;
    let lock = fs::File::create(folder.join("lock"))?;
    lock.try_lock()
        .with_context(|| format!("another run uses {}", folder.display()))?;
    let trees = (1..=mutants.len().min(jobs)).map(|job| Tree::copy(&folder.join(job.to_string())));
    let trees = trees.collect::<Result<Vec<_>>>()?;

    // A check that fails without a mutant would prove nothing.
    for check in mutants.values().flat_map(checks).collect::<BTreeSet<_>>() {
        let (outcome, output) = trees[0].run(check)?;
        ensure!(
            outcome == Outcome::Passed,
            "{check} does not pass without a mutant ({outcome:?}):\n{output}"
        );
    }

    let queue = Mutex::new(mutants.iter());
    let next = || queue.lock().expect("no job panics").next();
    let work = |tree: &Tree| -> Result<Vec<&str>> {
        let mut survivors = Vec::new();
        while let Some((name, mutant)) = next() {
            if !tree.with(mutant, || is_caught(tree, name, mutant))? {
                survivors.push(name.as_str());
            }
        }
        Ok(survivors)
    };
    let survivors = thread::scope(|scope| {
        let jobs: Vec<_> = trees
            .iter()
            .map(|tree| scope.spawn(|| work(tree)))
            .collect();
        jobs.into_iter()
            .map(|job| job.join().expect("no job panics"))
            .collect::<Result<Vec<_>>>()
    })?
    .concat();

    println!(
        "{} of {} mutants were caught",
        mutants.len() - survivors.len(),
        mutants.len()
    );
    if survivors.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!("not caught: {}", survivors.join(" "));
    Ok(ExitCode::FAILURE)
}

fn checks(mutant: &Mutant) -> impl Iterator<Item = Check<'_>> {
    let tests = mutant.tests.iter().map(|test| Check::Test(test));
    tests.chain(mutant.cargo.iter().map(|command| Check::Cargo(command)))
}

/// Whether every check of a mutant fails in a tree to which the mutant is applied.
fn is_caught(tree: &Tree, name: &str, mutant: &Mutant) -> Result<bool> {
    let mut caught = true;
    for check in checks(mutant) {
        let (outcome, output) = tree.run(check)?;
        if outcome == Outcome::Failed {
            println!("{name}: caught by {check}");
        } else {
            println!(
                "{name} ({}): NOT CAUGHT by {check} ({outcome:?}):\n{output}",
                mutant.breaks
            );
            caught = false;
        }
    }
    Ok(caught)
}

//! A copy of the repository with a target folder of its own, in which checks run.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use outbox_mutants::{Mutant, repository};

/// Seconds after which a cargo command is stopped. The first one builds all dependencies.
const TIME_LIMIT: &str = "1800";

/// The exit code of `timeout` when the time is up.
const TIMED_OUT: i32 = 124;

const CONFORMANCE: &str = "test -p outbox-tests --test conformance";

pub(crate) struct Tree {
    source: PathBuf,
    target: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Check<'a> {
    /// The conformance tests whose path contains this text.
    Test(&'a str),
    /// A cargo command.
    Cargo(&'a str),
}

/// How a check ended. Only `Failed` shows that the check catches a mutant.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Passed,
    Failed,
    FailedWithoutAnAssertion,
    DoesNotCompile,
    NoSuchTest,
    TimedOut,
}

impl Tree {
    /// Copies the working tree, with its uncommitted changes, into this target folder.
    pub(crate) fn copy(target: &Path) -> Result<Self> {
        // The path stays the same between runs, so that the compiler reuses its work.
        let source = target.join("tree");
        if source.exists() {
            fs::remove_dir_all(&source)?;
        }
        let listed = Command::new("git")
            .args([
                "ls-files",
                "-z",
                "--cached",
                "--others",
                "--exclude-standard",
            ])
            .current_dir(repository())
            .output()
            .context("starting git")?;
        ensure!(
            listed.status.success(),
            "git cannot list the files of the repository"
        );
        for file in String::from_utf8(listed.stdout)?.split_terminator('\0') {
            let (from, to) = (repository().join(file), source.join(file));
            if from.exists() {
                fs::create_dir_all(to.parent().context("a file has a folder")?)?;
                fs::copy(from, to)?;
            }
        }
        Ok(Self {
            source,
            target: target.to_owned(),
        })
    }

    /// Applies a mutant, runs `work`, and restores the files.
    pub(crate) fn with<T>(&self, mutant: &Mutant, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let mut originals = Vec::new();
        for (file, mutated) in mutant.mutated(&self.source)? {
            let path = self.source.join(file);
            originals.push((fs::read(&path)?, path.clone()));
            fs::write(path, mutated)?;
        }
        let result = work();
        for (original, path) in originals {
            fs::write(path, original)?;
        }
        result
    }

    /// Runs a check. Returns its outcome and the end of its output.
    pub(crate) fn run(&self, check: Check<'_>) -> Result<(Outcome, String)> {
        let (build, command) = match check {
            Check::Test(test) => (
                format!("{CONFORMANCE} --no-run"),
                format!("{CONFORMANCE} -- {test}"),
            ),
            Check::Cargo(command) => ("check -p outbox".to_owned(), command.to_owned()),
        };
        let (code, output) = self.cargo(&build)?;
        if code != Some(0) {
            return Ok((Outcome::DoesNotCompile, last_lines(&output)));
        }
        let (code, output) = self.cargo(&command)?;
        let outcome = match (code, check) {
            (Some(TIMED_OUT), _) => Outcome::TimedOut,
            (Some(0), Check::Test(_)) if output.contains("running 0 tests") => Outcome::NoSuchTest,
            (Some(0), _) => Outcome::Passed,
            (_, Check::Test(_)) if !output.contains(" panicked at tests/") => {
                Outcome::FailedWithoutAnAssertion
            }
            _ => Outcome::Failed,
        };
        Ok((outcome, last_lines(&output)))
    }

    fn cargo(&self, arguments: &str) -> Result<(Option<i32>, String)> {
        let mut arguments = arguments.split_whitespace();
        let ran = Command::new("timeout")
            .args([TIME_LIMIT, "cargo"])
            .args(arguments.next())
            // With this package, all commands share one build of the dependencies.
            .args(["-p", "outbox-workspace-hack"])
            .args(arguments)
            .current_dir(&self.source)
            .env("CARGO_TARGET_DIR", &self.target)
            .env("CARGO_INCREMENTAL", "1")
            .env("CARGO_PROFILE_DEV_DEBUG", "false")
            .output()
            .context("starting `timeout cargo`")?;
        let output = [ran.stderr, ran.stdout].concat();
        Ok((
            ran.status.code(),
            String::from_utf8_lossy(&output).into_owned(),
        ))
    }
}

impl fmt::Display for Check<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Test(test) => write!(f, "`{test}`"),
            Self::Cargo(command) => write!(f, "`cargo {command}`"),
        }
    }
}

fn last_lines(output: &str) -> String {
    let lines: Vec<_> = output.lines().collect();
    lines[lines.len().saturating_sub(40)..].join("\n")
}

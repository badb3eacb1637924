//! A copy of the repository with a target folder of its own, in which checks run.

use std::{
    collections::BTreeMap,
    fmt, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use outbox_mutants::{SELECTOR, repository};

/// Seconds after which a command is stopped. The first one builds all dependencies.
const TIME_LIMIT: &str = "1800";

/// The exit code of `timeout` when the time is up.
const TIMED_OUT: i32 = 124;

pub(crate) struct Tree {
    source: PathBuf,
    target: PathBuf,
    /// The working tree at the start of the run, with its uncommitted changes.
    originals: BTreeMap<String, Original>,
}

struct Original {
    content: Vec<u8>,
    permissions: fs::Permissions,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Check<'a> {
    /// The conformance tests whose path contains this text.
    Test(&'a str),
    /// A `cargo test` command.
    Cargo(&'a str),
}

/// A check whose programs are built.
pub(crate) enum Built<'a> {
    Test { program: PathBuf, filter: &'a str },
    Cargo(&'a str),
}

/// How a check ended. Only `Failed` shows that the check catches a mutant.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Passed,
    Failed,
    FailedWithoutAnAssertion,
    NoSuchTest,
    TimedOut,
}

impl Tree {
    /// Reads the working tree. The copy's path stays the same between runs, so that the compiler reuses its work.
    pub(crate) fn new(target: &Path) -> Result<Self> {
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
        let mut originals = BTreeMap::new();
        for file in String::from_utf8(listed.stdout)?.split_terminator('\0') {
            let path = repository().join(file);
            if path.exists() {
                let original = Original {
                    content: fs::read(&path)?,
                    permissions: path.metadata()?.permissions(),
                };
                originals.insert(file.to_owned(), original);
            }
        }
        Ok(Self {
            source: target.join("tree"),
            target: target.to_owned(),
            originals,
        })
    }

    /// Makes the copy equal to the working tree with these files replaced or added. A file that already has the right content keeps
    /// its modification time, so that cargo does not build it again.
    pub(crate) fn write(&self, changes: &BTreeMap<String, String>) -> Result<()> {
        let originals = self.originals.iter();
        let originals = originals.map(|(file, original)| (file, &original.content[..]));
        let changes = changes.iter().map(|(file, text)| (file, text.as_bytes()));
        let files: BTreeMap<_, _> = originals.chain(changes).collect();
        for (&file, &content) in &files {
            let path = self.source.join(file);
            if !fs::read(&path).is_ok_and(|old| old == content) {
                fs::create_dir_all(path.parent().context("a file has a folder")?)?;
                fs::write(&path, content)?;
            }
            if let Some(original) = self.originals.get(file) {
                fs::set_permissions(path, original.permissions.clone())?;
            }
        }
        let mut folders = vec![self.source.clone()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let path = entry?.path();
                let file = path.strip_prefix(&self.source)?.display().to_string();
                if path.is_dir() {
                    folders.push(path);
                } else if !files.contains_key(&file) {
                    fs::remove_file(path)?;
                }
            }
        }
        Ok(())
    }

    /// Builds the programs of these checks.
    pub(crate) fn build<'a>(
        &self,
        checks: impl IntoIterator<Item = Check<'a>>,
    ) -> Result<BTreeMap<Check<'a>, Built<'a>>> {
        let mut outputs = BTreeMap::new();
        let mut built = BTreeMap::new();
        for check in checks {
            let command = match check {
                Check::Test(test) => {
                    let program = program_of(test)?;
                    format!("test -p outbox-tests --test conformance-{program}")
                }
                Check::Cargo(command) => command.split(" -- ").next().unwrap_or(command).to_owned(),
            };
            if !outputs.contains_key(&command) {
                let (code, output) = run(&mut self.cargo(&format!("{command} --no-run")))?;
                ensure!(code == Some(0), "`cargo {command}` cannot build:\n{output}");
                outputs.insert(command.clone(), output);
            }
            let one = match check {
                Check::Test(filter) => {
                    // The last line is `Executable tests/conformance/main_relay.rs (PATH)`.
                    let line = outputs[&command].rsplit_once(".rs (");
                    let path = line.and_then(|(_, rest)| rest.trim_end().strip_suffix(')'));
                    let program = self.source.join(path.context("cargo names the program")?);
                    Built::Test { program, filter }
                }
                Check::Cargo(command) => Built::Cargo(command),
            };
            built.insert(check, one);
        }
        Ok(built)
    }

    /// Runs a check, with this mutant selected. Returns its outcome and its output.
    pub(crate) fn run(&self, check: &Built<'_>, mutant: Option<&str>) -> Result<(Outcome, String)> {
        let mut command = match check {
            Built::Test { program, filter } => {
                let mut command = limited();
                command.arg(program).args([filter, "--include-ignored"]);
                command.current_dir(self.source.join("tests"));
                command
            }
            Built::Cargo(command) => {
                let (build, filters) = command.split_once(" -- ").unwrap_or((command, ""));
                self.cargo(&format!("{build} -- --include-ignored {filters}"))
            }
        };
        let (code, output) = run(command.envs(mutant.map(|name| (SELECTOR, name))))?;
        let assertion = match check {
            Built::Test { .. } => " panicked at tests/",
            Built::Cargo(_) => "test result: FAILED",
        };
        let outcome = match code {
            Some(TIMED_OUT) => Outcome::TimedOut,
            Some(0) if !output.contains(" ... ok") => Outcome::NoSuchTest,
            Some(0) => Outcome::Passed,
            _ if output.contains(assertion) => Outcome::Failed,
            _ => Outcome::FailedWithoutAnAssertion,
        };
        Ok((outcome, output))
    }

    fn cargo(&self, arguments: &str) -> Command {
        let mut arguments = arguments.split_whitespace();
        let mut command = limited();
        command
            .arg("cargo")
            .args(arguments.next())
            // With these packages, all commands share one build of the library and its dependencies.
            .args(["-p", "outbox-tests", "-p", "outbox-workspace-hack"])
            .args(arguments)
            .current_dir(&self.source)
            .env("CARGO_TARGET_DIR", &self.target)
            .env("CARGO_TERM_COLOR", "never")
            .env("CARGO_INCREMENTAL", "1");
        command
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

/// The program of the conformance suite that has the test's folder.
fn program_of(test: &str) -> Result<&'static str> {
    let folder = test.split("::").next().unwrap_or(test);
    let has_folder = |program: &&str| {
        let root = repository().join(format!("tests/tests/conformance/main_{program}.rs"));
        fs::read_to_string(root).is_ok_and(|root| root.contains(&format!("mod {folder};")))
    };
    let program = ["operate", "publish", "relay"].into_iter().find(has_folder);
    program.with_context(|| format!("no program of the conformance suite has `{test}`"))
}

/// A command that runs its arguments under the time limit, with no mutant selected.
fn limited() -> Command {
    let mut command = Command::new("timeout");
    command.arg(TIME_LIMIT);
    command.env_remove(SELECTOR).env("RUST_BACKTRACE", "0");
    command
}

fn run(command: &mut Command) -> Result<(Option<i32>, String)> {
    let ran = command.output().context("starting `timeout`")?;
    let output = [ran.stderr, ran.stdout].concat();
    Ok((
        ran.status.code(),
        String::from_utf8_lossy(&output).into_owned(),
    ))
}

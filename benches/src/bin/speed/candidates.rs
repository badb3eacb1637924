//! The programs that take part.

use std::{error::Error, path::PathBuf, process::Stdio};

use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
};

/// Where the programs are.
pub(crate) struct Candidates {
    ours: PathBuf,
    /// Those of others, unless they are left out.
    peers: Option<PathBuf>,
    /// Ours as another commit has them, if one is to be compared.
    earlier: Option<PathBuf>,
}

/// A running candidate that answers each line of JSON with another.
pub(crate) struct Process {
    child: Child,
    requests: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
}

/// Begins the names of those.
const EARLIER: &str = "earlier ";

/// Ours and the hand-written ones.
const OURS: [&str; 25] = [
    "by-hand",
    "by-hand-notifying",
    "fleet-ordered",
    "fleet-enum",
    "fleet-mixed",
    "fleet-mixed-320",
    "fleet-one",
    "fleet-plain",
    "floor",
    "floor-polling",
    "floor-two-claimers",
    "statements-only",
    "in-turn",
    "minimal",
    "minimal-notifying",
    "minimal-polling",
    "orders-only",
    "outbox",
    "outbox-default",
    "outbox-max-delay",
    "outbox-one-tenant",
    "outbox-ordered",
    "outbox-ordered-one-key",
    "outbox-ordered-stuck-key",
    "outbox-silent",
];

impl Candidates {
    /// `benches/speed` says where they are.
    pub(crate) fn find() -> Result<Self, Box<dyn Error>> {
        let path = |name: &str| std::env::var_os(name).map(PathBuf::from);
        let missing = |name: &str| format!("{name} is not set: run this by benches/speed");
        Ok(Self {
            ours: path("SPEED_CANDIDATE").ok_or_else(|| missing("SPEED_CANDIDATE"))?,
            peers: path("SPEED_PEERS"),
            earlier: path("SPEED_EARLIER"),
        })
    }

    /// Whether it can be run here.
    pub(crate) fn has(&self, name: &str) -> bool {
        match name.starts_with(EARLIER) {
            true => self.earlier.is_some(),
            false => self.peers.is_some() || OURS.contains(&name),
        }
    }

    fn command(&self, name: &str, words: &[&str]) -> Command {
        let (name, ours) = match (name.strip_prefix(EARLIER), &self.earlier) {
            (Some(name), Some(earlier)) => (name, earlier),
            _ => (name, &self.ours),
        };
        let mut command = match &self.peers {
            Some(peers) if !OURS.contains(&name) => Command::new(peers),
            _ => Command::new(ours),
        };
        command
            .arg(name)
            .args(words)
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        command.kill_on_drop(true);
        command
    }

    /// Starts one; `JOB URL [ARGUMENTS]`.
    pub(crate) fn start(&self, name: &str, words: &[&str]) -> Result<Child, Box<dyn Error>> {
        Ok(self.command(name, words).spawn()?)
    }

    /// Starts one whose job reads from standard input.
    pub(crate) fn start_with_input(
        &self,
        name: &str,
        words: &[&str],
    ) -> Result<Process, Box<dyn Error>> {
        let mut child = self.command(name, words).stdin(Stdio::piped()).spawn()?;
        Ok(Process {
            requests: child.stdin.take().ok_or("no standard input")?,
            answers: BufReader::new(child.stdout.take().ok_or("no standard output")?).lines(),
            child,
        })
    }

    /// Lets one do a job, and reads its answer.
    pub(crate) async fn run(&self, name: &str, words: &[&str]) -> Result<Value, Box<dyn Error>> {
        let child = self.start(name, words)?;
        answer(child)
            .await
            .map_err(|error| format!("{name} {}: {error}", words.join(" ")).into())
    }
}

impl Process {
    pub(crate) async fn ask(&mut self, request: Value) -> Result<Value, Box<dyn Error>> {
        let line = format!("{request}\n");
        self.requests.write_all(line.as_bytes()).await?;
        let answer = self.answers.next_line().await?;
        let answer = answer.ok_or("the process ended without an answer")?;
        Ok(serde_json::from_str(&answer)?)
    }

    pub(crate) async fn stop(mut self) -> Result<(), Box<dyn Error>> {
        drop(self.requests);
        match self.child.wait().await? {
            status if status.success() => Ok(()),
            status => Err(format!("the process failed: {status}").into()),
        }
    }
}

/// Waits for the end of one, and reads its answer.
pub(crate) async fn answer(child: Child) -> Result<Value, Box<dyn Error>> {
    let output = child.wait_with_output().await?;
    if !output.status.success() {
        return Err(format!("it failed: {}", output.status).into());
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

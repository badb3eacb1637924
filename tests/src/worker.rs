//! Child processes: relays that can be killed, publishers with another clock, migrators.

use std::{
    fmt,
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};

use crate::{
    Db,
    log::{self, Entry},
    wait::{SAFE_LEASE, millis, secs},
};

/// How to start child processes on one database. They share one log file.
#[derive(Debug)]
pub struct Workers {
    binary: String,
    address: String,
    folder: tempfile::TempDir,
    /// Additional environment variables for the processes.
    variables: Vec<(String, String)>,
}

/// A running child process; killed when dropped.
pub struct Worker(Child);

/// The settings of a relay in a child process.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[expect(
    missing_docs,
    reason = "the fields are the builder's settings of the same names"
)]
pub struct Settings {
    pub lease: Duration,
    pub max_attempts: u32,
    pub concurrency: usize,
    pub window: usize,
    pub poll_interval: Duration,
    pub store_timeout: Duration,
    /// Whether the relay listens for notifications.
    pub listener: bool,
    /// Whether the relay has the router `MIXED` instead of `ALL`.
    pub serves_ordered_tasks: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            lease: SAFE_LEASE,
            max_attempts: 10,
            concurrency: 64,
            window: 256,
            poll_interval: millis(50),
            store_timeout: secs(10),
            listener: false,
            serves_ordered_tasks: false,
        }
    }
}

/// The message's name that makes the worker's handler abort the process.
pub const POISON: &str = "poison";

/// The message's name that makes the worker's handler never return.
pub const HOLD: &str = "hold";

impl Workers {
    /// Child processes of this binary, which a test knows as `env!("CARGO_BIN_EXE_worker")`.
    ///
    /// # Panics
    ///
    /// If a temporary folder cannot be created.
    #[must_use]
    pub fn new(binary: &str, db: &Db) -> Self {
        Self::at(binary, db.address())
    }

    /// Like [`new`](Self::new), on a database that they reach by another address, such as a proxy's.
    ///
    /// # Panics
    ///
    /// If a temporary folder cannot be created.
    #[must_use]
    pub fn at(binary: &str, address: String) -> Self {
        let folder = tempfile::Builder::new()
            .prefix("outbox-worker")
            .tempdir()
            .expect("a temporary folder");
        Self {
            binary: binary.to_owned(),
            address,
            folder,
            variables: Vec::new(),
        }
    }

    /// Adds a variable to the processes' environment.
    #[must_use]
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.variables.push((name.to_owned(), value.to_owned()));
        self
    }

    /// The file in which the handlers of all processes write.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }

    fn spawn(&self, prefix: &[&str], role: &str, arguments: &[String]) -> Worker {
        let words: Vec<&str> = prefix
            .iter()
            .copied()
            .chain([&*self.binary, role, &self.address])
            .collect();
        let (program, rest) = words.split_first().expect("there is the binary");
        let child = Command::new(program)
            .args(rest)
            .args(arguments)
            // A process with a fake clock keeps its real timers.
            .envs(self.variables.iter().map(|(name, value)| (name, value)))
            .env("DONT_FAKE_MONOTONIC", "1")
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
            // The child exits when this pipe closes, in case the test ends without a chance to kill it.
            .stdin(Stdio::piped())
            // `faketime` runs the program as its own child, so the whole process group has to be killed.
            .process_group(0)
            .spawn()
            .unwrap_or_else(|error| panic!("{program}: {error}"));
        Worker(child)
    }

    fn relay_with(&self, prefix: &[&str], settings: &Settings) -> Worker {
        let settings = serde_json::to_string(settings).expect("settings are JSON");
        let log = self.log().display().to_string();
        self.spawn(prefix, "relay", &[log, settings])
    }

    /// A process that runs a relay until it is killed.
    #[must_use]
    pub fn relay(&self, settings: &Settings) -> Worker {
        self.relay_with(&[], settings)
    }

    /// A relay whose process clock is one hour ahead.
    #[must_use]
    pub fn relay_an_hour_ahead(&self, settings: &Settings) -> Worker {
        self.relay_with(&["faketime", "-f", "+1h"], settings)
    }

    /// A process that drains `MIXED` with the default limits, and aborts if it needs more than this much memory.
    #[must_use]
    pub fn drain_within(&self, bytes: usize) -> Worker {
        let log = self.log().display().to_string();
        let limited = format!("ulimit -d {} && exec \"$@\"", bytes / 1024);
        self.spawn(&["/bin/sh", "-c", &limited, "sh"], "defaults", &[log])
    }

    /// A process of any role that the binary knows.
    #[must_use]
    pub fn start(&self, role: &str, arguments: &[String]) -> Worker {
        self.spawn(&[], role, arguments)
    }

    /// A process that migrates.
    #[must_use]
    pub fn migrator(&self) -> Worker {
        self.spawn(&[], "migrate", &[])
    }

    /// A process that publishes one task, with its clock one hour ahead.
    #[must_use]
    pub fn publisher_an_hour_ahead(&self, name: &str, delay: Duration) -> Worker {
        self.spawn(
            &["faketime", "-f", "+1h"],
            "publish",
            &[name.to_owned(), delay.as_millis().to_string()],
        )
    }

    /// What the handlers of all processes have logged.
    #[must_use]
    pub fn entries(&self) -> Vec<Entry> {
        log::read(&self.log())
    }

    /// The log lines that record a handler's start.
    #[must_use]
    pub fn starts(&self) -> Vec<Entry> {
        self.entries()
            .into_iter()
            .filter(|entry| entry.start)
            .collect()
    }
}

impl Worker {
    /// The process id.
    #[must_use]
    pub fn process(&self) -> u32 {
        self.0.id()
    }

    /// Kills it, as a crash of the machine would.
    pub fn kill(mut self) {
        self.end();
    }

    /// Suspends the process without warning, as a pause of the machine would.
    pub fn pause(&self) {
        self.signal("-STOP");
    }

    /// Resumes the process.
    pub fn resume(&self) {
        self.signal("-CONT");
    }

    fn signal(&self, name: &str) {
        signal(name, -i64::from(self.0.id()));
    }

    /// Waits for the process to exit.
    ///
    /// # Panics
    ///
    /// If that takes longer than `timeout`.
    pub async fn ended(&mut self, timeout: Duration) -> ExitStatus {
        let start = Instant::now();
        loop {
            if let Some(status) = self.0.try_wait().expect("the child can be waited for") {
                return status;
            }
            assert!(
                start.elapsed() < timeout,
                "the child process still runs after {timeout:?}"
            );
            tokio::time::sleep(millis(10)).await;
        }
    }

    /// The process's memory use, in KiB.
    ///
    /// # Panics
    ///
    /// If the system cannot report it.
    #[must_use]
    pub fn memory(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.0.id()))
            .expect("the process runs, on Linux");
        let line = status.lines().find(|line| line.starts_with("VmRSS:"));
        let words = line.and_then(|line| line.split_whitespace().nth(1));
        words
            .and_then(|kib| kib.parse().ok())
            .expect("the process has memory")
    }

    /// Whether it still runs.
    ///
    /// # Panics
    ///
    /// If the system cannot report it.
    pub fn runs(&mut self) -> bool {
        self.0
            .try_wait()
            .expect("the child can be waited for")
            .is_none()
    }

    fn end(&mut self) {
        // The process may already have exited, which is fine.
        if self.runs() {
            self.signal("-KILL");
        }
        let _ = self.0.wait();
        // `faketime` leaves these files behind when it is killed, and would then fail to start in a process with the same id.
        for name in ["sem.faketime_sem_", "faketime_shm_"] {
            let _ = std::fs::remove_file(format!("/dev/shm/{name}{}", self.0.id()));
        }
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Worker").field(&self.0.id()).finish()
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.end();
    }
}

/// Sends a signal to a process, or to a process group if the number is negative.
///
/// # Panics
///
/// If there is no such process, or it is not ours.
pub fn signal(name: &str, process: i64) {
    // Use the shell's builtin, because the `kill` program is not installed on every machine.
    let sent = Command::new("/bin/sh")
        .args(["-c", "kill \"$0\" \"$1\"", name])
        .arg(process.to_string())
        .status()
        .expect("the shell runs");
    assert!(sent.success(), "kill {name} {process}: {sent}");
}

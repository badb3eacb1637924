//! Non-database servers that a test starts for itself.

use std::{
    net::{TcpListener, UdpSocket},
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

use crate::Db;

/// The variable that tells a test that it was restarted in a child process, and carries its arguments.
const AGAIN: &str = "OUTBOX_TEST_AGAIN";

/// A program that ends with its test.
#[derive(Debug)]
pub struct Process(Child);

/// Reserves a free loopback port. No connection and no other test gets it before a server has bound it.
///
/// # Panics
///
/// If there is none.
#[must_use]
pub fn free_port() -> u16 {
    // Below the range of ephemeral ports.
    const PORTS: std::ops::Range<u32> = 10_000..20_000;
    static ASKED: AtomicU32 = AtomicU32::new(0);
    let mut ports = PORTS.map(|_| {
        let asked = ASKED.fetch_add(1, Relaxed);
        let next = std::process::id().wrapping_mul(61).wrapping_add(asked);
        u16::try_from(PORTS.start + next % PORTS.len() as u32).expect("small")
    });
    // Tests in other processes may try the same port before its server listens. The UDP port of that number serves as a lock,
    // which the system releases when this process ends.
    let reserve = |port: u16| {
        let lock = UdpSocket::bind(("127.0.0.1", port)).ok()?;
        TcpListener::bind(("127.0.0.1", port)).ok()?;
        std::mem::forget(lock);
        Some(port)
    };
    ports.find_map(reserve).expect("a free port")
}

impl Process {
    /// Starts the command with its output discarded.
    ///
    /// # Panics
    ///
    /// If the program does not exist. `scripts/setup` and `scripts/test` provide the programs that the tests start.
    #[must_use]
    pub fn start(command: &mut Command) -> Self {
        let started = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        Self(started.unwrap_or_else(|error| panic!("{command:?}: {error}")))
    }

    /// The process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Suspends the process until [`thaw`](Self::thaw), leaving its connections open.
    pub fn freeze(&self) {
        self.signal("-STOP");
    }

    /// Resumes the process.
    pub fn thaw(&self) {
        self.signal("-CONT");
    }

    /// Sends the signal that makes many servers reload their configuration.
    pub fn reload(&self) {
        self.signal("-HUP");
    }

    fn signal(&self, signal: &str) {
        crate::worker::signal(signal, self.id().into());
    }

    /// Asks the process to exit, and waits until it has.
    pub fn end(&mut self) {
        self.signal("-TERM");
        let _ = self.0.wait();
    }

    /// Kills the process at once, to simulate a crash.
    pub fn kill(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl From<Child> for Process {
    fn from(child: Child) -> Self {
        Self(child)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Runs the current test in a process of its own, and returns `true` once it has passed there. In that process, it returns `false`.
/// `cargo test` runs many tests in one process, so a test that changes global state begins with
/// `if has_run_in_own_process() { return; }`.
///
/// # Panics
///
/// If the test fails in the other process.
#[must_use]
pub fn has_run_in_own_process() -> bool {
    const OWN_PROCESS: &str = "OUTBOX_TEST_OWN_PROCESS";
    if std::env::var_os(OWN_PROCESS).is_some() {
        return false;
    }
    let thread = std::thread::current();
    let test = thread.name().expect("a test's thread has its name");
    let ran = Command::new(std::env::current_exe().expect("a program"))
        .args([test, "--exact", "--include-ignored"])
        .env(OWN_PROCESS, "1")
        .output()
        .expect("the test program starts");
    let output = [ran.stdout, ran.stderr].concat();
    let output = String::from_utf8_lossy(&output);
    assert!(
        ran.status.success() && output.contains(" 1 passed;"),
        "{output}"
    );
    true
}

/// Runs this test once more, in a process that can be killed. There [`told`] returns the database and the port.
///
/// # Panics
///
/// If the process can't be started.
#[must_use]
pub fn again(test: &str, db: &Db, port: u16) -> Process {
    let program = std::env::current_exe().expect("a program");
    Process::start(
        Command::new(program)
            .args([test, "--exact", "--include-ignored"])
            .env(AGAIN, format!("{port} {}", db.address()))
            // The child exits when this pipe closes, in case the test ends without a chance to kill it.
            .stdin(Stdio::piped()),
    )
}

/// The arguments of the [`again`] call that started this process, or `None` in a test that was started normally.
///
/// # Panics
///
/// If somebody else has set the variable.
pub async fn told() -> Option<(Db, u16)> {
    let told = std::env::var(AGAIN).ok()?;
    std::thread::spawn(|| {
        // The test never writes to standard input. Treat an error as end of input.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        std::process::exit(1);
    });
    let (port, address) = told.split_once(' ').expect("two words");
    Some((Db::open(address).await, port.parse().expect("a port")))
}

/// A server that speaks SNS, SQS and S3 at this port, for any credentials.
///
/// # Panics
///
/// If `scripts/test` has not provided the server's location.
#[must_use]
pub fn aws(port: u16) -> Process {
    aws_with(port, &[])
}

/// The same server, with custom settings.
///
/// # Panics
///
/// If `scripts/test` has not provided the server's location.
#[must_use]
pub fn aws_with(port: u16, settings: &[(&str, &str)]) -> Process {
    let packages = std::env::var("OUTBOX_TEST_MINISTACK").expect("run this by scripts/test");
    Process::start(
        Command::new("python3")
            .arg(format!("{packages}/bin/ministack"))
            .env("PYTHONPATH", &packages)
            .env("BIND_HOST", "127.0.0.1")
            .env("MINISTACK_HOST", "127.0.0.1")
            .env("GATEWAY_PORT", port.to_string())
            .env("SERVICES", "sns,sqs,s3")
            .env("IOT_MTLS_ENABLED", "0")
            .env("SFTP_ENABLED", "0")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .envs(settings.iter().copied()),
    )
}

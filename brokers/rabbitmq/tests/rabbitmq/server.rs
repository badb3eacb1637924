//! A RabbitMQ server that a test starts, controls and kills.

use std::{
    ffi::OsStr,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use lapin::{Connection, ConnectionProperties};
use outbox_tests::{
    eventually,
    process::{Process, free_port},
    wait::{millis, secs},
};

fn server_program() -> PathBuf {
    let chosen = std::env::var_os("OUTBOX_TEST_RABBITMQ");
    chosen.map_or_else(
        || "/usr/lib/rabbitmq/bin/rabbitmq-server".into(),
        PathBuf::from,
    )
}

/// Looks for the program in the server's directory first, because a standalone installation keeps its Erlang there.
fn installed(program: impl AsRef<OsStr>) -> Command {
    let beside = server_program().with_file_name("");
    let system = std::env::var_os("PATH").unwrap_or_default();
    let path = std::iter::once(beside).chain(std::env::split_paths(&system));
    let mut command = Command::new(program);
    command.env("PATH", std::env::join_paths(path).expect("a search path"));
    command
}

/// Erlang flags that save CPU time: a single scheduler that is not bound to a core, and no busy waiting.
const FRUGAL: &str = "+S 1 +stbt u +sbwt none +sbwtdcpu none +sbwtdio none";

/// A server with its own directory and its own Erlang port mapper (`epmd`).
pub(crate) struct Server {
    folder: tempfile::TempDir,
    pub(crate) ports: [u16; 3],
    /// The port mapper, which is stopped after the server. The nodes of a cluster share that of the first.
    _register: Option<Process>,
    pub(crate) process: Child,
}

fn start(folder: &Path, ports: [u16; 3]) -> Child {
    std::fs::write(folder.join("plugins"), "[].").expect("a file");
    let settings = "max_message_size = 20000000\n";
    std::fs::write(folder.join("rabbitmq.conf"), settings).expect("a file");
    command(server_program(), folder, ports)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        // The script starts child processes, which must be killed with it.
        .process_group(0)
        .spawn()
        .expect("rabbitmq-server, which scripts/setup installs")
}

/// Builds a command that runs one of RabbitMQ's programs for the server in `folder`.
fn command(
    program: impl AsRef<OsStr>,
    folder: &Path,
    [port, of_the_node, of_the_register]: [u16; 3],
) -> Command {
    let within = |name: &str| folder.join(name);
    let mut command = installed(program);
    command
        .env("HOME", folder)
        .env("RABBITMQ_NODENAME", format!("outbox{port}@localhost"))
        .env("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1")
        .env("RABBITMQ_NODE_PORT", port.to_string())
        .env("RABBITMQ_DIST_PORT", of_the_node.to_string())
        .env("ERL_EPMD_ADDRESS", "127.0.0.1")
        .env("ERL_EPMD_PORT", of_the_register.to_string())
        .env(
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
            format!("{FRUGAL} -kernel inet_dist_use_interface {{127,0,0,1}}"),
        )
        .env("RABBITMQ_CTL_ERL_ARGS", FRUGAL)
        .env("RABBITMQ_MNESIA_BASE", within("mnesia"))
        .env("RABBITMQ_LOG_BASE", within("log"))
        .env("RABBITMQ_PID_FILE", within("pid"))
        .env("RABBITMQ_CONFIG_FILE", within("rabbitmq"))
        .env("RABBITMQ_CONF_ENV_FILE", within("none"))
        .env("RABBITMQ_ENABLED_PLUGINS_FILE", within("plugins"));
    command
}

impl Server {
    pub(crate) async fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let ports = [(); 3].map(|()| free_port());
        let register = Process::start(installed("epmd").args([
            "-address",
            "127.0.0.1",
            "-port",
            &ports[2].to_string(),
        ]));
        Self::start(folder, ports, Some(register)).await
    }

    /// Starts another node, which joins this one's cluster.
    pub(crate) async fn join(&self) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let [ours, theirs] =
            [&self.folder, &folder].map(|folder| folder.path().join(".erlang.cookie"));
        std::fs::copy(ours, theirs).expect("a cookie");
        let node = Self::start(folder, [free_port(), free_port(), self.ports[2]], None).await;
        let join = format!("join_cluster outbox{}@localhost", self.ports[0]);
        for words in ["stop_app", &join, "start_app"] {
            node.control(words).await;
        }
        node
    }

    async fn start(folder: tempfile::TempDir, ports: [u16; 3], register: Option<Process>) -> Self {
        let process = start(folder.path(), ports);
        let server = Self {
            folder,
            ports,
            _register: register,
            process,
        };
        server.answers().await;
        server
    }

    pub(crate) fn address(&self) -> String {
        format!("amqp://127.0.0.1:{}", self.ports[0])
    }

    async fn answers(&self) {
        let address = self.address();
        let connects = async || {
            // Each attempt starts threads, which would take processor time from the server.
            tokio::time::sleep(millis(250)).await;
            let connected = Connection::connect(&address, ConnectionProperties::default());
            // A server that is starting may accept a connection and never respond on it.
            let connected = tokio::time::timeout(secs(5), connected).await;
            connected.is_ok_and(|connected| connected.is_ok())
        };
        // Erlang starts very slowly on a busy machine.
        eventually(secs(300), connects, |answers| *answers).await;
    }

    /// Runs `rabbitmqctl` with the given space-separated arguments.
    pub(crate) async fn control(&self, words: &str) {
        let mut command = command("rabbitmqctl", self.folder.path(), self.ports);
        command.args(words.split(' '));
        let done = tokio::process::Command::from(command).output().await;
        let done = done.expect("rabbitmqctl, which scripts/setup installs");
        assert!(done.status.success(), "{words}: {done:?}");
    }

    pub(crate) fn kill(&mut self) {
        let group = format!("-{}", self.process.id());
        let _ = Command::new("kill").args(["-KILL", "--", &group]).status();
        let _ = self.process.wait();
    }

    pub(crate) async fn restart(&mut self) {
        self.process = start(self.folder.path(), self.ports);
        self.answers().await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

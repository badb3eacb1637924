//! The web page behind a reverse proxy. The tests send the requests that a proxy would.

mod access;
#[cfg(feature = "brokers")]
mod relay;
mod settings;
mod socket;

use std::{fs::Permissions, os::unix::fs::PermissionsExt as _};

use outbox_tests::{
    Db, eventually,
    process::free_port,
    wait::{LONG, within},
    worker::signal,
};
use tempfile::TempDir;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
    process::{Child, Command},
};

use crate::{Ran, command, run_with};

const SECRET: &str = "hunter2-hunter2-hunter2-hunter2-";
const REQUIRED: &str =
    "[web.proxy]\nhosts = ['ops.test', 'other.test:8443']\nuser_header = 'X-User'\n";

/// The command's working directory, with its configuration file.
struct Folder(TempDir);

impl Folder {
    fn with(config: &str) -> Self {
        let folder = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir();
        let folder = Self(folder.expect("a folder"));
        folder.write("outbox.toml", config);
        folder
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.0.path().join(name), text).expect("writes");
    }

    fn command(&self, db: &Db, args: &[&str]) -> Command {
        let mut command = command(db, args);
        command
            .args(["--config", "outbox.toml", "--as", "the-service"])
            .envs([("SECRET", SECRET), ("SHORT", &SECRET[..31])])
            .current_dir(self.0.path());
        command
    }

    fn start(&self, db: &Db, subcommand: &str) -> Child {
        self.command(db, &[subcommand]).spawn().expect("starts")
    }

    async fn run(&self, db: &Db, args: &[&str]) -> Ran {
        within(LONG, run_with(self.command(db, args), args, "")).await
    }
}

/// A process that serves the page on a port.
struct Site {
    process: Child,
    port: u16,
    _folder: Folder,
}

impl Site {
    async fn start(db: &Db, subcommand: &str, more: &str) -> Self {
        let port = free_port();
        let folder = Folder::with(&format!(
            "{REQUIRED}listen = '127.0.0.1:{port}'\nsecret = '${{SECRET}}'\n{more}"
        ));
        let process = folder.start(db, subcommand);
        eventually(
            LONG,
            || TcpStream::connect(("127.0.0.1", port)),
            Result::is_ok,
        )
        .await
        .expect("listens");
        Self {
            process,
            port,
            _folder: folder,
        }
    }

    async fn get(&self, path: &str, headers: &str) -> Answer {
        send(self.port, &format!("GET {path}"), headers, "").await
    }

    /// Submits a form from the page's own origin, with the token of a previous visit.
    async fn post(&self, path: &str, headers: &str, fields: &str) -> Answer {
        let (headers, token) = self.form(path, headers).await;
        send(
            self.port,
            &format!("POST {path}"),
            &headers,
            &format!("token={token}&{fields}"),
        )
        .await
    }

    /// Returns the headers and the token of a valid form.
    async fn form(&self, path: &str, headers: &str) -> (String, String) {
        let visit = self.get(path, headers).await;
        let token = visit.between("outbox_form=", ";").to_owned();
        let kind = "Content-Type: application/x-www-form-urlencoded";
        (
            format!("{headers}\n{kind}\nOrigin: https://ops.test\nCookie: outbox_form={token}"),
            token,
        )
    }
}

/// The headers that the proxy sends for this user.
fn user(name: &str) -> String {
    format!("Host: ops.test\nX-Outbox-Secret: {SECRET}\nX-User: {name}")
}

/// A whole HTTP response.
struct Answer(String);

impl Answer {
    /// Asserts the status.
    #[track_caller]
    fn is(self, status: u16) -> Self {
        assert_eq!(self.between(" ", " "), status.to_string(), "{}", self.0);
        self
    }

    #[track_caller]
    fn between(&self, start: &str, end: &str) -> &str {
        let (_, rest) = self.0.split_once(start).expect(&self.0);
        rest.split_once(end).expect(&self.0).0
    }
}

async fn send(port: u16, line: &str, headers: &str, body: &str) -> Answer {
    let stream = TcpStream::connect(("127.0.0.1", port)).await;
    exchange(stream.expect("connects"), line, headers, body).await
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    line: &str,
    headers: &str,
    body: &str,
) -> Answer {
    let (headers, length) = (headers.replace('\n', "\r\n"), body.len());
    let request = format!("{line} HTTP/1.0\r\n{headers}\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(request.as_bytes()).await.expect("sent");
    let mut answer = String::new();
    within(LONG, stream.read_to_string(&mut answer))
        .await
        .expect("an answer");
    assert!(!answer.contains("hunter2"), "{answer}");
    Answer(answer)
}

/// Sends SIGTERM, and asserts a clean exit and an output without the secret.
async fn stop(process: Child) {
    signal("-TERM", process.id().expect("it runs").into());
    let output = within(LONG, process.wait_with_output())
        .await
        .expect("ends");
    assert!(
        output.status.success() && !format!("{output:?}").contains("hunter2"),
        "{output:?}"
    );
}

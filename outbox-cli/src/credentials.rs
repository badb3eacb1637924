//! Gets the database's password for each new connection. Errors never quote the file or the program's output.

use std::{path::PathBuf, process::Stdio, time::Duration};

use outbox::relay::{Credentials, Login};
use outbox_contracts::file;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use sqlx::{ConnectOptions as _, postgres::PgConnectOptions};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    process::{Child, Command},
};

use crate::{args, failure::Failure, url};

/// Leaves a relay time to connect, within its default timeouts.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The size limit of the file or the output. A provider's token has a few thousand bytes.
const MAX_BYTES: u64 = 64 * 1024;

#[derive(Clone)]
pub(crate) struct PasswordSource {
    origin: Origin,
    pub(crate) is_cleartext: bool,
}

#[derive(Clone)]
enum Origin {
    Url,
    /// `PGPASSWORD` or the pgpass file.
    Libpq,
    File(PathBuf),
    Program(String, Vec<String>),
}

#[derive(Deserialize)]
pub(crate) struct Secret {
    pub(crate) username: Option<String>,
    pub(crate) password: String,
}

impl PasswordSource {
    pub(crate) fn new(args: &args::Database, url: &str) -> Result<Self, Failure> {
        let origin = match (&args.password_file, &args.password_command) {
            (Some(path), _) => Origin::File(path.clone()),
            (_, Some(line)) => Origin::program(line)
                .map_err(|why| Failure::Usage(format!("--password-command {why}")))?,
            _ if url.starts_with("postgres") && !url::holds_password(url) => Origin::Libpq,
            _ => Origin::Url,
        };
        // The listener would keep the password of such a URL.
        if url::has_several_hosts(url) && url::holds_password(url) && !matches!(origin, Origin::Url)
        {
            return Err(Failure::Usage("the URL has a password too; remove it, to use --password-file or --password-command".to_owned()));
        }
        Ok(Self {
            origin,
            is_cleartext: args.cleartext,
        })
    }

    pub(crate) async fn credentials(&self, login: &Login) -> Result<Credentials, String> {
        let secret = match self.origin {
            Origin::Libpq => from_libpq(login),
            _ => self.read(&login.host, login.port, &login.user).await?,
        };
        let credentials = match secret {
            Some(Secret {
                username: Some(name),
                password,
            }) => Credentials::password(password).user(name),
            Some(secret) => Credentials::password(secret.password),
            None => Credentials::default(),
        };
        Ok(if self.is_cleartext {
            credentials.cleartext()
        } else {
            credentials
        })
    }

    /// Reads the file or runs the program, if there is one.
    pub(crate) async fn read(
        &self,
        host: &str,
        port: u16,
        user: &str,
    ) -> Result<Option<Secret>, String> {
        let (subject, text) = match &self.origin {
            Origin::Url | Origin::Libpq => return Ok(None),
            Origin::File(path) => {
                let text = async {
                    read_text(
                        tokio::fs::File::open(path)
                            .await
                            .map_err(|error| format!("cannot be read: {error}"))?,
                    )
                    .await
                };
                (
                    format!("the --password-file {}", path.display()),
                    tokio::time::timeout(TIMEOUT, text).await,
                )
            }
            Origin::Program(program, arguments) => {
                let mut command = Command::new(program);
                command
                    .args(arguments)
                    .env("OUTBOX_LOGIN_HOST", host)
                    .env("OUTBOX_LOGIN_PORT", port.to_string())
                    .env("OUTBOX_LOGIN_USER", user);
                (
                    format!("the --password-command `{program}`"),
                    tokio::time::timeout(TIMEOUT, output(command)).await,
                )
            }
        };
        let text = text.unwrap_or_else(|_| Err(format!("gave no password within {TIMEOUT:?}")));
        text.and_then(|text| parse(&text))
            .map(Some)
            .map_err(|problem| format!("{subject} {problem}"))
    }
}

impl Origin {
    fn program(line: &str) -> Result<Self, &'static str> {
        match shlex::split(line).as_deref() {
            // Other errors name the program, and the variable may be a secret.
            Some([program, ..]) if program.contains('=') => {
                Err("runs without a shell; to set a variable, begin it with `env`")
            }
            Some([program, arguments @ ..]) => {
                Ok(Self::Program(program.clone(), arguments.to_vec()))
            }
            _ => Err("is empty or has an unclosed quote; give a program and its arguments"),
        }
    }
}

/// If the program is abandoned before it has exited, ends the processes that it has started too.
struct Program(Child);

#[cfg(unix)]
impl Drop for Program {
    fn drop(&mut self) {
        use rustix::process::{Pid, Signal, kill_process_group};
        // A child has an id only until it is reaped, so the id cannot belong to another process yet.
        if let Some(group) = self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

async fn output(mut command: Command) -> Result<String, String> {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true);
    // On a terminal, the program stays in the foreground group, where it can prompt and receives Ctrl-C.
    #[cfg(unix)]
    if !std::io::IsTerminal::is_terminal(&std::io::stdin()) {
        command.process_group(0);
    }
    let started = command
        .spawn()
        .map_err(|error| format!("cannot be started: {error}"))?;
    let Program(child) = &mut Program(started);
    let text = read_text(child.stdout.take().ok_or("has no output")?).await?;
    match child
        .wait()
        .await
        .map_err(|error| format!("failed: {error}"))?
    {
        status if status.success() => Ok(text),
        status => Err(format!(
            "failed with {status}; run it by hand to see its output"
        )),
    }
}

async fn read_text(from: impl AsyncRead + Unpin) -> Result<String, String> {
    let mut from = from.take(MAX_BYTES + 1);
    let mut bytes = Vec::new();
    from.read_to_end(&mut bytes)
        .await
        .map_err(|error| format!("cannot be read: {error}"))?;
    match from.limit() {
        0 => Err(format!(
            "gave more than {MAX_BYTES} bytes; expected a password"
        )),
        _ => file::text(bytes).map_err(|error| format!("cannot be read: {error}")),
    }
}

fn parse(text: &str) -> Result<Secret, String> {
    // Blank lines are ignored, but a space in the password's own line may belong to it.
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    let text = Vec::from_iter(lines).join("\n");
    let text = text.trim_end_matches('\r');
    let secret = match serde_json::from_str(text) {
        Ok(object @ serde_json::Value::Object(_)) => Secret::deserialize(object).ok(),
        _ => Some(Secret {
            username: None,
            password: text.to_owned(),
        }),
    };
    let is_valid = |text: &str| !text.is_empty() && !text.contains(['\n', '\0']);
    secret
        .filter(|secret| is_valid(&secret.password) && secret.username.as_deref().is_none_or(is_valid))
        .ok_or_else(|| "gave no password; expected one line, or a JSON object with `password` and optionally `username`".to_owned())
}

/// sqlx looks the password up when it parses a URL, and reveals it only in another URL.
fn from_libpq(login: &Login) -> Option<Secret> {
    let encoded = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
    let host = encoded(&login.host);
    let user = encoded(&login.user);
    let database = encoded(login.database.as_deref().unwrap_or_default());
    let options: PgConnectOptions = format!(
        "postgres:///{database}?host={host}&port={}&user={user}",
        login.port
    )
    .parse()
    .ok()?;
    // sqlx does not escape these two.
    let url = options.host("host").username("user").to_url_lossy();
    let password = percent_decode_str(url.password()?)
        .decode_utf8()
        .ok()?
        .into_owned();
    Some(Secret {
        username: None,
        password,
    })
}

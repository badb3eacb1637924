//! The command's errors and their exit codes.

use std::{
    error::Error as _,
    io::{self, Write as _},
    process::ExitCode,
};

use anstyle::{AnsiColor, Style};
use sqlx::postgres::PgDatabaseError;

use crate::{
    hint::{OUTBOX, with_options},
    secrets,
    show::safe,
};

/// Why a command ended early. Each variant has its own exit code.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The database returned an error, or its contents cannot be used.
    Failed(String),
    /// The arguments are invalid, or a change was not confirmed.
    Usage(String),
    /// Nothing matches the request.
    Nothing(String),
    /// `check` has reported that the deploy would break something, or `doctor` has reported an error.
    Breaks,
    /// `check` has reported that it cannot decide.
    Unknown,
    /// A bulk change has left some of its messages, or `erase` some of the data.
    Incomplete(String),
    /// Standard output was closed by its reader.
    Closed,
}

impl Failure {
    pub(crate) fn code(&self) -> u8 {
        match self {
            Self::Failed(_) => 1,
            Self::Usage(_) => 2,
            Self::Nothing(_) => 3,
            Self::Breaks => 4,
            Self::Unknown => 5,
            Self::Incomplete(_) => 6,
            Self::Closed => 0,
        }
    }

    /// Rewrites the error text and keeps the variant.
    #[cfg(any(feature = "relay", feature = "web"))]
    pub(crate) fn worded(mut self, words: impl FnOnce(&str) -> String) -> Self {
        if let Self::Failed(text) | Self::Usage(text) | Self::Nothing(text) = &mut self {
            *text = words(text);
        }
        self
    }

    /// The error text; empty for the variants that have none.
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Failed(text)
            | Self::Usage(text)
            | Self::Nothing(text)
            | Self::Incomplete(text) => text,
            Self::Breaks | Self::Unknown | Self::Closed => "",
        }
    }

    /// Prints the error as one line on standard error.
    pub(crate) fn tell(&self) {
        let text = self.text();
        let red = Style::new().fg_color(Some(AnsiColor::Red.into())).bold();
        // A suggested command contains no secret, and needs its URL.
        let command = format!("`{OUTBOX} ");
        let text = safe(&Vec::from_iter(text.split(&command).map(secrets::without)).join(&command));
        // Ignore write errors: the terminal may be gone.
        let _ = writeln!(anstream::stderr(), "{red}error:{red:#} {text}");
    }
}

/// Prints a usage error, or the help or version if that was requested.
pub(crate) fn misread(error: &clap::Error) -> ExitCode {
    if error.use_stderr() {
        let text = secrets::without(&error.render().ansi().to_string());
        let _ = write!(anstream::stderr(), "{text}");
    } else {
        let _ = error.print();
    }
    u8::try_from(error.exit_code()).unwrap_or(2).into()
}

impl From<outbox::Error> for Failure {
    fn from(error: outbox::Error) -> Self {
        if let Some(problem) = driver(&error).and_then(tls_problem) {
            return Self::Failed(problem);
        }
        let mut text = for_a_shell(&error.to_string());
        // The library also classifies a read-only SQLite file as a configuration error. That error comes from the driver, and is not a
        // usage error.
        let is_setting = error.is_config() && driver(&error).is_none();
        if is_setting || error.is_invalid() || error.is_too_large() {
            return Self::Usage(text);
        }
        if error.is_connection() {
            text.push_str("; the connection was lost, try again");
        } else if error.is_timeout() || error.is_retryable() {
            text.push_str("; try again");
        }
        Self::Failed(text)
    }
}

/// Replaces advice that refers to the library's Rust API with its equivalent for the command.
pub(crate) fn for_a_shell(text: &str) -> String {
    let replaced = WORDS.iter().fold(text.to_owned(), |text, (theirs, ours)| {
        text.replace(theirs, ours)
    });
    with_options(&replaced)
}

const WORDS: [(&str, &str); 5] = [
    (
        "give its name to `OutboxBuilder::table`, and call `set_default` on the outbox at the start of `main`",
        "pass its name as --table, or set OUTBOX_TABLE",
    ),
    (
        "call `set_default` on it at the start of `main`",
        "pass --table",
    ),
    ("`outbox::migrate(&pool)`", "`outbox migrate`"),
    (
        "configure the outbox with `Outbox::builder().transaction_pooling(true)`",
        "add --pooler",
    ),
    ("update the `outbox` crate", "update this command"),
];

impl From<sqlx::Error> for Failure {
    fn from(error: sqlx::Error) -> Self {
        Self::Failed(without_line(error.to_string(), &error))
    }
}

/// Explains a connection that failed because of TLS. The server did answer, and the driver's advice is for programmers.
pub(crate) fn tls_problem(error: &sqlx::Error) -> Option<String> {
    let reason = match error {
        sqlx::Error::Configuration(reason)
            if reason.to_string().starts_with("RSA auth backend disabled") =>
        {
            None
        }
        sqlx::Error::Protocol(reason) if reason.contains("mysql_cleartext_plugin") => {
            return Some("the server asks for the password in cleartext; add --cleartext, and `ssl-mode=verify_identity` in the URL".to_owned());
        }
        sqlx::Error::Tls(reason) => Some(reason.to_string()),
        // rustls reports a failed handshake, such as a rejected certificate, as this kind of I/O error.
        sqlx::Error::Io(reason) if reason.kind() == io::ErrorKind::InvalidData => {
            Some(reason.to_string())
        }
        _ => return None,
    };
    const NO_TLS: &str =
        "this build of the command has no TLS: install one with the feature `tls-rustls`";
    let has_tls = cfg!(feature = "tls-rustls");
    let (problem, advice) = match reason {
        Some(reason) => (
            format!("TLS to the database failed: {reason}"),
            "check the server's TLS setup and certificate, and the URL's `sslmode` and `sslrootcert` (Postgres) or `ssl-mode` and \
             `ssl-ca` (MySQL)",
        ),
        None => (
            "the server accepts this password only over TLS, and the connection has none"
                .to_owned(),
            "set `ssl-mode=required` in the URL, and enable TLS on the server if it is off",
        ),
    };
    Some(format!(
        "{problem}; {}",
        if has_tls { advice } else { NO_TLS }
    ))
}

/// The driver error that caused a library error.
fn driver(error: &outbox::Error) -> Option<&sqlx::Error> {
    error.source()?.downcast_ref()
}

/// Removes the line number that the driver appends to Postgres errors. It refers to the server's source code, but reads as if it were
/// a line of the user's input.
fn without_line(text: String, error: &sqlx::Error) -> String {
    let error = error.as_database_error();
    match error.and_then(|error| error.try_downcast_ref::<PgDatabaseError>()) {
        Some(error) => text.replace(&error.to_string(), error.message()),
        None => text,
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::Closed,
            _ => Self::Failed(format!("cannot write the output: {error}")),
        }
    }
}

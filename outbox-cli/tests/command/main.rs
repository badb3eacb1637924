//! End-to-end tests that run the command as a process against real databases.
//!
//! `INSTA_UPDATE=always scripts/test` updates the snapshots. Review the diff before you commit it.

mod adopt;
mod alerts;
mod bad_input;
mod blocked_keys;
mod by_id;
mod cancel_all;
mod confirmed;
mod connecting;
mod contracts;
mod damaged;
mod dead;
#[cfg(feature = "brokers")]
mod describe;
mod diagnosis;
mod doctor;
mod erase;
mod file_limits;
mod generate;
mod grants;
mod growth;
mod hints;
mod install;
mod journal;
mod large_rows;
mod lists;
mod lost;
mod migration_tools;
mod mysql_login;
mod open_tables;
mod order;
mod others;
#[cfg(feature = "brokers")]
mod packaged;
mod pause;
mod postponed;
mod prometheus;
mod reasons;
#[cfg(feature = "brokers")]
mod relay;
#[cfg(feature = "brokers")]
mod relay_brokers;
#[cfg(feature = "brokers")]
mod relay_config;
#[cfg(feature = "brokers")]
mod relay_dry_run;
#[cfg(feature = "brokers")]
mod relay_forwards;
#[cfg(feature = "brokers")]
mod relay_managed;
#[cfg(feature = "brokers")]
mod relay_manual;
#[cfg(feature = "brokers")]
mod relay_neighbours;
#[cfg(feature = "brokers")]
mod relay_receiving;
#[cfg(feature = "brokers")]
mod relay_signals;
#[cfg(feature = "brokers")]
mod relay_tls;
#[cfg(feature = "brokers")]
mod relay_webhooks;
mod released_migrations;
mod retry_all;
mod show;
mod stats;
mod story;
mod stuck;
mod subscribers;
mod terminal;
mod tool_scripts;
mod web;
mod web_proxy;

use std::{ffi::OsStr, process::Stdio};

use outbox_tests::{Db, wait::secs};
use tokio::{io::AsyncWriteExt as _, process::Command};
use uuid::Uuid;

/// The result of one run of the command.
struct Ran {
    line: String,
    code: i32,
    out: String,
    err: String,
}

/// The command, with the database in its environment.
fn command(db: &Db, args: &[&str]) -> Command {
    let mut command = bare(args);
    command.env("OUTBOX_DATABASE_URL", db.pool_url());
    if db.pooled() {
        command.arg("--pooler");
    }
    command
}

/// The command without a database.
fn bare(args: &[&str]) -> Command {
    program(env!("CARGO_BIN_EXE_outbox"), args)
}

/// Like [`bare`], for another build of the command.
fn program(path: impl AsRef<OsStr>, args: &[&str]) -> Command {
    let mut command = Command::new(path);
    command
        .args(args)
        .env_remove("OUTBOX_DATABASE_URL")
        .env_remove("DATABASE_URL")
        .env_remove("OUTBOX_TABLE")
        .env_remove("MYSQL_PWD")
        .env("COLUMNS", "100")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    command
}

/// Runs the command to completion, with `input` on its standard input.
async fn run_with(mut command: Command, args: &[&str], input: impl AsRef<[u8]>) -> Ran {
    let mut child = command.spawn().expect("the command starts");
    let mut stdin = child.stdin.take().expect("a pipe");
    // A command that reads no input may already have exited.
    let _ = stdin.write_all(input.as_ref()).await;
    drop(stdin);
    let output = child.wait_with_output().await.expect("the command ends");
    Ran {
        line: args.join(" "),
        code: output.status.code().expect("an exit code"),
        out: text(output.stdout),
        err: text(output.stderr),
    }
}

/// Hints repeat the option `--pooler`, which is removed so that all databases can share the expected texts.
fn text(output: Vec<u8>) -> String {
    String::from_utf8(output)
        .expect("UTF-8")
        .replace("outbox --pooler ", "outbox ")
}

async fn outbox(db: &Db, args: &[&str]) -> Ran {
    run_with(command(db, args), args, "").await
}

impl Ran {
    /// The command line, output and exit code, as a terminal would show them.
    fn shown(&self) -> String {
        let Self {
            line,
            code,
            out,
            err,
        } = self;
        format!("$ outbox {line}\n{out}{err}[exit code {code}]\n")
    }

    /// Asserts success, and returns standard output.
    #[track_caller]
    fn ok(&self) -> &str {
        assert_eq!(self.code, 0, "{}", self.shown());
        &self.out
    }

    /// Asserts success, and that standard output contains this text.
    #[track_caller]
    fn has(&self, text: &str) -> &Self {
        assert!(self.ok().contains(text), "no {text:?}: {}", self.shown());
        self
    }

    /// Asserts success, and parses standard output.
    #[track_caller]
    fn json(&self) -> serde_json::Value {
        serde_json::from_str(self.ok()).expect("JSON")
    }

    /// Asserts this exit code and an empty standard output, and returns standard error.
    #[track_caller]
    fn fails(&self, code: i32) -> &str {
        assert_eq!(self.code, code, "{}", self.shown());
        assert_eq!(self.out, "", "{}", self.shown());
        assert!(self.err.starts_with("error: "), "{}", self.shown());
        &self.err
    }
}

/// Compares output with a snapshot that all databases share.
fn assert_shown(name: &str, shown: impl AsRef<str>) {
    insta::with_settings!({
        omit_expression => true,
        prepend_module_to_snapshot => false,
        filters => [
            (r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}", "<id>"),
            (r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z", "<time>"),
        ],
    }, { insta::assert_snapshot!(name, shown.as_ref()) });
}

/// Inserts a message in this state that settled two hours ago with this error.
async fn settled(db: &Db, state: &str, topic: &str, key: &str, error: &str) -> Uuid {
    let id = Uuid::now_v7();
    let error = serde_json::json!(error).to_string().replace('\'', "''");
    db.execute(&format!(
        "INSERT INTO outbox (id, topic, \"key\", payload, headers, state, attempts, settled_at, errors) VALUES \
         ({}, '{topic}', '{key}', '{{\"name\":\"secret\",\"number\":1}}', '{{\"tenant\":\"acme\"}}', '{state}', 3, {}, \
          '[{{\"attempt\":2,\"at\":1700000000000,\"text\":\"first\"}}, \
            {{\"attempt\":3,\"at\":1700000060000,\"text\":{error}}}]')",
        db.uuid(id),
        db.ago(secs(7_230))
    ))
    .await;
    id
}

/// Inserts a pending message. `due` is an SQL expression for its due time.
async fn waiting(db: &Db, topic: &str, due: &str) -> Uuid {
    let id = Uuid::now_v7();
    db.execute(&format!(
        "INSERT INTO outbox (id, topic, payload, available_at) VALUES \
         ({}, '{topic}', '{{\"name\":\"waits\",\"number\":1}}', {due})",
        db.uuid(id)
    ))
    .await;
    id
}

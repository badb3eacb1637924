//! The `outbox` command: inspects and operates an outbox, and runs a relay that forwards messages to brokers.

mod args;
mod bulk;
mod commands;
#[cfg(any(feature = "relay", feature = "web"))]
mod config;
mod credentials;
mod database;
mod failure;
mod hint;
#[cfg(feature = "relay")]
mod relay;
mod secrets;
mod show;
#[cfg(any(feature = "relay", feature = "web"))]
mod signal;
mod url;
#[cfg(feature = "web")]
mod web;

use std::process::ExitCode;

use tokio::runtime::Builder;

use crate::{args::Command, failure::Failure};

fn main() -> ExitCode {
    let mut args = match args::help::parse() {
        Ok(args) => args,
        Err(error) => return failure::misread(&error),
    };
    hint::repeat(&args.database);
    let of_environment = std::env::var("OUTBOX_TABLE")
        .ok()
        .filter(|table| !table.is_empty());
    args.database.table = args.database.table.or(of_environment);
    // Only a relay has enough work for several threads.
    let mut runtime = match args.command {
        Command::Relay(_) => Builder::new_multi_thread(),
        _ => Builder::new_current_thread(),
    };
    let ran = match runtime.enable_all().build() {
        Ok(runtime) => runtime.block_on(commands::run(args)),
        Err(error) => Err(Failure::Failed(format!(
            "cannot start the async runtime: {error}"
        ))),
    };
    match ran {
        Ok(()) => ExitCode::SUCCESS,
        // A closed pipe, as with `| head`, is not an error.
        Err(Failure::Closed) => ExitCode::SUCCESS,
        Err(verdict @ (Failure::Breaks | Failure::Unknown)) => verdict.code().into(),
        Err(failure) => {
            failure.tell();
            failure.code().into()
        }
    }
}

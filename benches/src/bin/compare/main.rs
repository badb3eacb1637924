//! Compares the library with a hand-written outbox, with other job queues, and with a release. `benches/README.md` has the method.
//!
//! Each measurement is a process of its own, so that none inherits memory or settings from another. A side can then also be run by this
//! program as built against a release, so the code here may use only the API that the latest release has too.

mod by_hand;
mod cases;
mod counted;
mod database;
mod drain;
mod messages;
mod meter;
mod options;
mod proxy;
mod publish;
mod replica;
mod report;
mod rounds;
mod service;
mod trial;
mod worker;

use std::{env, error::Error, process::ExitCode};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[tokio::main]
async fn main() -> ExitCode {
    let arguments = Vec::from_iter(env::args().skip(1));
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
    let outcome = match &arguments[..] {
        ["trial", arguments @ ..] => trial::run(arguments).await,
        ["replica", arguments @ ..] => replica::run(arguments).await,
        ["counted", arguments @ ..] => counted::run(arguments).await,
        arguments => rounds::run(arguments).await,
    };
    if let Err(error) = outcome {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

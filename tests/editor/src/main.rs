//! Performs the actions in `actions/` on the crate in `shop/`, with a real rust-analyzer and cargo.
//!
//! Run it with `scripts/test --full editor [--filter WORD]`.

mod action;
mod observe;
mod project;
mod server;
mod sources;

use std::{env, path::Path};

use anyhow::{Result, bail, ensure};

use crate::{project::Project, server::Server, sources::Sources};

const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");

fn main() -> Result<()> {
    let arguments = Vec::from_iter(env::args().skip(1));
    let [toolchain, folder, filters @ ..] = &arguments[..] else {
        bail!("usage: editor TOOLCHAIN_WITH_RUST_ANALYZER WORKING_FOLDER [FILTER...]");
    };
    let mut actions = action::load(&Path::new(PACKAGE).join("actions"))?;
    actions.retain(|(_, name, _)| {
        filters.is_empty() || filters.iter().any(|filter| name.contains(filter))
    });
    ensure!(!actions.is_empty(), "no action matches {filters:?}");

    let sources = Sources::read(&Path::new(PACKAGE).join("shop"))?;
    let project = Project::create(Path::new(folder))?;
    project.ensure_compiles(&sources)?;
    let mut server = Server::start(Path::new(toolchain), &project.root)?;

    let (mut held, mut limits) = (0, 0);
    for (kind, name, action) in &actions {
        let (sources, cursor) = action
            .prepare(&sources)
            .map_err(|error| error.context(name.clone()))?;
        let seen = observe::observe(*kind, action, sources, &cursor, &mut server, &project);
        match (seen.and_then(|seen| action.judge(&seen)), &action.limit) {
            (Ok(()), None) => {
                held += 1;
                println!("holds   {name}");
            }
            (Err(error), Some(limit)) if format!("{error:#}").contains(&limit.fails_with) => {
                limits += 1;
                println!("limit   {name}: {}", limit.reason);
            }
            (Ok(()), Some(_)) => {
                println!("FAILED  {name}: the action holds now; remove its `limit`")
            }
            (Err(error), _) => println!("FAILED  {name}: {:.1500}", format!("{error:#}")),
        }
    }
    let all = actions.len();
    println!("\n{held} of {all} actions hold, and {limits} are known limits");
    ensure!(
        held + limits == all,
        "{} actions failed",
        all - held - limits
    );
    ensure!(
        !filters.is_empty() || held * 10 >= all * 9,
        "fewer than 90 % of the actions hold"
    );
    Ok(())
}

//! `outbox relay --dry-run`: makes the checks of a start, and reports what the relay would do. It changes nothing in the database.

mod report;

use std::{collections::BTreeSet, io::ErrorKind, net::SocketAddr, time::Duration};

use futures_util::future::join_all;
use outbox::{HandlerError, Sink as _};
use tokio::net::{TcpListener, lookup_host};

use super::{
    assemble::{self, Topics},
    config::{Config, Time},
    plan::{Plan, Scan, abandoned, plan},
    variables::Variables,
};
use crate::{
    database::Database,
    failure::Failure,
    show::{safe, tell},
};

/// The library's default for `sink_check_timeout`.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn run(
    database: &Database,
    config: &Config,
    secrets: &Variables,
) -> Result<(), Failure> {
    let warn = |text: &str| tell(&format!("warning: {}", safe(&secrets.hidden_in(text))));
    let scan = Scan::of(database, &config.patterns).await?;
    let plan = plan(config, &scan);
    let mut warnings = check_addresses(config).await?;
    warnings.extend(check_destinations(config, &plan).await?);
    let mut topics = Topics::new();
    assemble::extend(&mut topics, &plan);
    if topics.is_empty() {
        assemble::check_without_topics(database, config).await?;
    } else {
        let builder = assemble::builder(database, config, &topics)?;
        builder.check().await.map_err(assemble::refusal)?;
    }
    report::print_tables(config, &scan, &plan)?;
    warnings.extend(report::unused(config, &scan.stats));
    warnings.extend(abandoned(config, &scan.stats));
    warnings.iter().for_each(|text| warn(text));
    match plan.taken.first() {
        Some(taken) => Err(Failure::Usage(taken.to_string())),
        None => Ok(()),
    }
}

/// Tries the addresses to listen on, and returns warnings. A port that is in use may belong to the relay that is about to be replaced.
async fn check_addresses(config: &Config) -> Result<Vec<String>, Failure> {
    let addresses = config
        .relay
        .listen
        .0
        .iter()
        .map(|address| (address.clone(), "`listen` in [relay]"));
    #[cfg(feature = "http")]
    let addresses = {
        let webhooks = config.sources.webhooks.addresses();
        addresses.chain(webhooks.map(|address| (address.to_string(), "`http.listen`")))
    };
    let (mut warnings, mut earlier) = (Vec::new(), Vec::<SocketAddr>::new());
    for (address, setting) in addresses {
        let refuse = |why: String| {
            Failure::Usage(format!(
                "cannot listen at {address}: {why}; set {setting} to another address, such as \"127.0.0.1:8080\""
            ))
        };
        let resolved = lookup_host(&address).await;
        let resolved = Vec::from_iter(resolved.map_err(|error| refuse(error.to_string()))?);
        if resolved
            .iter()
            .any(|one| earlier.iter().any(|other| overlap(one, other)))
        {
            return Err(refuse("the file uses this port twice".to_owned()));
        }
        match TcpListener::bind(&*resolved).await {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                warnings.push(format!(
                    "{address} ({setting}) is in use, and must be free when the relay starts"
                ));
            }
            Err(error) => return Err(refuse(error.to_string())),
        }
        earlier.extend(resolved);
    }
    Ok(warnings)
}

fn overlap(one: &SocketAddr, other: &SocketAddr) -> bool {
    let is_any = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() != 0 && one.port() == other.port() && (is_any || one.ip() == other.ip())
}

/// Asks the destinations about all planned topics. Problems that do not prevent a start are returned as warnings.
async fn check_destinations(config: &Config, plan: &Plan<'_>) -> Result<BTreeSet<String>, Failure> {
    let limit = config
        .relay
        .sink_check_timeout
        .map_or(CHECK_TIMEOUT, |Time(limit)| limit);
    let checks = plan.forwards.iter().flat_map(|(topic, forward)| {
        forward.line.outputs.iter().map(move |output| async move {
            let checked = tokio::time::timeout(limit, output.to.check(topic)).await;
            let silent = |_| {
                Err(HandlerError::unavailable(format!(
                    "no answer within {limit:?}"
                )))
            };
            (
                topic,
                forward.is_named,
                &output.to,
                checked.unwrap_or_else(silent),
            )
        })
    });
    let mut warnings = BTreeSet::new();
    for (topic, is_named, to, checked) in join_all(checks).await {
        // The library's checks follow, and need not wait for the same answer again.
        to.trust(topic);
        let Err(error) = checked else { continue };
        if error.is_unavailable() {
            warnings.insert(format!("{to} could not be checked: {error}"));
            continue;
        }
        let text = format!("messages of topic `{topic}` can't be forwarded to {to}: {error}");
        if is_named {
            return Err(Failure::Usage(text));
        }
        warnings.insert(text);
    }
    Ok(warnings)
}

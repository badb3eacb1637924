//! `outbox relay --dry-run`: makes the checks of a start, and reports what the relay would do. It changes nothing in the database.

mod report;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    io::ErrorKind,
    net::SocketAddr,
    time::Duration,
};

use futures_util::future::join_all;
use outbox::{HandlerError, sink::Sink as _};
use tokio::net::{TcpListener, lookup_host};

use super::{
    assemble::{self, Topics},
    config::{Config, Time},
    destination::Destination,
    plan::{Plan, Scan, abandoned, plan},
    tls,
};
use crate::{
    config::Variables,
    database::Database,
    failure::Failure,
    show::{safe, tell},
};

/// The library's default for `sink_check_timeout`.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// How the brokers and their clients report a refused login. Sinks treat it as an outage, because an operator can end it.
const REFUSED_LOGIN: [&str; 16] = [
    // Redis
    "WRONGPASS",
    "NOAUTH",
    "uthentication failed",
    // RabbitMQ
    "Login was refused",
    "NOT_ALLOWED",
    // NATS
    "authorization violation",
    "signing nonce",
    // Kafka
    "SASL authentication error",
    "Unsupported SASL mechanism",
    // AWS
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidClientTokenId",
    "InvalidSecurity",
    "InvalidSignature",
    "SignatureDoesNotMatch",
    "UnrecognizedClient",
];

pub(super) async fn run(
    database: &Database,
    config: &Config,
    secrets: &Variables,
) -> Result<(), Failure> {
    let warn = |text: &str| tell(&format!("warning: {}", safe(&secrets.hidden_in(text))));
    let scan = Scan::of(database, &config.patterns).await?;
    let plan = plan(config, &scan);
    let mut warnings = check_addresses(config).await?;
    #[cfg(feature = "web")]
    if let Some(page) = &config.page {
        warnings.extend(page.check().await?);
    }
    assemble::check_persistence(config).await?;
    warnings.extend(check_brokers(config, &plan).await?);
    let mut topics = Topics::new();
    assemble::extend(&mut topics, &plan);
    let builder = if topics.is_empty() {
        assemble::without_topics(database, config)?
    } else {
        assemble::builder(database, config, &topics, false)?
    };
    builder.check().await.map_err(assemble::refusal)?;
    report::print_tables(config, &scan, &plan)?;
    #[cfg(feature = "web")]
    if let Some(page) = &config.page {
        crate::show::print(&format!("\n{}", page.report(secrets)))?;
    }
    warnings.extend_from_slice(&config.sources.warnings);
    warnings.extend(report::unused(config, &scan.stats));
    warnings.extend(abandoned(config, &scan));
    warnings.iter().for_each(|text| warn(text));
    plan.taken.iter().for_each(|taken| warn(&taken.to_string()));
    Ok(())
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
    let mut warnings = Vec::new();
    let mut earlier = Vec::<SocketAddr>::new();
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

/// Asks the destinations about all planned topics, and logs in to the sources. Problems that can pass by themselves are warnings.
async fn check_brokers(config: &Config, plan: &Plan<'_>) -> Result<BTreeSet<String>, Failure> {
    let limit = config
        .relay
        .sink_check_timeout
        .map_or(CHECK_TIMEOUT, |Time(limit)| limit);
    let mut checks = Vec::new();
    let mut planned = BTreeSet::new();
    for (topic, forward) in &plan.forwards {
        for to in forward.line.outputs.iter().map(|output| &output.to) {
            planned.insert(to.name());
            checks.push(check_topic(to, topic, forward.is_named, limit));
        }
    }
    // A webhook's check makes no connection.
    let outputs = config.patterns.targets().flat_map(|target| &target.outputs);
    let mut unchecked = BTreeMap::from_iter(outputs.map(|output| (output.to.name(), &output.to)));
    unchecked.retain(|name, to| to.kind() == "http" || !planned.contains(name));
    let probes = unchecked
        .into_values()
        .map(async |to| match within(limit, to.probe()).await {
            Err(error) if error.is_unavailable() || is_refused_login(&error) => {
                unreachable(to, &error)
            }
            _ => Ok(None),
        });
    let logins = config.sources.checks().map(async |(name, check)| {
        let check = async { check.await.map_err(HandlerError::unavailable) };
        match within(limit, check).await {
            Err(error) => unreachable(format!("source {name:?}"), &error),
            Ok(()) => Ok(None),
        }
    });
    let (checked, probed, logged_in) =
        tokio::join!(join_all(checks), join_all(probes), join_all(logins));
    checked
        .into_iter()
        .chain(probed)
        .chain(logged_in)
        .filter_map(Result::transpose)
        .collect()
}

async fn check_topic(
    to: &Destination,
    topic: &str,
    is_named: bool,
    limit: Duration,
) -> Result<Option<String>, Failure> {
    let Err(error) = within(limit, to.check(topic)).await else {
        return Ok(None);
    };
    // The library's checks follow, and need not wait for the same answer again.
    to.trust(topic);
    if error.is_unavailable() || is_refused_login(&error) {
        return unreachable(to, &error);
    }
    let text = format!("messages of topic `{topic}` can't be forwarded to {to}: {error}");
    if is_named {
        Err(Failure::Usage(text))
    } else {
        Ok(Some(text))
    }
}

/// A relay starts despite a refused certificate or login, so that its other brokers work, but could never use this one.
fn unreachable(to: impl Display, error: &HandlerError) -> Result<Option<String>, Failure> {
    match tls::explained(&error.to_string()) {
        Some(text) => Err(Failure::Usage(format!("{to}: {text}"))),
        None if is_refused_login(error) => Err(Failure::Usage(format!(
            "{to}: {error}; the login was refused, so check the credentials"
        ))),
        None => Ok(Some(format!("{to} could not be checked: {error}"))),
    }
}

fn is_refused_login(error: &HandlerError) -> bool {
    let text = error.to_string();
    REFUSED_LOGIN.iter().any(|sign| text.contains(sign))
}

async fn within(
    limit: Duration,
    check: impl Future<Output = Result<(), HandlerError>>,
) -> Result<(), HandlerError> {
    let checked = tokio::time::timeout(limit, check).await;
    checked.unwrap_or_else(|_| {
        Err(HandlerError::unavailable(format!(
            "no answer within {limit:?}"
        )))
    })
}

//! `outbox relay`: forwards messages to brokers and receives messages from them, as configured in a file, for services in any language.

mod config;
mod destination;
mod logs;
mod patterns;
mod plan;
mod serve;
mod source;
mod status;
mod variables;

use std::sync::Arc;

use outbox::source::UNROUTED;
use tokio::net::TcpListener;

use self::{
    config::{Config, Listen},
    patterns::Found,
    plan::{Scan, plan},
    serve::Server,
    status::Status,
    variables::Variables,
};
use crate::{
    args::Relay,
    database::Database,
    failure::Failure,
    file,
    show::{print, table},
};

/// Forwards messages until Ctrl-C or SIGTERM. A dry run only prints the destination of each topic.
pub(crate) async fn relay(database: &Database, args: &Relay) -> Result<(), Failure> {
    let path = args.config.display();
    let text = file::read(&args.config);
    let text = text.map_err(|error| Failure::Usage(format!("cannot read {path}: {error}")))?;
    let mut secrets = Variables::default();
    let config = Config::read(&text, &mut secrets).await;
    let config = config.map_err(|error| Failure::Usage(format!("{path}, {error}")))?;
    if args.dry_run {
        return dry_run(database, &config).await;
    }
    let secrets = Arc::new(secrets);
    let served = serve(database, &config, Arc::clone(&secrets)).await;
    served.map_err(|failure| failure.worded(|text| secrets.hidden_in(text)))
}

async fn serve(
    database: &Database,
    config: &Config,
    secrets: Arc<Variables>,
) -> Result<(), Failure> {
    logs::begin(Arc::clone(&secrets))?;
    let status = Arc::new(Status::new(secrets)?);
    if let Listen(Some(address)) = &config.relay.listen {
        let listener = TcpListener::bind(address).await.map_err(|error| {
            Failure::Failed(format!(
                "cannot serve health and metrics at {address}: {error}; set `listen` in [relay] to another address, or to false"
            ))
        })?;
        if let Ok(address) = listener.local_addr() {
            tracing::info!("health and metrics: http://{address}/health and /metrics");
        }
        tokio::spawn(Arc::clone(&status).serve(listener));
    }
    #[cfg(feature = "http")]
    config.sources.webhooks.listen().await?;
    let stop = stopped()?;
    let mut server = Server::new(database, config, status);
    server.start().await?;
    server.run(stop).await;
    Ok(())
}

/// Returns a future that completes on Ctrl-C or SIGTERM.
fn stopped() -> Result<impl Future<Output = ()>, Failure> {
    #[cfg(unix)]
    let mut terminated = {
        use tokio::signal::unix::{SignalKind, signal};
        signal(SignalKind::terminate())?
    };
    Ok(async move {
        #[cfg(unix)]
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminated.recv() => {}
        }
        #[cfg(not(unix))]
        let _ = tokio::signal::ctrl_c().await;
    })
}

/// Prints the destination of each topic that appears in the table or the configuration, and then the sources.
async fn dry_run(database: &Database, config: &Config) -> Result<(), Failure> {
    let scan = Scan::of(database, &config.patterns).await?;
    let stats = &scan.stats;
    let plan = plan(&config.patterns, &config.name, &scan);
    let mut rows = Vec::new();
    let mut row = |topic: &str, version: u32, to: String| {
        let mut routes = stats.routes.iter();
        let route = routes.find(|route| route.topic == topic && route.version == version);
        let waiting = route.map_or(0, outbox::RouteStats::pending);
        let (version, waiting) = (version.to_string(), waiting.to_string());
        rows.push(vec![topic.to_owned(), version, waiting, to]);
    };
    for (topic, forward) in &plan.forwards {
        let mut to = forward.line.to.to_string();
        if forward.line.is_ordered || forward.is_ordered {
            to.push_str(", in order");
        }
        for version in &forward.versions {
            row(topic, *version, to.clone());
        }
    }
    for route in &stats.routes {
        let taken = plan.taken.iter().find(|taken| taken.topic == route.topic);
        let why = match (config.patterns.of(&route.topic), taken) {
            _ if route.topic == UNROUTED => {
                "none: records of topics that their source does not list".to_owned()
            }
            _ if scan.received.contains(&route.topic) => {
                "none: `*` does not match a received topic".to_owned()
            }
            (_, Some(taken)) => format!("none: relay {} delivers this topic", taken.relay),
            (Found::Stays, _) => "none: set to false in [forward]".to_owned(),
            (Found::Nothing, _) => "none: no entry in [forward] matches".to_owned(),
            _ => continue,
        };
        row(&route.topic, route.version, why);
    }
    print(&table(
        &["TOPIC", "VERSION", "WAITING", "DESTINATION"],
        rows,
    ))?;
    if !config.sources.is_empty() {
        print(&format!("\n{}", config.sources.table()))?;
    }
    match plan.taken.first() {
        Some(taken) => Err(Failure::Usage(taken.to_string())),
        None => Ok(()),
    }
}

//! `outbox relay`: forwards messages to brokers and receives messages from them, as configured in a file, for services in any language.

mod assemble;
mod config;
mod destination;
mod dry_run;
mod logs;
mod once;
mod patterns;
mod plan;
mod schemas;
mod serve;
mod service;
mod source;
mod status;
mod tls;

use std::sync::Arc;

use tokio::net::TcpListener;

pub(crate) use self::config::read_routes;
use self::{
    config::{Config, Listen},
    serve::Server,
    status::Status,
};
use crate::{
    args::Relay,
    config::{ConfigFile, Variables, Wrong},
    database::Database,
    failure::Failure,
    show::tell,
    signal::stopped,
};

/// Forwards messages until Ctrl-C or SIGTERM. A dry run only makes the checks, and prints the destination of each topic.
pub(crate) async fn relay(database: Database, args: &Relay) -> Result<(), Failure> {
    let file = ConfigFile::read(&args.config)?;
    // The clients panic if the build has several crypto providers and none is installed.
    let _ = tls::crypto_provider().install_default();
    let mut secrets = Variables::default();
    let config = Config::parse(&file.text, &mut secrets).await;
    let mut config = config.map_err(|wrong| file.failure(wrong, &secrets))?;
    let database = &database.with_max_payload(config.relay.max_payload.map(usize::from))?;
    refuse_unprotected(&config).map_err(|wrong| file.failure(wrong, &secrets))?;
    let listener = config.relay.listener.as_deref();
    if let Some(warning) =
        listener.and_then(|url| outbox::__private::tls_options::warning(url, "`listener`"))
    {
        tell(&format!("warning: {warning}"));
    }
    let secrets = Arc::new(secrets);
    schemas::apply(&args.schemas, &mut config)?;
    let served = if args.dry_run {
        dry_run::run(database, &config, &secrets).await
    } else {
        serve(database, &config, Arc::clone(&secrets), args).await
    };
    served.map_err(|failure| failure.worded(|text| secrets.hidden_in(text)))
}

/// Refuses the settings with which a password, a payload or the web page would be less protected than it appears.
fn refuse_unprotected(config: &Config) -> Result<(), Wrong> {
    #[cfg(feature = "web")]
    if let Some(page) = &config.page {
        page.require_proxy()?;
    }
    if config.ignored_tls.is_empty() {
        Ok(())
    } else {
        Err(Wrong {
            at: None,
            what: config.ignored_tls.join("; "),
        })
    }
}

async fn serve(
    database: &Database,
    config: &Config,
    secrets: Arc<Variables>,
    args: &Relay,
) -> Result<(), Failure> {
    logs::begin(Arc::clone(&secrets))?;
    for warning in &config.sources.warnings {
        tracing::warn!("{warning}");
    }
    let status = Arc::new(Status::new(secrets)?);
    if args.once {
        return once::run(database, config, status, args.strict).await;
    }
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
    // The page does not depend on the current relay, so it stays available when that relay is replaced or drains.
    #[cfg(feature = "web")]
    let page = match &config.page {
        Some(page) => Some(
            page.start(database, |text| tracing::info!("{text}"))
                .await?,
        ),
        None => None,
    };
    let mut server = Server::new(database, config, status);
    server.start().await?;
    server.run(stop).await;
    #[cfg(feature = "web")]
    if let Some(page) = page {
        page.stop().await;
    }
    Ok(())
}

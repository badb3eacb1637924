//! Starts a service: its database, its web server and its relay. In a real system, each service does this in its own `main`.

use std::{net::SocketAddr, path::Path, time::Duration};

use outbox::{FromRef, Relay, relay::RelayHandle};
use outbox_http::{Http, WebhookSource};
use sqlx::{
    SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode},
};
use tokio::net::TcpListener;

use crate::network::Network;

/// The parts in which the two services differ.
pub(crate) struct Service {
    pub(crate) name: &'static str,
    pub(crate) tables: &'static str,
    pub(crate) router: &'static outbox::Router<App>,
    /// The topic that the other service may send to this one.
    pub(crate) accepts: &'static str,
    /// Requests to this service must be signed with this secret. A real service reads it from its environment.
    pub(crate) secret: &'static str,
}

/// The relay's state. To use a broker, replace the sink and the source, for example with `Nats` and `NatsSource`.
#[derive(Clone, FromRef)]
pub(crate) struct App {
    pool: SqlitePool,
    sink: Http,
    source: WebhookSource,
}

pub(crate) struct Running {
    pub(crate) pool: SqlitePool,
    pub(crate) network: Network,
    relay: RelayHandle,
}

impl Service {
    pub(crate) async fn start(
        &self,
        folder: &Path,
        listener: TcpListener,
        peer: &Self,
        peer_address: SocketAddr,
    ) -> anyhow::Result<Running> {
        let options = SqliteConnectOptions::new()
            .filename(folder.join(format!("{}.db", self.name)))
            .create_if_missing(true)
            .journal_mode(SqliteJournalMode::Wal)
            .busy_timeout(Duration::from_secs(5));
        let pool = SqlitePool::connect_with(options).await?;
        sqlx::query(self.tables).execute(&pool).await?;
        outbox::migrate(&pool).await?;

        let sink = Http::builder()
            .url(format!("http://{peer_address}/messages"))
            .secret(peer.secret)
            .allow_plain_http()
            .build()?;
        let source = WebhookSource::builder(peer.name)
            .secret(self.secret, [self.accepts])
            .build()?;

        let routes = axum::Router::new().route("/messages", source.route());
        let network = Network::default();
        tokio::spawn(axum::serve(listener, network.in_front_of(routes)).into_future());

        let relay = Relay::builder(self.name, &pool, self.router)
            .state(App {
                pool: pool.clone(),
                sink,
                source,
            })
            .backoff(Duration::from_millis(100), Duration::from_secs(1))
            .build()
            .await?
            .spawn();
        Ok(Running {
            pool,
            network,
            relay,
        })
    }
}

impl Running {
    pub(crate) async fn stop(self) -> anyhow::Result<()> {
        self.relay.shutdown().await?;
        self.pool.close().await;
        Ok(())
    }
}

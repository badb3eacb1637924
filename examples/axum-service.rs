//! A web service that runs a relay in the same process. A request stores an order and publishes its message in one
//! transaction, the relay confirms the order after the commit, and one signal stops both the server and the relay.
//!
//! Run it with `cargo run --example axum-service`. It needs no database server: it uses an SQLite file in the system's
//! temporary directory, unless `DATABASE_URL` names another file. `PORT` defaults to 3000.
//!
//! ```text
//! curl -i localhost:3000/orders --json '{"item": "teapot", "quantity": 1}'
//! curl -i localhost:3000/orders --json '{"item": "teapot", "quantity": 0}'     # 422
//! curl -i localhost:3000/health
//! ```

use std::{future::Future, net::Ipv4Addr, time::Duration};

use axum::{
    Json, Router,
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::{get, post},
};
use outbox::{Delivery, FromRef, Relay, relay::Health};
use serde::Deserialize;
use sqlx::{
    SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode},
};
use tokio::net::TcpListener;

#[outbox::message(topic = "orders.placed")]
#[derive(Debug, garde::Validate)]
struct OrderPlaced {
    #[outbox(key)]
    #[garde(skip)]
    order_id: i64,
    #[garde(length(min = 1))]
    item: String,
    #[garde(range(min = 1))]
    quantity: u32,
}

/// The state that message handlers can extract from.
#[derive(Clone, FromRef)]
struct App {
    mailer: Mailer,
}

#[derive(Clone)]
struct Mailer;

/// Runs after the commit. Message handlers take `outbox::State`, while the routes take axum's `State`.
#[outbox::handler]
async fn confirm(
    order: OrderPlaced,
    outbox::State(mailer): outbox::State<Mailer>,
    delivery: Delivery,
) -> std::io::Result<()> {
    mailer.send(&order, delivery.id()).await
}

static HANDLERS: outbox::Router<App> = outbox::router![confirm; requires OrderPlaced];

#[derive(Deserialize)]
struct NewOrder {
    item: String,
    quantity: u32,
}

/// Stores the order and publishes its message in one transaction.
async fn place(
    State(service): State<Service>,
    Json(new): Json<NewOrder>,
) -> Result<(StatusCode, String), Failure> {
    let mut tx = service.pool.begin_with("BEGIN IMMEDIATE").await?;
    let order_id = sqlx::query("INSERT INTO orders (item, quantity) VALUES (?1, ?2)")
        .bind(&new.item)
        .bind(new.quantity)
        .execute(&mut *tx)
        .await?
        .last_insert_rowid();
    OrderPlaced {
        order_id,
        item: new.item,
        quantity: new.quantity,
    }
    .publish(&mut tx)
    .await?;
    tx.commit().await?;
    Ok((StatusCode::CREATED, format!("order {order_id} is placed\n")))
}

/// A liveness probe. It fails only if the relay has stopped, because only then does the process need a restart. A relay that
/// can't reach its database keeps retrying.
async fn health(State(service): State<Service>) -> (StatusCode, String) {
    match service.relay.health() {
        Health::Live => (StatusCode::OK, "live\n".to_owned()),
        Health::Degraded(troubles) => {
            let troubles = troubles.iter().map(|trouble| format!("{trouble}\n"));
            (StatusCode::OK, troubles.collect())
        }
        Health::Stopped => (StatusCode::SERVICE_UNAVAILABLE, "stopped\n".to_owned()),
    }
}

/// Why a request failed.
enum Failure {
    Invalid(String),
    Internal(Box<dyn std::error::Error>),
}

impl From<outbox::Error> for Failure {
    fn from(error: outbox::Error) -> Self {
        match error.invalid() {
            Some(invalid) => Self::Invalid(invalid.to_string()),
            None => Self::Internal(error.into()),
        }
    }
}

impl From<sqlx::Error> for Failure {
    fn from(error: sqlx::Error) -> Self {
        Self::Internal(error.into())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        match self {
            Self::Invalid(rules) => {
                (StatusCode::UNPROCESSABLE_ENTITY, format!("{rules}\n")).into_response()
            }
            Self::Internal(error) => {
                eprintln!("a request failed: {error}");
                StatusCode::INTERNAL_SERVER_ERROR.into_response()
            }
        }
    }
}

/// The axum state that the routes share.
#[derive(Clone)]
struct Service {
    pool: SqlitePool,
    relay: Relay<App>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let pool = open().await?;
    let relay = Relay::builder("shop", &pool, &HANDLERS)
        .state(App { mailer: Mailer })
        .grace(Duration::from_secs(10))
        .build()
        .await?;
    let service = Service {
        pool,
        relay: relay.clone(),
    };
    let routes = Router::new()
        .route("/orders", post(place))
        .route("/health", get(health))
        .with_state(service);

    let port = std::env::var("PORT").map_or(Ok(3000), |port| port.parse())?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
    println!("listening on http://{}", listener.local_addr()?);

    // One signal stops both. The server first finishes its open requests, and the relay then waits for its running handlers.
    let relay = relay.spawn();
    axum::serve(listener, routes)
        .with_graceful_shutdown(stopped()?)
        .await?;
    let counts = relay.shutdown().await?;
    println!("stopped; messages delivered: {}", counts.delivered);
    Ok(())
}

/// Completes on Ctrl-C, or on the SIGTERM that Docker, Kubernetes and systemd send to stop a service.
fn stopped() -> std::io::Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let mut terminated = {
        use tokio::signal::unix::{SignalKind, signal};
        signal(SignalKind::terminate())?
    };
    Ok(async move {
        #[cfg(unix)]
        let terminated = terminated.recv();
        #[cfg(not(unix))]
        let terminated = std::future::pending::<()>();
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminated => {}
        }
    })
}

/// Opens the database, and creates the file and the tables if they are missing.
async fn open() -> anyhow::Result<SqlitePool> {
    let options: SqliteConnectOptions = match std::env::var("DATABASE_URL") {
        Ok(url) => url.parse()?,
        Err(_) => {
            let file = std::env::temp_dir().join("outbox-axum-service.db");
            SqliteConnectOptions::new().filename(file)
        }
    };
    let options = options
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .busy_timeout(Duration::from_secs(5));
    let pool = SqlitePool::connect_with(options).await?;
    sqlx::query("CREATE TABLE IF NOT EXISTS orders (id INTEGER PRIMARY KEY, item TEXT NOT NULL, quantity INTEGER NOT NULL)")
        .execute(&pool)
        .await?;
    outbox::migrate(&pool).await?;
    Ok(pool)
}

impl Mailer {
    async fn send(&self, order: &OrderPlaced, id: uuid::Uuid) -> std::io::Result<()> {
        println!(
            "order {}: {} x {} is confirmed (message {id})",
            order.order_id, order.quantity, order.item
        );
        Ok(())
    }
}

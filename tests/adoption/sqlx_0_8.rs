//! A service on sqlx 0.8 and SQLite. Its first argument selects what it does, and `DATABASE_URL` names the file.

use std::time::Duration;

use outbox::{Delivery, HandlerError, Outbox, Relay, State};
use sqlx::{
    SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode},
};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[outbox::message(topic = "orders.placed")]
#[derive(Debug, PartialEq)]
struct OrderPlaced {
    note: String,
}

#[outbox::handler]
async fn ship(
    order: OrderPlaced,
    State(pool): State<SqlitePool>,
    delivery: Delivery,
) -> std::result::Result<(), HandlerError> {
    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    delivery.settle_in(&mut tx).await?;
    let insert = sqlx::query("INSERT INTO shipments VALUES (?)").bind(order.note);
    insert.execute(&mut *tx).await?;
    Ok(tx.commit().await?)
}

static ROUTER: outbox::Router<SqlitePool> = outbox::router![ship];

fn order(note: &str) -> OrderPlaced {
    OrderPlaced { note: note.into() }
}

async fn open(url: &str, journal: SqliteJournalMode) -> Result<SqlitePool> {
    let file: SqliteConnectOptions = url.parse()?;
    let pool = SqlitePool::connect_with(file.create_if_missing(true).journal_mode(journal)).await?;
    sqlx::migrate!().run(&pool).await?;
    Ok(pool)
}

async fn relay(url: &str, pool: &SqlitePool) -> Result<Relay<SqlitePool>> {
    let relay = Relay::builder("shop", &outbox::connect(url)?, &ROUTER).state(pool.clone());
    Ok(relay.build().await?)
}

/// Runs one relay after another, on two files.
async fn deliver(url: &str, journal: SqliteJournalMode) -> Result {
    for url in [url, url, &format!("{url}-other")] {
        let pool = open(url, journal).await?;
        let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
        order("rolled back").publish(&mut tx).await?;
        tx.rollback().await?;
        let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
        order("committed").publish(&mut tx).await?;
        tx.commit().await?;
        assert_eq!(relay(url, &pool).await?.drain().await?.delivered, 1);
    }
    Ok(())
}

/// Publishes enough in one transaction for SQLite to move a statement's journal to a temporary file.
async fn import(pool: &SqlitePool, pragma: Option<String>) -> Result {
    let mut connection = pool.acquire().await?;
    if let Some(pragma) = pragma {
        sqlx::query(&pragma).execute(&mut *connection).await?;
    }
    let mut tx = sqlx::Connection::begin_with(&mut *connection, "BEGIN IMMEDIATE").await?;
    let order = order(&"x".repeat(250));
    for call in 0..20 {
        let keyed = |number| {
            order
                .publication()
                .dedup_key(format!("{number} {call}"), Duration::ZERO)
        };
        Outbox::default()
            .publish_all((0..100).map(keyed), &mut tx)
            .await?;
    }
    Ok(tx.rollback().await?)
}

async fn redrive(database: &impl outbox::DatabasePool) -> Result {
    let letters = Outbox::default().dead_letters(database);
    let redriven = letters.topic("orders.placed").redrive_all().await?;
    println!("{redriven} redriven");
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    tracing_subscriber::fmt::init();
    let url = std::env::var("DATABASE_URL")?;
    let mut arguments = std::env::args().skip(1);
    match arguments.next().as_deref() {
        Some("deliver-with-wal") => deliver(&url, SqliteJournalMode::Wal).await,
        Some("deliver-without-wal") => deliver(&url, SqliteJournalMode::Delete).await,
        Some("import") => {
            import(&open(&url, SqliteJournalMode::Wal).await?, arguments.next()).await
        }
        Some("redrive") => redrive(&outbox::connect(&url)?).await,
        Some("redrive-on-own-pool") => redrive(&sqlx_0_9::SqlitePool::connect(&url).await?).await,
        other => Err(format!("unknown argument: {other:?}").into()),
    }
}

#[tokio::test]
async fn an_order_is_shipped_once() -> Result {
    use outbox::testing::{Kit, Outcome, undelivered};

    let folder = tempfile::tempdir()?;
    let url = format!("sqlite://{}", folder.path().join("test.db").display());
    let pool = open(&url, SqliteJournalMode::Wal).await?;
    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    let id = order("one").publish(&mut tx).await?.id;
    assert_eq!(undelivered::<OrderPlaced>(&mut tx).await?, [order("one")]);
    tx.commit().await?;

    let kit = Kit::new(relay(&url, &pool).await?);
    assert_eq!(kit.deliver_twice(id).await?, Outcome::Delivered);
    let shipped = sqlx::query_scalar::<_, String>("SELECT note FROM shipments");
    assert_eq!(shipped.fetch_all(&pool).await?, ["one"]);
    Ok(())
}

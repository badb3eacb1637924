//! An outbox written by hand, and the point at which it stops being enough: one message that always
//! fails blocks all later ones. The same messages then go through this library.
//!
//! Run it with `cargo run --example by-hand`. It uses SQLite and needs no database server.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use outbox::{Outbox, Relay, State};
use sqlx::{
    SqlitePool, SqliteTransaction,
    sqlite::{SqliteConnectOptions, SqliteJournalMode},
};

const TABLE: &str = "CREATE TABLE mail_outbox (id INTEGER PRIMARY KEY, recipient TEXT NOT NULL)";

/// Call this in the transaction that changes your data.
async fn enqueue(tx: &mut SqliteTransaction<'_>, recipient: &str) -> sqlx::Result<()> {
    let insert = sqlx::query("INSERT INTO mail_outbox (recipient) VALUES (?)");
    insert.bind(recipient).execute(&mut **tx).await?;
    Ok(())
}

/// Call this once a second, from one task. A row is deleted only after its mail was sent.
async fn poll(pool: &SqlitePool, mailer: &Mailer) -> anyhow::Result<()> {
    let select = "SELECT id, recipient FROM mail_outbox ORDER BY id LIMIT 100";
    let rows: Vec<(i64, String)> = sqlx::query_as(select).fetch_all(pool).await?;
    for (id, recipient) in rows {
        mailer.send(&recipient)?;
        let delete = sqlx::query("DELETE FROM mail_outbox WHERE id = ?");
        delete.bind(id).execute(pool).await?;
    }
    Ok(())
}

// The same task with the library.

#[outbox::message(topic = "mails.requested")]
struct MailRequested {
    recipient: String,
}

#[outbox::handler(max_attempts = 3, backoff = "10ms..100ms")]
async fn send_mail(mail: MailRequested, State(mailer): State<Mailer>) -> anyhow::Result<()> {
    mailer.send(&mail.recipient)
}

static ROUTER: outbox::Router<Mailer> = outbox::router![send_mail; requires MailRequested];

/// The second recipient has no mailbox.
const RECIPIENTS: [&str; 4] = ["ada", "nobody", "grace", "linus"];

/// A mail server that remembers the recipients of its mails.
#[derive(Clone, Default)]
struct Mailer(Arc<Mutex<BTreeSet<String>>>);

impl Mailer {
    fn send(&self, recipient: &str) -> anyhow::Result<()> {
        anyhow::ensure!(recipient != "nobody", "no mailbox for {recipient}");
        let mut sent = self.0.lock().expect("the mutex is not poisoned");
        sent.insert(recipient.to_owned());
        Ok(())
    }

    /// Lists the recipients in alphabetical order.
    fn sent(&self) -> String {
        let sent = self.0.lock().expect("the mutex is not poisoned");
        let names: Vec<_> = sent.iter().map(String::as_str).collect();
        names.join(", ")
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let options = SqliteConnectOptions::new()
        .filename(folder.path().join("mails.db"))
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .busy_timeout(Duration::from_secs(5));
    let pool = SqlitePool::connect_with(options).await?;

    println!("Mails to send: {}", RECIPIENTS.join(", "));
    println!("1. By hand");
    by_hand(&pool).await?;
    println!("2. With the library");
    with_the_library(&pool).await?;
    pool.close().await;
    Ok(())
}

async fn by_hand(pool: &SqlitePool) -> anyhow::Result<()> {
    sqlx::query(TABLE).execute(pool).await?;
    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    for recipient in RECIPIENTS {
        enqueue(&mut tx, recipient).await?;
    }
    tx.commit().await?;

    let mailer = Mailer::default();
    for round in 1..=3 {
        if let Err(error) = poll(pool, &mailer).await {
            println!("   poll {round} failed: {error}");
        }
    }
    let waiting: i64 = sqlx::query_scalar("SELECT count(*) FROM mail_outbox")
        .fetch_one(pool)
        .await?;
    println!("   sent: {}; waiting: {waiting}", mailer.sent());
    Ok(())
}

async fn with_the_library(pool: &SqlitePool) -> anyhow::Result<()> {
    outbox::migrate(pool).await?;
    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    for recipient in RECIPIENTS {
        let recipient = recipient.to_owned();
        MailRequested { recipient }.publish(&mut tx).await?;
    }
    tx.commit().await?;

    let mailer = Mailer::default();
    let relay = Relay::builder("shop", pool, &ROUTER)
        .state(mailer.clone())
        .build()
        .await?;
    // A service would await `relay.run_until(shutdown)` instead.
    while count_waiting(pool).await? > 0 {
        relay.drain().await?;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    for letter in Outbox::default().dead_letters(pool).list().await? {
        let attempts = letter.attempts;
        if let Some(error) = letter.errors.last() {
            println!("   dead letter after {attempts} attempts: {}", error.text);
        }
    }
    let waiting = count_waiting(pool).await?;
    println!("   sent: {}; waiting: {waiting}", mailer.sent());
    Ok(())
}

/// Counts the messages that are neither delivered nor dead-lettered.
async fn count_waiting(pool: &SqlitePool) -> anyhow::Result<u64> {
    let stats = Outbox::default().stats(pool).await?;
    let routes = stats.routes.iter();
    Ok(routes.map(|route| route.pending() + route.processing).sum())
}

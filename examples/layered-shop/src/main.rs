//! A service in layers: an aggregate with an event enum, a repository, and two modules that each have their own state.

mod ledger;
mod mail;
mod order;
mod repository;

use std::sync::Arc;

use outbox::{Relay, Router};
use sqlx::{
    SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode},
};

use crate::{
    ledger::Ledger,
    mail::{Mail, Mailer},
    order::{Order, OrderEvent, OrderId},
};

tokio::task_local! {
    /// Who makes the current request. Two hooks carry it from the publisher to the handlers.
    static USER: String;
}

#[derive(outbox::FromRef)]
struct App {
    ledger: Ledger,
    mail: Mail,
}

// A new variant does not compile until a module handles it.
static ROUTER: Router<App> = outbox::router![..ledger::ROUTES, ..mail::ROUTES; requires OrderEvent];

struct ConsoleMailer;

#[async_trait::async_trait]
impl Mailer for ConsoleMailer {
    async fn send(&self, to: &str, text: &str) -> anyhow::Result<()> {
        println!("mail to {to}: {text}");
        Ok(())
    }
}

async fn checkout(pool: &SqlitePool, id: OrderId, email: &str) -> anyhow::Result<()> {
    let mut order = Order::place(id, email);
    order.pay(1_200);
    order.refund(200);
    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    repository::save(&mut tx, order).await?;
    Ok(tx.commit().await?)
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let file = SqliteConnectOptions::new().filename(folder.path().join("shop.db"));
    let pool = SqlitePool::connect_with(
        file.create_if_missing(true)
            .journal_mode(SqliteJournalMode::Wal)
            .busy_timeout(std::time::Duration::from_secs(5)),
    )
    .await?;
    outbox::migrate(&pool).await?;
    for table in [repository::TABLE, ledger::TABLE] {
        sqlx::query(table).execute(&pool).await?;
    }

    outbox::publish::set_header_hook(|headers| {
        if let Ok(user) = USER.try_with(String::clone) {
            headers.insert("user", user);
        }
    });
    let ledger = Ledger { pool: pool.clone() };
    let relay = Relay::builder("shop", &pool, &ROUTER)
        .state(App {
            ledger: ledger.clone(),
            mail: Mail {
                mailer: Arc::new(ConsoleMailer),
            },
        })
        .around(|call| {
            USER.scope(
                call.header("user").unwrap_or("system").to_owned(),
                call.run(),
            )
        })
        .build()
        .await?;

    for (id, email) in [(1, "customer@example.com"), (2, "no address")] {
        if let Err(error) = USER
            .scope("till-3".to_owned(), checkout(&pool, OrderId(id), email))
            .await
        {
            println!("order {id} is refused: {error}");
        }
    }
    relay.drain().await?;
    for line in ledger.lines().await? {
        println!("ledger: {line}");
    }
    Ok(())
}

//! Pushes a message to the live clients of all instances.

use std::time::Duration;

use outbox::State;
use sqlx::{PgPool, postgres::PgListener};
use tokio::sync::broadcast;

#[outbox::message(topic = "orders.changed")]
struct OrderChanged {
    id: i64,
}

#[outbox::handler(subscriber = "live")]
async fn notify(order: OrderChanged, State(pool): State<PgPool>) -> sqlx::Result<()> {
    let query = sqlx::query("SELECT pg_notify('orders', $1)");
    query.bind(order.id.to_string()).execute(&pool).await?;
    Ok(())
}

#[derive(Clone, Debug, PartialEq)]
enum Update {
    Order(String),
    Reload,
}

async fn listen(pool: PgPool, clients: broadcast::Sender<Update>) {
    while !pool.is_closed() {
        if let Err(error) = forward(&pool, &clients).await {
            eprintln!("live updates are interrupted: {error}");
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn forward(pool: &PgPool, clients: &broadcast::Sender<Update>) -> sqlx::Result<()> {
    let mut listener = PgListener::connect_with(pool).await?;
    listener.listen("orders").await?;
    let _ = clients.send(Update::Reload);
    // Unlike `recv`, `try_recv` reports a lost connection.
    while let Some(notification) = listener.try_recv().await? {
        let _ = clients.send(Update::Order(notification.payload().to_owned()));
    }
    Ok(())
}

mod postgres {
    use super::*;
    use crate::{LONG, service};

    static ROUTER: outbox::Router<PgPool> = outbox::router![notify];
    const DISCONNECT: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE application_name = 'live_recipe' AND query LIKE 'LISTEN%'";

    #[tokio::test]
    #[ignore = "needs a server; run scripts/test"]
    async fn all_instances_get_each_message_and_reload_after_a_disconnect() -> anyhow::Result<()> {
        let (pool, outbox, relay) = service("live_recipe", &ROUTER).await?;
        let mut clients = [(); 2].map(|()| {
            let (instance, client) = broadcast::channel(16);
            tokio::spawn(listen(pool.clone(), instance));
            client
        });
        let mut expect = async |update: Update| {
            for client in &mut clients {
                let received = tokio::time::timeout(LONG, client.recv()).await;
                assert_eq!(received, Ok(Ok(update.clone())));
            }
        };
        for id in [1, 2] {
            expect(Update::Reload).await;
            let mut tx = pool.begin().await?;
            outbox.publish(&OrderChanged { id }, &mut tx).await?;
            tx.commit().await?;
            relay.drain().await?;
            expect(Update::Order(id.to_string())).await;
            sqlx::query(DISCONNECT).execute(&pool).await?;
        }
        Ok(())
    }
}

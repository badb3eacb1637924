//! tokio-postgres, and its transactions from a pool of deadpool's.

use deadpool_postgres::{Config, Runtime};
use outbox_tests::Db;
use tokio_postgres::{Client, NoTls};

use crate::story::{PAY, ask, ended, story};

async fn connected(db: &Db) -> Client {
    let (client, connection) = tokio_postgres::connect(&db.url(), NoTls)
        .await
        .expect("connects");
    tokio::spawn(connection);
    client
}

macro_rules! in_tx {
    ($db:expr, $commit:literal, |$tx:ident| $work:block) => {{
        let mut client = connected($db).await;
        let mut tx = client.transaction().await.expect("begins");
        tx.execute(PAY, &[]).await.expect("pays");
        ended!(tx, $commit, |$tx| $work)
    }};
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn publish_works_in_a_tokio_postgres_transaction() {
    story!(Db::postgres().await, in_tx, ask);
}

macro_rules! in_pooled_tx {
    ($db:expr, $commit:literal, |$tx:ident| $work:block) => {{
        let mut config = Config::new();
        config.url = Some($db.url());
        let pool = config
            .create_pool(Some(Runtime::Tokio1), NoTls)
            .expect("a pool");
        let mut client = pool.get().await.expect("connects");
        let mut tx = client.transaction().await.expect("begins");
        tx.execute(PAY, &[]).await.expect("pays");
        ended!(tx, $commit, |$tx| $work)
    }};
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn publish_works_in_a_deadpool_postgres_transaction() {
    story!(Db::postgres().await, in_pooled_tx, ask);
}

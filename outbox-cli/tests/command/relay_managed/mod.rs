//! `outbox relay` under the conditions of managed databases. Where a test creates a role, that role has only the printed grants.

mod credentials;
mod once;
mod secrets_managers;
mod servers;

use outbox_tests::{
    Db, eventually,
    wait::{LONG, secs},
};

use crate::{bare, outbox, relay::Running, waiting};

const FORWARD: &str = "[forward]\n\"lab.plain\" = 'http.hooks'\n\"lab.*\" = 'http.hooks'\n";

fn new_role_name() -> String {
    format!("r{}", &uuid::Uuid::new_v4().simple().to_string()[..12])
}

async fn create_relay_role(db: &Db, role: &str) {
    db.execute(&format!("CREATE USER {role}")).await;
    db.execute(outbox(db, &["grants", "relay", "--to", role]).await.ok())
        .await;
}

/// Replaces the superuser in a URL.
fn url_as(url: &str, role: &str) -> String {
    url.replace("postgres@", &format!("{role}@"))
        .replace("root@", &format!("{role}@"))
}

fn start(url: &str, config: &str) -> Running {
    Running::with(config, |args| bare(&[args, &["--database", url]].concat()))
}

async fn shows(relay: &Running, path: &str, text: &str) {
    eventually(LONG, || relay.page(path), |page| page.contains(text)).await;
}

async fn all_delivered(db: &Db) {
    eventually(LONG, || db.count("1 = 1"), |rows| *rows == 0).await;
}

async fn deliver_one(db: &Db) {
    waiting(db, "lab.plain", &db.ago(secs(1))).await;
    all_delivered(db).await;
}

/// Waits until a relay on Postgres has a listener that works.
async fn listens(db: &Db) {
    let leaders = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'outbox lookout'";
    eventually(LONG, || db.scalar(leaders), |count| *count == 1).await;
}

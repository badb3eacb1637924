//! The page as part of `outbox relay`.

use outbox_tests::{
    Db, eventually, on_every_database,
    process::free_port,
    wait::{LONG, secs},
};
use sqlx::{Connection as _, Executor as _, PgConnection};
use tokio::task::JoinSet;

use super::{Folder, REQUIRED, Site, send, stop, user};
use crate::{
    relay::{hooks, topics},
    relay_receiving, settled, waiting,
};

on_every_database! {
    direct: [blocked_pages_neither_delay_a_new_relay_nor_end_with_the_old_one],
}

fn forwarding(metrics: u16, hooks: &str) -> String {
    format!(
        "[relay]\nname = 'forwarder'\nlisten = '127.0.0.1:{metrics}'\n[forward]\na = {{ to = 'http.hooks', ordered = false }}\n'b*' = 'http.hooks'\n{hooks}"
    )
}

async fn blocked_pages_neither_delay_a_new_relay_nor_end_with_the_old_one(db: Db) {
    let ((hooks, received), metrics) = (hooks().await, free_port());
    let id = settled(&db, "dead", "a", "k", "no route").await;
    waiting(&db, "a", &db.ago(secs(1))).await;
    let site = Site::start(&db, "relay", &forwarding(metrics, &hooks)).await;
    eventually(LONG, async || topics(&received), |got| *got == ["a"]).await;
    site.get("/metrics", &user("ann")).await.is(404);
    send(metrics, "GET /", &user("ann"), "").await.is(404);

    // A message's page reads the journal, so two requests occupy a whole pool.
    let mut lock = PgConnection::connect(&db.url()).await.expect("connects");
    lock.execute("BEGIN; LOCK TABLE outbox_journal")
        .await
        .expect("locks");
    let port = site.port;
    let visit =
        |_| async move { send(port, &format!("GET /messages/{id}"), &user("ann"), "").await };
    let pages = JoinSet::from_iter((0..2).map(visit));
    let blocked = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'";
    eventually(LONG, || db.scalar(blocked), |count| *count >= 2).await;

    waiting(&db, "b", &db.ago(secs(1))).await;
    eventually(LONG, async || topics(&received), |got| *got == ["a", "b"]).await;
    lock.close().await.expect("unlocks");
    for page in pages.join_all().await {
        page.is(200);
    }
    site.get("/", &user("ann")).await.is(200);
    stop(site.process).await;
}

#[tokio::test]
async fn a_relay_refuses_the_page_without_a_proxy() {
    let db = Db::sqlite().await;
    let relay = forwarding(0, &hooks().await.0);
    let ran = Folder::with(&relay).run(&db, &["relay", "--dry-run"]).await;
    assert!(!ran.ok().contains("web page"));
    let folder = Folder::with(&format!("[web]\n{relay}"));
    for args in [&["relay", "--dry-run"][..], &["relay"]] {
        let ran = folder.run(&db, args).await;
        for text in ["line 1: ", "[web.proxy]", "web` when you need the page"] {
            assert!(ran.fails(2).contains(text), "{}", ran.shown());
        }
    }
    folder
        .run(&db, &["web", "--dry-run"])
        .await
        .has("on 127.0.0.1");
}

#[tokio::test]
async fn the_page_cannot_share_a_port_with_metrics_or_webhooks() {
    let (db, metrics, webhooks) = (Db::sqlite().await, free_port(), free_port());
    let relay = format!(
        "{}[receive.in]\ntopics = ['a']\nhttp = {{ listen = '127.0.0.1:{webhooks}', secrets = ['{}'] }}\n",
        forwarding(metrics, &hooks().await.0),
        relay_receiving::SECRET
    );
    for (port, owner) in [(metrics, "/health and /metrics"), (webhooks, "a webhook")] {
        let page = format!("{REQUIRED}secret = '${{SECRET}}'\nlisten = '[::1]:{port}'");
        for args in [&["relay", "--dry-run"][..], &["relay"]] {
            let ran = Folder::with(&format!("{relay}{page}")).run(&db, args).await;
            let expected = format!("cannot share port {port} with {owner}");
            assert!(ran.fails(2).contains(&expected), "{}", ran.shown());
        }
    }
}

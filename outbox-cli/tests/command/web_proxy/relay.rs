//! The page as part of `outbox relay`.

use outbox_tests::{
    Db, eventually, on_every_database,
    process::free_port,
    wait::{LONG, secs, within},
};
use sqlx::{Connection as _, Executor as _, PgConnection};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    task::JoinSet,
};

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
        "[relay]\nlisten = '127.0.0.1:{metrics}'\n[forward]\na = 'http.hooks'\n'b*' = 'http.hooks'\n{hooks}"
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
async fn without_a_proxy_table_the_page_is_on_loopback_with_a_token() {
    let (db, port) = (Db::sqlite().await, free_port());
    let relay = forwarding(0, &hooks().await.0);
    for (table, has_page) in [("", false), ("[web]", true)] {
        let ran = Folder::with(&format!("{relay}{table}"))
            .run(&db, &["relay", "--dry-run"])
            .await;
        assert_eq!(ran.ok().contains("web page"), has_page);
    }
    let folder = Folder::with(&format!("{relay}[web]\nport = {port}"));
    let mut process = folder.start(&db, "relay");
    let mut out = BufReader::new(process.stdout.take().expect("a pipe")).lines();
    let url = within(LONG, out.next_line())
        .await
        .expect("reads")
        .expect("a URL");
    let path = url
        .strip_prefix(&format!("http://127.0.0.1:{port}"))
        .expect(&url);
    let host = format!("Host: 127.0.0.1:{port}");
    send(port, "GET /", &host, "").await.is(403);
    send(port, &format!("GET {path}"), &host, "").await.is(200);
    stop(process).await;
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
        for page in [
            format!("[web]\nport = {port}"),
            format!("{REQUIRED}secret = '${{SECRET}}'\nlisten = '[::1]:{port}'"),
        ] {
            for args in [&["relay", "--dry-run"][..], &["relay"]] {
                let ran = Folder::with(&format!("{relay}{page}")).run(&db, args).await;
                let expected = format!("cannot share port {port} with {owner}");
                assert!(ran.fails(2).contains(&expected), "{}", ran.shown());
            }
        }
    }
}

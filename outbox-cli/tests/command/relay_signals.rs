//! SIGTERM while `outbox relay` connects, and while it delivers.

use outbox_tests::{
    Db, eventually,
    wait::{LONG, within},
};
use tokio::net::TcpListener;

use crate::{bare, relay::Running, waiting};

/// A server that never answers, and its address.
async fn silent() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    (listener, address)
}

fn forward_to(address: &str) -> String {
    format!(
        "[forward]\n'*' = {{ to = 'http.hooks', ordered = false }}\n[http.hooks]\nurl = 'http://{address}'\nallow_plain_http = true\n"
    )
}

#[tokio::test]
async fn a_relay_handles_sigterm_while_it_first_connects() {
    let (database, address) = silent().await;
    let url = format!("postgres://app@{address}/shop");
    let relay = Running::with(&forward_to(&address), |args| {
        bare(&[args, &["--database", &url]].concat())
    });
    let _connection = within(LONG, database.accept()).await.expect("connects");
    relay.stop().await;
}

#[tokio::test]
async fn a_relay_is_not_ready_while_it_finishes_its_calls() {
    let (db, (receiver, address)) = (Db::sqlite().await, silent().await);
    waiting(&db, "lab.task", db.now()).await;
    let mut relay = Running::start(&db, &forward_to(&address));
    let call = within(LONG, receiver.accept()).await.expect("calls");
    eventually(LONG, || relay.page("/ready"), |page| page.contains("true")).await;
    relay.terminate();
    eventually(LONG, || relay.page("/ready"), |page| page.contains("false")).await;
    drop((call, receiver));
    relay.ended(0).await;
}

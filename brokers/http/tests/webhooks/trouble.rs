//! A receiver that is stuck or slow.

use axum::{http::StatusCode, response::IntoResponse as _};
use outbox::{Relay, sink::Forwards};
use outbox_tests::{
    Db, Gate, each, eventually,
    stuck::{self, SLOW_ANSWER},
    wait::{LONG, secs},
};
use tokio::sync::watch;

use crate::{server, to};

outbox_tests::on_every_database! {
    unpooled: [
        #[ignore = "takes long; run scripts/test"] ten_topics_on_a_frozen_receiver_leave_room_for_others,
        #[ignore = "takes long; run scripts/test"] hundreds_of_topics_on_a_frozen_receiver_leave_room_for_others,
    ]
}

/// Returns the URL of a receiver, and a switch that makes it hold back its responses.
async fn freezable() -> (String, watch::Sender<bool>) {
    let (freeze, is_frozen) = watch::channel(false);
    let (url, _) = server(move || {
        let mut is_frozen = is_frozen.clone();
        async move {
            let _ = is_frozen.wait_for(|is_frozen| !is_frozen).await;
            StatusCode::OK.into_response()
        }
    })
    .await;
    (url, freeze)
}

async fn ten_topics_on_a_frozen_receiver_leave_room_for_others(db: Db) {
    let (url, is_frozen) = freezable().await;
    let http = to(&url).build().expect("a sink");
    let set = |value| is_frozen.send_modify(|is_frozen| *is_frozen = value);
    stuck::frozen(
        &db,
        http,
        secs(15),
        async || set(true),
        async |_| set(false),
    )
    .await;
}

async fn hundreds_of_topics_on_a_frozen_receiver_leave_room_for_others(db: Db) {
    let (url, is_frozen) = freezable().await;
    let http = to(&url).build().expect("a sink");
    let set = |value| is_frozen.send_modify(|is_frozen| *is_frozen = value);
    stuck::frozen_with_many_topics(&db, http, async || set(true), async |_| set(false)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_receiver_gets_each_message_once() {
    let (db, is_slow) = (Db::sqlite().await, Gate::closed());
    let gate = is_slow.clone();
    let (url, _) = server(move || {
        let delay = SLOW_ANSWER * gate.is_open().into();
        async move {
            tokio::time::sleep(delay).await;
            StatusCode::OK.into_response()
        }
    })
    .await;
    stuck::slow(&db, to(&url).build().expect("a sink"), || is_slow.open()).await;
    db.remove().await;
}

/// Both topics count as stuck, because nothing else is answered. Their good messages must still go out at once.
#[tokio::test(flavor = "multi_thread")]
async fn messages_that_hang_the_receiver_do_not_hold_back_the_others() {
    let db = Db::sqlite().await;
    let router = axum::Router::new().fallback(async |body: String| {
        if body.contains("hangs") {
            std::future::pending::<()>().await;
        }
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let listener = listener.expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    tokio::spawn(axum::serve(listener, router).into_future());
    let publish = async |key: &str, messages: usize| {
        for topic in stuck::topics(2) {
            let rows = vec![format!(r#"('{topic}', '{key}', '["{key}"]')"#); messages].join(", ");
            let insert = format!("INSERT INTO outbox (topic, key, payload) VALUES {rows}");
            db.execute(&insert).await;
        }
    };
    publish("hangs", 10).await;
    let http = to(&url).timeout(secs(4)).build().expect("a sink");
    let forwards = stuck::topics(2).try_fold(Forwards::new(), |forwards, topic| {
        forwards.topic(&topic, [1], http.clone())
    });
    let forwards = forwards.expect("valid topics");
    let relay = each!(db, pool => Relay::forwarding("lab", pool, forwards)).keep_delivered(true);
    let relay = relay.build().await.expect("starts").spawn();
    let postponed = "available_at >= created_at + 250";
    let is_retried = format!("state = 'processing' AND {postponed}");
    let retried = || db.count(&is_retried);
    eventually(LONG, retried, |retried| *retried >= 16).await;

    publish("good", 3).await;
    let delivered = || db.count("state = 'delivered'");
    eventually(LONG, delivered, |delivered| *delivered == 6).await;
    assert_eq!(db.count(&format!("key = 'good' AND {postponed}")).await, 0);
    relay.shutdown().await.expect("stops");
    db.remove().await;
}

#[tokio::test]
async fn unusual_keys_are_delivered() {
    let db = Db::sqlite().await;
    let (url, _) = server(|| async { StatusCode::OK.into_response() }).await;
    stuck::send_unusual_keys(&db, to(&url).build().expect("a sink"), 2).await;
    db.remove().await;
}

//! How a response's status and `Retry-After` header affect a message and its topic.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use axum::{
    http::{StatusCode, header::RETRY_AFTER},
    response::IntoResponse as _,
};
use outbox::relay::Counts;
use outbox_http::{Http, HttpBuilder, StatusAction};
use outbox_tests::{
    Db,
    accounts::{AccountChanged, change},
    each, eventually,
    forwarding::ends,
    relay,
    wait::{LONG, secs},
};

use crate::{ROUTER, Requests, drained, publish, server, to};

/// Returns the action that the relay takes when the receiver responds with `status`.
async fn action(
    db: &Db,
    status: u16,
    configure: impl Fn(HttpBuilder) -> HttpBuilder,
) -> StatusAction {
    let code = StatusCode::from_u16(status).expect("a status");
    let (url, requests) = server(move || async move { code.into_response() }).await;
    publish(db, 5).await;
    publish(db, 6).await;
    let http = configure(to(&url)).build().expect("a sink");
    let relay = relay!(db, ROUTER, http; concurrency(1));
    let counts = relay.drain().await.expect("drains");
    let requests = requests.lock().expect("not poisoned").len();
    db.execute("DELETE FROM outbox").await;
    let Counts {
        delivered,
        failed,
        released,
        dead,
        ..
    } = counts;
    match [delivered, failed, released, dead] {
        [2, 0, 0, 0] => StatusAction::Delivered,
        [0, 2, 0, 0] => StatusAction::Retry,
        // The first request, and a trial with each message.
        [0, 0, _, 0] if requests == 3 => StatusAction::Unavailable,
        [0, 0, 2, 0] => StatusAction::Ambiguous,
        [0, 0, 0, 2] => StatusAction::DeadLetter,
        _ => panic!("{status}: {counts:?}"),
    }
}

#[tokio::test]
async fn each_status_has_its_documented_default() {
    let db = Db::sqlite().await;
    let unavailable = [302, 401, 405, 406, 407, 411, 414, 415, 429, 502, 503];
    for (expected, statuses) in [
        (StatusAction::Delivered, &[200, 202, 204][..]),
        (StatusAction::DeadLetter, &[412, 413, 422, 431]),
        (StatusAction::Ambiguous, &[400, 403, 404, 410, 504]),
        (StatusAction::Unavailable, &unavailable),
        (StatusAction::Retry, &[408, 409, 500]),
    ] {
        for &status in statuses {
            assert_eq!(
                action(&db, status, |builder| builder).await,
                expected,
                "{status}"
            );
        }
    }
    db.remove().await;
}

#[tokio::test]
async fn the_action_for_a_status_can_be_configured() {
    let db = Db::sqlite().await;
    let changed = [
        (409, StatusAction::Delivered),
        (202, StatusAction::Retry),
        (400, StatusAction::Unavailable),
        (404, StatusAction::DeadLetter),
        (422, StatusAction::Ambiguous),
    ];
    let configure = |builder| {
        changed
            .iter()
            .fold(builder, |all: HttpBuilder, (status, action)| {
                all.on_status(*status, *action)
            })
    };
    for (status, expected) in changed.into_iter().chain([(200, StatusAction::Delivered)]) {
        assert_eq!(action(&db, status, configure).await, expected, "{status}");
    }
    db.remove().await;
}

#[test]
fn impossible_statuses_and_a_zero_timeout_are_refused() {
    let builder = || to("http://127.0.0.1:1");
    for (builder, expected) in [
        (builder().on_status(199, StatusAction::Retry), "199 is not"),
        (
            builder().on_status(600, StatusAction::Retry),
            "from 200 to 599",
        ),
        (builder().timeout(Duration::ZERO), "the timeout is zero"),
    ] {
        let error = builder.build().expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// A receiver that answers its first request with this status and `Retry-After`, and accepts all others.
async fn busy_at_first(status: StatusCode, retry_after: &str) -> (HttpBuilder, Requests) {
    let (is_first, retry_after) = (Arc::new(AtomicBool::new(true)), retry_after.to_owned());
    let (url, requests) = server(move || {
        let response = if is_first.swap(false, Ordering::SeqCst) {
            (status, [(RETRY_AFTER, retry_after.clone())]).into_response()
        } else {
            StatusCode::OK.into_response()
        };
        async { response }
    })
    .await;
    (to(&url), requests)
}

/// Returns the remaining time of the wait that all relays share.
async fn stored_wait(db: &Db) -> Option<Duration> {
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    let until = stats
        .routes
        .into_iter()
        .find_map(|route| route.unavailable?.until)?;
    until.duration_since(SystemTime::now()).ok()
}

async fn resume(db: &Db, topic: &str) -> bool {
    each!(db, pool => db.outbox().resume(pool, topic).await).expect("resumes")
}

#[tokio::test]
async fn retry_after_stops_all_relays_until_the_topic_is_resumed() {
    let date = httpdate::fmt_http_date(SystemTime::now() + secs(600));
    for (retry_after, expected) in [
        (&*date, secs(600)),
        ("600", secs(600)),
        ("86400", secs(900)),
        ("18446744073709551615", secs(900)),
        ("99999999999999999999999", secs(900)),
    ] {
        let db = Db::sqlite().await;
        let (builder, requests) = busy_at_first(StatusCode::TOO_MANY_REQUESTS, retry_after).await;
        let http = builder.build().expect("a sink");
        let first = relay!(db, ROUTER, http).spawn();
        publish(&db, 1).await;
        let left = eventually(LONG, || stored_wait(&db), Option::is_some).await;
        assert!(
            left <= Some(expected) && left > Some(expected - LONG * 2),
            "{retry_after}: {left:?}"
        );
        publish(&db, 2).await;
        drained(&db, &http).await;
        assert_eq!(
            requests.lock().expect("not poisoned").len(),
            1,
            "a second relay sends nothing"
        );
        assert!(resume(&db, "payments.settled").await);
        ends(&db, first, 2, 0).await;
        db.remove().await;
    }
}

#[tokio::test]
async fn resume_ends_the_retry_after_of_an_ordered_topic() {
    static ORDERED: outbox::Router<Http> = outbox::router![AccountChanged => Http];
    let db = Db::sqlite().await;
    let (builder, requests) = busy_at_first(StatusCode::SERVICE_UNAVAILABLE, "600").await;
    change(&db, &["a"], 1..=3).await;
    let relay = relay!(db, ORDERED, builder.build().expect("a sink")).spawn();
    eventually(LONG, || stored_wait(&db), Option::is_some).await;
    assert_eq!(requests.lock().expect("not poisoned").len(), 1);
    assert!(resume(&db, "lab.account").await);
    ends(&db, relay, 3, 0).await;
    db.remove().await;
}

#[tokio::test]
async fn retry_after_delays_one_message_only_if_a_throttling_status_means_retry() {
    let db = Db::sqlite().await;
    for (status, retry_after, delayed) in [
        (StatusCode::TOO_MANY_REQUESTS, "600", 1),
        (StatusCode::TOO_MANY_REQUESTS, "soon", 0),
        (StatusCode::INTERNAL_SERVER_ERROR, "600", 0),
    ] {
        let (builder, _) = busy_at_first(status, retry_after).await;
        let http = builder.on_status(429, StatusAction::Retry).build();
        publish(&db, 1).await;
        assert_eq!(drained(&db, &http.expect("a sink")).await.failed, 1);
        let due_later = format!("available_at > {}", db.ahead(secs(300)));
        assert_eq!(
            db.count(&due_later).await,
            delayed,
            "{status}, {retry_after}"
        );
        assert_eq!(stored_wait(&db).await, None);
        db.execute("DELETE FROM outbox").await;
    }
    db.remove().await;
}

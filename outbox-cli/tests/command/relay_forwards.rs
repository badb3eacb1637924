//! Several destinations, limits, schedules and rolling deploys of `outbox relay`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Instant,
};

use axum::http::StatusCode;
use outbox_tests::{
    Db, accounts, eventually, on_every_database,
    wait::{LONG, millis, secs},
};

use crate::{
    relay::{Running, hooks, topics},
    relay_receiving::{arrived, dry_run, numbers},
    waiting,
};

on_every_database! {
    all: [
        each_destination_has_its_own_progress,
        an_edited_file_runs_next_to_its_predecessor,
        schedules_publish_their_missed_ticks,
    ],
    sqlite: [
        an_entry_overrides_the_retries_of_the_relay,
        concurrency_and_rate_hold_across_versions,
        max_delay_spaces_the_claims,
    ]
}

/// Starts a slow receiver that answers with this status. Returns the destination `http.slow`, and the most requests that ran at once.
async fn slow(status: StatusCode) -> (String, Arc<AtomicUsize>) {
    let (running, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let seen = Arc::clone(&most);
    let pages = axum::Router::new().fallback(async move || {
        seen.fetch_max(running.fetch_add(1, SeqCst) + 1, SeqCst);
        tokio::time::sleep(millis(30)).await;
        running.fetch_sub(1, SeqCst);
        status
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async { axum::serve(listener, pages).await });
    (
        format!("[http.slow]\nurl = 'http://{address}'\nallow_plain_http = true\n"),
        most,
    )
}

async fn rows(db: &Db, condition: &str, expected: i64) {
    eventually(LONG, || db.count(condition), |rows| *rows == expected).await;
}

async fn relays(db: &Db, expected: i64) {
    let count = || db.scalar("SELECT count(*) FROM outbox_relays");
    eventually(LONG, count, |relays| *relays == expected).await;
}

async fn each_destination_has_its_own_progress(db: Db) {
    let ((first, early), (second, late)) = (hooks().await, hooks().await);
    let (down, _) = slow(StatusCode::SERVICE_UNAVAILABLE).await;
    accounts::change(&db, &["a"], 1..=5).await;
    db.insert_tasks("lab.task", 3).await;
    let file = format!("[forward]\n'lab.*' = ['http.slow', 'http.hooks']\n{first}");
    let relay = Running::start(&db, &format!("{file}{down}"));
    arrived(&early, 8).await;
    relay.stop().await;

    let without = dry_run(&db, &file.replace("'http.slow', ", "")).await;
    assert!(
        without
            .err
            .contains("`outbox unsubscribe lab.task@http.slow`"),
        "{}",
        without.shown()
    );

    // Only copies are left, from which the next relay has to discover the topics and their order.
    let relay = Running::start(&db, &format!("{file}{}", second.replace("hooks", "slow")));
    rows(&db, "1 = 1", 0).await;
    relay.stop().await;
    for received in [early, late] {
        assert_eq!(topics(&received).len(), 8);
        assert_eq!(numbers(&received, "a"), [1, 2, 3, 4, 5]);
    }
}

async fn an_edited_file_runs_next_to_its_predecessor(db: Db) {
    let ((first, kept), (second, added)) = (hooks().await, hooks().await);
    let second = second.replace("hooks", "added");
    waiting(&db, "lab.task", &db.ahead(secs(3_600))).await;
    let old = Running::start(&db, &format!("[forward]\n'lab.*' = 'http.hooks'\n{first}"));
    relays(&db, 1).await;

    // An unrelated relay must not take a share of the messages, but may subscribe.
    let unrelated = |to: &str| format!("name = 'other'\n[forward]\n'lab.*' = {to}\n{second}");
    let log = Running::start(&db, &unrelated("'http.added'"))
        .ended(2)
        .await;
    assert!(log.contains("\"forwarder\" delivers"), "{log}");
    dry_run(&db, &format!("[relay]\n{}", unrelated("['http.added']")))
        .await
        .ok();

    let both = "[{ to = 'http.hooks', subscriber = false }, 'http.added']";
    let new = Running::start(
        &db,
        &format!("[forward]\n'lab.*' = {both}\n{first}{second}"),
    );
    relays(&db, 2).await;
    old.stop().await;
    db.insert_tasks("lab.task", 3).await;
    rows(&db, "1 = 1", 1).await;
    new.stop().await;
    assert_eq!((topics(&kept).len(), topics(&added).len()), (3, 3));
}

async fn schedules_publish_their_missed_ticks(db: Db) {
    let (hooks, received) = hooks().await;
    let yearly = "[[schedule]]\ncron = '0 6 1 1 *'\nzone = 'Asia/Tokyo'";
    let file = format!(
        "[forward]\n'*' = 'http.hooks'\n{hooks}{yearly}\ntopic = 'latest'\n{yearly}\ntopic = 'all'\ncatch_up = 'all'"
    );
    let relay = Running::start(&db, &file);
    eventually(
        LONG,
        || db.scalar("SELECT count(*) FROM outbox_schedules"),
        |rows| *rows == 2,
    )
    .await;
    relay.stop().await;
    let four_years_ago = db.ago(secs(1_461 * 86_400));
    db.execute(&format!(
        "UPDATE outbox_schedules SET last_tick = {four_years_ago}"
    ))
    .await;
    let relay = Running::start(&db, &file);
    arrived(&received, 5).await;
    relay.stop().await;
    assert_eq!(topics(&received), ["all", "all", "all", "all", "latest"]);
    let payload = &received.lock().expect("not poisoned")[0].1;
    assert!(payload.ends_with(r#"-01-01T06:00:00+09:00"}"#), "{payload}");
}

async fn an_entry_overrides_the_retries_of_the_relay(db: Db) {
    let (failing, _) = slow(StatusCode::CONFLICT).await;
    db.insert_tasks("patient", 1).await;
    db.insert_tasks("hurried", 1).await;
    let file = format!(
        "backoff = '2h..3h'
        jitter = 0
        poll_interval = '20ms'
        [forward]
        patient = 'http.slow'
        hurried = {{ to = [{{ to = 'http.slow', max_attempts = 3 }}], max_attempts = 1, backoff = '1ms..2ms' }}
        {failing}on_status.409 = 'retry'"
    );
    let relay = Running::start(&db, &file);
    rows(
        &db,
        "topic = 'hurried' AND state = 'dead' AND attempts = 3",
        1,
    )
    .await;
    rows(
        &db,
        &format!(
            "topic = 'patient' AND available_at > {}",
            db.ahead(secs(7_000))
        ),
        1,
    )
    .await;
    relay.stop().await;
}

async fn concurrency_and_rate_hold_across_versions(db: Db) {
    let ((slow, most), (hooks, received)) = (slow(StatusCode::OK).await, hooks().await);
    db.insert_tasks("a", 8).await;
    db.execute("UPDATE outbox SET version = 3").await;
    db.insert_tasks("a", 8).await;
    let list = "[{ to = 'http.slow', concurrency = 1 }, { to = 'http.hooks', rate = '1/h' }]";
    let relay = Running::start(&db, &format!("[forward]\na = {list}\n{slow}{hooks}"));
    rows(&db, "1 = 1", 15).await;
    relay.stop().await;
    assert_eq!((most.load(SeqCst), topics(&received).len()), (1, 1));
}

async fn max_delay_spaces_the_claims(db: Db) {
    let (hooks, received) = hooks().await;
    let file =
        format!("max_delay = '2s'\npoll_interval = '1h'\n[forward]\na = 'http.hooks'\n{hooks}");
    let relay = Running::start(&db, &file);
    relays(&db, 1).await;
    let began = Instant::now();
    for count in 1..=2 {
        db.insert_tasks("a", 1).await;
        arrived(&received, count).await;
    }
    // A lower bound, which a slow machine cannot break.
    assert!(began.elapsed() >= millis(1_500), "{:?}", began.elapsed());
    relay.stop().await;
}

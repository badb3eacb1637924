//! A shop with every kind of problem. Tests the order of topics on the overview, and takes the manual's screenshots.
//!
//! `OUTBOX_TEST_PICTURES=outbox/docs/operate cargo test -p outbox-web --test web pictures -- --ignored` regenerates them.

use outbox_tests::{
    Db,
    history::{Entry, write_history},
    wait::{millis, secs},
};
use uuid::Uuid;

use crate::{
    browser::{Browser, Setup},
    shop::{page_for_ann, serve},
};

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;

struct Busy(Db);

impl Busy {
    /// Inserts `count` messages that became due `ago` seconds ago.
    async fn wait(&self, topic: &str, count: u64, ago: u64) {
        for n in 0..count {
            let due = self.0.ago(secs(ago) - millis(n * 100));
            self.insert(topic, n, &format!("'pending', 0, {due}, NULL, '[]'"))
                .await;
        }
    }

    /// Inserts `count` messages that failed `ago` seconds ago and will be retried soon.
    async fn fail(&self, topic: &str, count: u64, ago: u64, error: &str) {
        for n in 0..count {
            let (due, errors) = (self.0.ahead(secs(120 + n)), self.errors(ago, error).await);
            self.insert(topic, n, &format!("'pending', 4, {due}, NULL, '{errors}'"))
                .await;
        }
    }

    async fn die(&self, topic: &str, count: u64, ago: u64, error: &str) {
        for n in 0..count {
            let (at, errors) = (self.0.ago(secs(ago + n)), self.errors(ago, error).await);
            self.insert(topic, n, &format!("'dead', 10, {at}, {at}, '{errors}'"))
                .await;
        }
    }

    async fn errors(&self, ago: u64, error: &str) -> String {
        let now = self.0.scalar(&format!("SELECT {}", self.0.now())).await;
        let at = now - i64::try_from(ago * 1000).expect("a short time");
        format!(
            "[{{\"attempt\":3,\"at\":{at},\"text\":\"{error}\"}},{{\"attempt\":4,\"at\":{},\"text\":\"{error}\"}}]",
            at + 9000
        )
    }

    async fn insert(&self, topic: &str, n: u64, rest: &str) {
        let id = Uuid::now_v7();
        self.0
            .execute(&format!(
                "INSERT INTO outbox (id, topic, \"key\", payload, state, attempts, available_at, settled_at, errors) VALUES \
                 ('{id}', '{topic}', 'customer-{}', '{{\"order\":{},\"total\":\"19.90\",\"items\":[{{\"name\":\"teapot\",\"quantity\":1}}]}}', {rest})",
                4711 + n,
                90_211 + n
            ))
            .await;
    }
}

async fn busy_shop() -> Db {
    let db = Db::sqlite().await;
    let shop = Busy(db.clone());
    shop.wait("orders.placed", 3, 2).await;
    shop.wait("search.indexed", 960, 16 * MINUTE).await;
    shop.fail("orders.placed", 11, 14 * MINUTE, "550 no such mailbox")
        .await;
    shop.die("payments.settled", 42, 3 * HOUR, "the bank answered 503")
        .await;
    shop.die(
        "payments.settled",
        2,
        5 * HOUR,
        "missing field `currency` at line 1 column 44",
    )
    .await;
    shop.wait("invoices.due", 25, 2 * HOUR).await;
    shop.wait("reports.requested", 7, 40 * MINUTE).await;
    let paused = format!(
        "INSERT INTO outbox_pauses (topic, reason, paused_at) VALUES ('reports.requested', 'the warehouse is rebuilt until noon', {})",
        db.ago(secs(45 * MINUTE))
    );
    db.execute(&paused).await;
    let topics = [
        "customers.changed",
        "orders.placed",
        "payments.settled",
        "reports.requested",
        "search.indexed",
    ];
    let routes = topics.map(|topic| {
        serde_json::json!({ "topic": topic, "subscriber": "", "version": 1, "sealed": false, "share": 0 })
    });
    let served = serde_json::Value::from_iter(routes);
    let endpoints = serde_json::json!([
        { "topic": "search.indexed", "role": "source", "name": "catalogue" },
        { "topic": "search.indexed", "role": "handler", "name": "update_index" },
    ]);
    let activity = serde_json::json!([
        { "topic": "orders.placed", "period_ms": 30_000, "delivered": 615, "failed": 3 },
        { "topic": "payments.settled", "period_ms": 30_000, "delivered": 88 },
        { "topic": "search.indexed", "period_ms": 30_000, "delivered": 25, "calls": 25, "calls_us": 60_000_000, "running": 2 },
    ]);
    for host in ["shop-1", "shop-2"] {
        db.execute(&format!(
            "INSERT INTO outbox_relays (id, routes, name, host, build, endpoints, activity, started_at, seen_at) \
             VALUES ('{}', '{served}', 'shop', '{host}', '4.17.0', '{endpoints}', '{activity}', {}, {})",
            Uuid::now_v7(),
            db.ago(secs(50 * MINUTE)),
            db.ahead(secs(HOUR))
        ))
        .await;
    }
    write_traffic(&db).await;
    db
}

/// Three hours of traffic, with a deploy of four minutes.
async fn write_traffic(db: &Db) {
    let write = async |topic, entry: fn(u64, u64) -> [u64; 4]| {
        let minutes = (0..180).filter(|ago| !(50..54).contains(ago)).map(|ago| {
            let [delivered, failed, backlog, delay_ms] = entry(ago, ago * ago % 13);
            (
                ago,
                Entry {
                    delivered,
                    failed,
                    backlog,
                    delay_ms,
                },
            )
        });
        write_history(db, topic, &Vec::from_iter(minutes)).await;
    };
    write("orders.placed", |ago, noise| {
        [
            2_300 - 9 * ago + 30 * noise,
            if ago < 15 { 6 + noise } else { 0 },
            2,
            40,
        ]
    })
    .await;
    write("payments.settled", |_, noise| [280 + 12 * noise, 0, 0, 15]).await;
    write("reports.requested", |ago, noise| {
        if ago < 40 {
            [0, 0, 7, (40 - ago) * 60_000]
        } else {
            [noise / 12, 0, 0, 0]
        }
    })
    .await;
    write("invoices.due", |ago, _| {
        [
            0,
            0,
            if ago < 120 { 25 } else { 0 },
            120_u64.saturating_sub(ago) * 60_000,
        ]
    })
    .await;
    write("search.indexed", |ago, noise| match ago {
        0..12 => [94 + noise, 0, 960 + 40 * ago, (16 * 60 + 40 * ago) * 1_000],
        12..36 => [0, 4 + noise / 4, 60 * (36 - ago), (36 - ago) * 60_000],
        _ => [54 + noise, 0, 1, 200],
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn topics_are_sorted_by_severity_and_show_their_traffic() {
    let setup = Setup {
        width: 1_000,
        height: 760,
        ..Setup::default()
    };
    let browser = Browser::start(setup).await;
    let db = busy_shop().await;
    let page = serve(page_for_ann(&db)).await;
    browser.open(&page).await;
    let shown = browser.sees("Dead letters by reason").await;
    let places = [
        "5 of 6 topics need attention",
        "invoices.due",
        "No live relay serves this topic",
        "orders.placed",
        "failing for 14 min: 550 no such mailbox",
        "Handler update_index takes 2.4 s for each call, with 4 calls running",
        "payments.settled",
        "44 messages dead-lettered",
        "reports.requested",
        "paused for 45 min: the warehouse is rebuilt until noon",
        "41/s",
        "Shrinking: at this pace, it will be gone in about 2",
        "customers.changed",
    ];
    let places = places.map(|text| {
        shown
            .find(text)
            .unwrap_or_else(|| panic!("{text}: {shown}"))
    });
    assert!(places.is_sorted(), "{places:?} in {shown}");
    browser.keep_picture("web.png").await;

    browser.press("search.indexed").await;
    let shown = browser.sees("peak 1,440 at").await;
    for text in ["Source catalogue", "shop on shop-2", "build 4.17.0"] {
        assert!(shown.contains(text), "{text}: {shown}");
    }
    let described = browser
        .eval("document.querySelector('svg.backlog[role=img] > title').textContent")
        .await;
    let described = described.as_str().expect("a text");
    assert!(
        described.contains("latest 960, peak 1,440")
            && described.ends_with("no relay reported for 4 min"),
        "{described}"
    );
    // The line is interrupted in the gap, instead of dropping to zero.
    let drawn = "[document.querySelector('.gap').getBBox().width, document.querySelector('.line').getAttribute('d').match(/M/g).length]";
    assert_eq!(browser.eval(drawn).await, serde_json::json!([4, 2]));
    browser.press("Show as a table").await;
    browser.sees("No relay reported for 4 min").await;
    browser.close().await;
    db.remove().await;
}

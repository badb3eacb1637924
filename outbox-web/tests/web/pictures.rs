//! A shop with every kind of problem. Tests the order of topics on the overview, and takes the manual's screenshots.
//!
//! `OUTBOX_TEST_PICTURES=outbox/docs/operate cargo test -p outbox-web --test web pictures` regenerates them.

use std::path::PathBuf;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use outbox_tests::{
    Db,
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
    ];
    let routes = topics.map(|topic| {
        serde_json::json!({ "topic": topic, "subscriber": "", "version": 1, "sealed": false, "share": 0 })
    });
    let served = serde_json::Value::from_iter(routes);
    for hours in [2, 7] {
        db.execute(&format!(
            "INSERT INTO outbox_relays (id, routes, started_at) VALUES ('{}', '{served}', {})",
            Uuid::now_v7(),
            db.ago(secs(hours * HOUR))
        ))
        .await;
    }
    db
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_are_sorted_by_severity() {
    let db = busy_shop().await;
    let page = serve(page_for_ann(&db)).await;
    let setup = Setup {
        width: 900,
        height: 700,
        ..Setup::default()
    };
    let browser = Browser::start(setup).await;
    browser.open(&page).await;
    let shown = browser.sees("Dead letters by reason").await;
    let places = [
        "4 of 5 topics need attention",
        "invoices.due",
        "No live relay serves this topic",
        "orders.placed",
        "failing for 14 min: 550 no such mailbox",
        "payments.settled",
        "44 messages dead-lettered",
        "reports.requested",
        "paused for 45 min: the warehouse is rebuilt until noon",
        "customers.changed",
    ];
    let places = places.map(|text| {
        shown
            .find(text)
            .unwrap_or_else(|| panic!("{text}: {shown}"))
    });
    assert!(places.is_sorted(), "{places:?} in {shown}");
    keep("web.png", &browser).await;
    browser.close().await;
    db.remove().await;
}

/// Takes a screenshot, and saves it if `OUTBOX_TEST_PICTURES` names a folder.
async fn keep(name: &str, browser: &Browser) {
    let picture = BASE64_STANDARD.decode(browser.picture().await);
    let picture = picture.expect("base64");
    assert!(picture.starts_with(b"\x89PNG"), "a picture");
    if let Some(folder) = std::env::var_os("OUTBOX_TEST_PICTURES") {
        // Tests run in the folder of their package.
        let folder = PathBuf::from("..").join(folder);
        std::fs::write(folder.join(name), picture).expect("the picture is written");
    }
}

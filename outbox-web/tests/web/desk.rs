//! An operator's desk: a database, its page, and a browser.

use axum::Router;
use outbox::Outbox;
use outbox_tests::{Db, wait::secs};
use uuid::Uuid;

use crate::{
    browser::{Browser, Setup},
    shop::{order, page_for_ann, serve},
};

pub(crate) struct Desk {
    pub(crate) db: Db,
    pub(crate) browser: Browser,
    /// The URL of Ann's page.
    pub(crate) url: String,
}

impl Desk {
    pub(crate) async fn new() -> Self {
        Self::on(Db::sqlite().await).await
    }

    pub(crate) async fn on(db: Db) -> Self {
        let page = page_for_ann(&db);
        Self::with(db, page, Setup::default()).await
    }

    pub(crate) async fn with(db: Db, page: Router, setup: Setup) -> Self {
        Self {
            db,
            browser: Browser::start(setup).await,
            url: serve(page).await,
        }
    }

    pub(crate) async fn open(&self, path: &str) {
        self.browser.open(&format!("{}{path}", self.url)).await;
    }

    /// The outbox of Bob, who works at another desk.
    pub(crate) fn colleague(&self) -> Outbox {
        self.db.outbox().operated_by("bob")
    }

    /// Publishes an order that is due in an hour.
    pub(crate) async fn delayed(&self, key: &str) -> Uuid {
        let id = order(&self.db, key, "").await;
        self.delay(id).await;
        id
    }

    pub(crate) async fn delay(&self, id: Uuid) {
        let (due, id) = (self.db.ahead(secs(3_600)), self.db.uuid(id));
        self.db
            .execute(&format!(
                "UPDATE outbox SET available_at = {due} WHERE id = {id}"
            ))
            .await;
    }

    /// Stores an order as a dead letter.
    pub(crate) async fn dead(&self, key: &str, error: &str) -> Uuid {
        let id = order(&self.db, key, "").await;
        self.db
            .execute(&format!(
                r#"UPDATE outbox SET state = 'dead', settled_at = {}, errors = '[{{"attempt":1,"at":0,"text":"{error}"}}]' WHERE id = {}"#,
                self.db.ago(secs(60)),
                self.db.uuid(id)
            ))
            .await;
        id
    }

    /// Dead-letters all messages.
    pub(crate) async fn kill_all(&self) {
        let now = self.db.now();
        self.db
            .execute(&format!(
                "UPDATE outbox SET state = 'dead', settled_at = {now}"
            ))
            .await;
    }

    /// Inserts messages of a topic or subscriber that have failed for two hours, and wait for another hour.
    pub(crate) async fn failing(&self, topic: &str, subscriber: &str, count: usize) {
        self.db
            .execute(&format!(
                r#"INSERT INTO outbox (topic, subscriber, payload, attempts, available_at, errors)
                SELECT '{topic}', '{subscriber}', '1', 14, {}, '[{{"attempt":14,"at":0,"text":"HTTP 500"}}]' FROM {}"#,
                self.db.ahead(secs(3_600)),
                self.db.numbers(count)
            ))
            .await;
    }

    /// Submits a button's form without leaving the page, like the first click of a double click in a browser without scripts.
    pub(crate) async fn submit_unseen(&self, button: &str) {
        self.browser.sees(button).await;
        let script = format!(
            "[...document.querySelectorAll('button')].filter((it) => it.textContent == '{button}').map((it) => \
             fetch(it.form.action, {{ method: 'POST', body: new URLSearchParams(new FormData(it.form, it)) }}).then((it) => it.status))[0]"
        );
        // A refresh would replace the form by a new one.
        self.freeze().await;
        assert_eq!(self.browser.eval(&script).await, 200);
    }

    /// Keeps the page from refreshing.
    pub(crate) async fn freeze(&self) {
        self.browser
            .eval("delete document.querySelector('main').dataset.live")
            .await;
    }

    /// The number of journal entries with this action.
    pub(crate) async fn journaled(&self, action: &str) -> i64 {
        self.db
            .scalar(&format!(
                "SELECT count(*) FROM outbox_journal WHERE action = '{action}'"
            ))
            .await
    }

    pub(crate) async fn close(self) {
        self.browser.close().await;
        self.db.remove().await;
    }
}

//! One process of the sending or the receiving service.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
};

use outbox::{Delivery, HandlerError, Relay, State, handle::Committed, sink::Sink, source::Source};
use serde::{Deserialize, Serialize};

use super::LEASE;
use crate::{
    Db,
    accounts::AccountChanged,
    db::POOL,
    process::Process,
    sources::{AnySink, AnySource, SENDS_CHANGES, Service},
    wait::{SAFE_TIMEOUT, millis},
};

/// The variable that carries an [`Instance`] to its process.
const INSTANCE: &str = "OUTBOX_TEST_INSTANCE";

/// The settings of a child process.
#[derive(Debug, Serialize, Deserialize)]
pub struct Instance {
    /// The text that was passed to [`Crossing::new`](super::Crossing::new).
    pub broker: String,
    /// Whether the process belongs to the receiving service.
    pub is_receiver: bool,
    /// 0 or 1. A restarted process keeps its index.
    pub index: usize,
    pub(super) database: String,
    /// The file in which the process reports its state.
    pub(super) report: PathBuf,
}

/// Returns the settings of this process if a crossing has started it.
#[must_use]
pub fn instance() -> Option<Instance> {
    let json = std::env::var(INSTANCE).ok()?;
    std::thread::spawn(|| {
        // The pipe closes when the test ends, even if the test is killed.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        std::process::exit(1);
    });
    Some(serde_json::from_str(&json).expect("an instance"))
}

impl Instance {
    /// Runs a relay until the process is killed. A sender uses only the sink, and a receiver only the source.
    pub async fn run(&self, sink: impl Sink, source: impl Source) {
        self.serve(AnySink::new(sink), AnySource::new(source)).await;
    }

    async fn serve(&self, sink: AnySink, source: AnySource) {
        let db = Db::open(&self.database).await;
        // A process that is frozen in a handler's transaction keeps its locks, which stop its lanes and can fill the backlog.
        let db = db.with_settings(&[("idle_in_transaction_session_timeout", "5s")]);
        let router = if self.is_receiver {
            &BOOKS
        } else {
            &SENDS_CHANGES
        };
        let mut builder = Relay::builder("lab", pool(&db), router)
            .state(Service::new(&db, sink, source).0)
            .lease(LEASE)
            .store_timeout(SAFE_TIMEOUT)
            .poll_interval(millis(100))
            .backoff(millis(50), millis(200))
            .max_attempts(1_000);
        if self.is_receiver {
            builder = builder.concurrency(POOL as usize - 1);
        }
        let relay = builder.build().await.expect("valid settings").spawn();
        let draft = self.report.with_extension("new");
        loop {
            let state = format!("{:?} {:?}", relay.sources(), relay.health());
            std::fs::write(&draft, state).expect("a file");
            std::fs::rename(&draft, &self.report).expect("a file");
            tokio::time::sleep(millis(100)).await;
        }
    }

    pub(super) fn start(&self, test: &str) -> Process {
        std::fs::write(&self.report, "").expect("a file");
        let child = Command::new(std::env::current_exe().expect("a program"))
            .args([test, "--exact", "--include-ignored", "--nocapture"])
            .env(INSTANCE, serde_json::to_string(self).expect("JSON"))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn();
        child.expect("the test program starts").into()
    }

    /// The states of the relay's sources, and its health. Empty until the relay runs.
    pub(super) fn state(&self) -> String {
        std::fs::read_to_string(&self.report).expect("a file")
    }
}

static BOOKS: outbox::Router<Service> =
    outbox::router![book; receives AccountChanged from AnySource];

#[outbox::handler]
async fn book(
    change: AccountChanged,
    State(db): State<Db>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let mut tx = delivery.begin(pool(&db)).await?;
    sqlx::query("INSERT INTO effects (account, number) VALUES ($1, $2)")
        .bind(&change.account)
        .bind(i64::from(change.number))
        .execute(&mut *tx)
        .await?;
    Ok(tx.commit().await?)
}

fn pool(db: &Db) -> &sqlx::PgPool {
    match db {
        Db::Postgres(db) => &db.pool,
        _ => unreachable!("a crossing runs on Postgres"),
    }
}

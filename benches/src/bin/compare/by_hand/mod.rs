//! The outboxes that a team writes without a library, and the loop that runs them.

pub(crate) mod bare;
pub(crate) mod leased;

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use sqlx::postgres::PgListener;
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until, timeout},
};

use crate::{
    Result,
    cases::Side,
    database::{Kind, Session},
    worker::Wake,
};

/// The most rows in one claim.
const BATCH: usize = 500;

const TOPIC: &str = "bench.plain";

/// The same as the library's default.
const POLL: Duration = Duration::from_secs(1);

/// Ends the INSERT on Postgres. A separate statement for the NOTIFY would make the loop easier to beat.
const NOTIFY: &str = " RETURNING pg_notify('by_hand', '')";

/// Wakes the loop of this process. All calls during one claim cause only one more claim.
pub(crate) static COMMITTED: Notify = Notify::const_new();

/// The messages that the loops of this process have handled and deleted.
pub(crate) static DELIVERED: AtomicU64 = AtomicU64::new(0);

pub(crate) struct Loop {
    side: Side,
    session: Session,
}

impl Loop {
    pub(crate) async fn connect(side: Side, url: &str, wake: Wake) -> Result<Self> {
        let mut session = Session::connect(url).await?;
        match Kind::of(url) {
            Kind::Postgres if wake == Wake::Commit => {
                let mut listener = PgListener::connect(url).await?;
                listener.listen("by_hand").await?;
                tokio::spawn(async move {
                    while listener.recv().await.is_ok() {
                        COMMITTED.notify_one();
                    }
                });
            }
            Kind::Mariadb => {
                // At REPEATABLE READ, the loop would lock the gap into which the publishers insert.
                session
                    .execute("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
                    .await?;
            }
            _ => {}
        }
        Ok(Self { side, session })
    }

    pub(crate) async fn run(mut self) -> Result<!> {
        // After a commit, the loop waits as long as the library does, so that both have about the same delay.
        let (pause, spacing) = self.session.pick((0, 0), (4, 4), (4, 20));
        let [pause, spacing] = [pause, spacing].map(Duration::from_millis);
        loop {
            let began = Instant::now();
            let delivered = if self.side == Side::Leased {
                leased::deliver(&mut self.session).await?
            } else {
                bare::deliver(&mut self.session).await?
            };
            DELIVERED.fetch_add(delivered as u64, Ordering::Relaxed);
            if delivered < BATCH
                && timeout(POLL, COMMITTED.notified()).await.is_ok()
                && !pause.is_zero()
            {
                sleep_until((Instant::now() + pause).max(began + spacing)).await;
                // The next claim also serves the commits that came during the wait.
                std::pin::pin!(COMMITTED.notified()).enable();
            }
        }
    }
}

//! Notices that the tables have been reset or restored under a running relay, and registers its subscribers and order groups again.
//!
//! A relay registers them once, at its start. Without them in the tables, an unnamed handler would delete the messages that the named ones
//! have yet to get. The sign of such tables is that the relay's own row in the register is absent, or older than the relay's last heartbeat.
//! A row that is merely old proves nothing: after an outage, registering again would undo an operator's `unsubscribe`.
//!
//! The other services have to register again too, and may notice the restore only at their next heartbeat. A relay whose topics have had
//! subscribers therefore claims nothing for two heartbeats.
//!
//! Each heartbeat finds out whether the row is current, at no extra cost. The tasks also look for it before they claim, after any sign of a
//! reset: an interrupted connection, a failed statement, a lost lane, or a topic that has lost subscribers.
//!
//! A drain has no row, and neither has an idle one of many outboxes. Each of their runs therefore compares the tables with the relay's own
//! subscribers and groups before it claims. Like a restart, that undoes an `unsubscribe` of a handler that the relay still has.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::context::RunContext;
use crate::{
    Error,
    relay::{
        Mode,
        connection::{Connection, with_session},
        setup::{served::Part, services::Rules},
        status::health::Operation,
    },
    store::{ALIVE, DbTime, OwnSubscribers},
};

/// A dump creates each table empty, and fills it a moment later. A relay that registered in between would make the restore fail with a
/// duplicate key, so it waits this long after its subscribers have disappeared.
const TIME_TO_FILL: Duration = Duration::from_secs(1);

/// Two of the three heartbeats for which a relay counts as alive.
const TIME_FOR_OTHERS: Duration = Duration::from_secs(ALIVE.as_secs() / 3 * 2);

/// A row may seem this much older than it is, because the database's clock is adjusted.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct RegistrationState {
    /// Whether a heartbeat has ever written the relay's row.
    has_row: AtomicBool,
    /// The earliest time that the row can have, unless it comes from a backup.
    since: Mutex<DbTime>,
    /// After a restore, the time until which the relay claims nothing.
    held_until: Mutex<Option<Instant>>,
    /// Whether the run has compared the tables with the relay's subscribers and groups.
    has_compared: AtomicBool,
    /// Counts the reasons for a check, apart from the interruptions of connections.
    requests: AtomicU64,
    /// How many reasons of both kinds the checks have settled.
    settled: AtomicU64,
    /// Set from a missing row until one heartbeat after it was written again. A restore that replaces one table after another may reach
    /// the subscribers only after the relay has registered them again, so the row proves nothing during that time.
    is_rejoining: AtomicBool,
    /// When a task last found that subscribers had disappeared.
    lost_at: Mutex<Option<Instant>>,
}

impl RegistrationState {
    pub(crate) fn has_row(&self) -> bool {
        self.has_row.load(SeqCst)
    }

    pub(crate) fn row_written(&self) {
        self.has_row.store(true, SeqCst);
    }

    pub(crate) fn since(&self) -> DbTime {
        *self.since.lock()
    }

    /// Records that the row was written after this time of the database.
    pub(crate) fn written_after(&self, time: DbTime) {
        *self.since.lock() = time.minus(CLOCK_TOLERANCE);
    }

    /// Whether the relay claims nothing, because it waits for the other services after a restore.
    pub(crate) fn is_held(&self) -> bool {
        Some(Instant::now()) < *self.held_until.lock()
    }

    pub(crate) fn is_rejoining(&self) -> bool {
        self.is_rejoining.load(SeqCst)
    }

    pub(crate) fn has_rejoined(&self) {
        self.is_rejoining.store(false, SeqCst);
    }

    /// Requests a check if a fan-out has found signs of a restore.
    pub(crate) fn fanned_out(&self, own: &OwnSubscribers) {
        if own.are_lost.load(SeqCst) {
            self.lost_subscribers();
        }
    }

    /// Requests a check because subscribers have disappeared.
    pub(crate) fn lost_subscribers(&self) {
        *self.lost_at.lock() = Some(Instant::now());
        self.request_check();
    }

    /// Makes the tasks look for the relay's row before they next claim.
    pub(crate) fn request_check(&self) {
        self.requests.fetch_add(1, SeqCst);
    }
}

impl RunContext {
    /// Checks that the relay may claim from the tables, and that they know its subscribers.
    pub(crate) async fn check_tables(&self, connection: &mut Connection) -> Result<(), Error> {
        self.setup.check_tables(connection).await?;
        self.check_registration(connection).await
    }

    /// The subscribers that a fan-out of this topic expects. A run without a row cannot tell a restore from an `unsubscribe`.
    pub(crate) fn own_subscribers(&self, topic: &str) -> OwnSubscribers {
        let state = &self.registration;
        let names = self.setup.subscribed.names_for(topic);
        OwnSubscribers {
            relay: (!state.is_rejoining()).then(|| (self.id, state.since())),
            names: names.filter(|_| state.has_row()).collect(),
            are_lost: AtomicBool::new(false),
        }
    }

    /// Fails while the subscribers of other services may be missing after a restore.
    pub(crate) async fn check_registration(
        &self,
        connection: &mut Connection,
    ) -> Result<(), Error> {
        self.join_if_restored(connection).await?;
        let result = if self.registration.is_held() {
            Err(Error::config(format!(
                "the tables were probably restored, so this relay waits {} s for the other services to register their subscribers again",
                TIME_FOR_OTHERS.as_secs()
            )))
        } else {
            Ok(())
        };
        let health = &self.setup.health_state;
        health.note(Operation::WaitingForServices, result.as_ref().copied());
        result
    }

    fn has_had_subscribers(&self) -> bool {
        let subscribed = &self.setup.subscribed;
        let mut ordered = self.setup.ordered();
        subscribed.has_names()
            || subscribed.with_others()
            || ordered.any(|ordered| ordered.part == Part::Unnamed)
    }

    /// Looks for the relay's row, if there is a reason to.
    pub(crate) async fn join_if_restored(&self, connection: &mut Connection) -> Result<(), Error> {
        let state = &self.registration;
        let follows_a_pause = self.mode == Mode::Drain || self.setup.one_of_many.is_some();
        if follows_a_pause && !state.has_compared.load(SeqCst) {
            Box::pin(self.setup.subscribed.join_if_unlisted(connection)).await?;
            state.has_compared.store(true, SeqCst);
        }
        if !state.has_row() {
            return Ok(());
        }
        let reasons = connection.interruptions().await? + state.requests.load(SeqCst);
        if reasons > state.settled.load(SeqCst) {
            Box::pin(self.join_if_missing(connection)).await?;
            state.settled.fetch_max(reasons, SeqCst);
        }
        Ok(())
    }

    /// Only the heartbeat writes the row again, and only after this has succeeded. So a current row vouches for the subscribers.
    async fn join_if_missing(&self, connection: &mut Connection) -> Result<(), Error> {
        let (id, since) = (self.id, self.registration.since());
        let state = &self.registration;
        if !state.is_rejoining()
            && with_session!(connection, "looking for the relay's row", |session| session
                .is_registered(id, since))?
        {
            return Ok(());
        }
        if !state.is_rejoining.swap(true, SeqCst) {
            *state.held_until.lock() = self
                .has_had_subscribers()
                .then(|| Instant::now() + TIME_FOR_OTHERS);
            tracing::warn!(
                "this relay's last heartbeat is missing from `outbox_relays`, so the tables were probably reset or restored; registering its \
                 subscribers and order groups again"
            );
        }
        let lost_at = *state.lost_at.lock();
        if let Some(lost_at) = lost_at {
            tokio::time::sleep_until(lost_at + TIME_TO_FILL).await;
        }
        self.setup.subscribed.join(connection, Rules::Skip).await
    }
}

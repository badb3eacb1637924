//! A claimed row, from its claim until it has an outcome.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::FutureExt as _;
use tokio::{sync::oneshot, time::Instant};
use uuid::Uuid;

use super::{Deliveries, expiry::Expiring, hangs::hangs_of, user_code::out_of_time};
use crate::{
    cause::SOURCE_ID,
    handler::{Delivery, DeliveryParts, PoolUser, Position, Settles, lease::Lease},
    meter,
    relay::{
        scheduler::step_back::Subject,
        setup::{Setup, served::Served},
        state::{in_flight::Ticket, lanes::LaneSlot, places::Place},
    },
    row::{copy_id::delivery_id, headers::EXPIRES_AT, lane::LaneKey},
    store::{AttemptEnd, Claimed, CommitReport, LeaseId, Settlement, Verdict},
};

/// Ten times as long as a row that was claimed ahead is expected to wait.
const LONGEST_WAIT_AHEAD: Duration = Duration::from_secs(2);

/// A row that this relay has claimed. It is settled at most once. If it is dropped unsettled, its lease counts as lost, so a panic
/// can't leave a row that is renewed forever.
pub(crate) struct Leased {
    pub(crate) deliveries: Arc<Deliveries>,
    pub(crate) route: usize,
    pub(crate) row: Claimed,
    pub(crate) lease: Lease,
    /// For an ordered message, the number of claims that have ended without an outcome since its last failure.
    pub(crate) crashes: u32,
    /// For an ordered message, its position among those with the same due time.
    pub(crate) seq: i64,
    /// The row's column `sealed`.
    pub(crate) is_sealed: bool,
    /// The payload is stored sealed (encrypted), and has been decrypted.
    pub(super) was_sealed: bool,
    /// The decrypted payloads of the call that this message is part of, if it has any.
    pub(super) secrets: Option<Arc<super::secrets::Secrets>>,
    ticket: Ticket,
    /// Set only for ordered topics.
    pub(super) key: Option<LaneKey>,
    /// Set only in an order group.
    pub(crate) place: Option<Arc<Place>>,
    pub(super) expiring: Option<Box<Expiring>>,
    /// See [`hangs_of`].
    pub(super) hangs: u32,
    /// Set from the start of the message's call until its verdict.
    pub(super) call_began: Option<Instant>,
    /// Set together with the verdict of a call.
    pub(super) attempt_end: AttemptEnd,
    /// The message expired and was not attempted.
    pub(super) has_expired: bool,
    /// The message was not attempted, because it waits for another topic of its order group.
    pub(crate) waits_in_group: bool,
    /// The row has a [promise](crate::relay::scheduler::slots::Slots::promise) of a slot.
    pub(super) is_promised: bool,
    /// The row may have been claimed without a free slot, because its handler was fast. It is released if it waits too long.
    pub(super) is_ahead: bool,
    /// True until the handler may start.
    is_waiting: bool,
    is_open: bool,
}

impl Leased {
    /// Registers the row as in flight. `prefetch` is the number of such rows that would fill the relay. The result is boxed because it
    /// is moved many times.
    pub(crate) fn new(
        deliveries: &Arc<Deliveries>,
        route: usize,
        row: Claimed,
        lease: Lease,
        token: Uuid,
        prefetch: usize,
        lane: Option<LaneSlot>,
    ) -> Box<Self> {
        let served = &deliveries.run.setup.served[route];
        let limiter = &served.limiter;
        let id = LeaseId {
            message: row.id,
            token,
        };
        let key = lane.as_ref().map(|row| row.key);
        let place = lane.as_ref().and_then(|row| row.place.clone());
        let budget = lane.as_ref().and_then(LaneSlot::budget);
        let bytes = budget
            .unwrap_or(&deliveries.budgets[route])
            .hold(row.bytes());
        let ticket = deliveries.in_flight.add(
            id,
            row.attempts,
            lease.clone(),
            prefetch,
            (limiter.hold(prefetch), bytes),
            lane,
        );
        limiter.waits();
        Box::new(Self {
            deliveries: Arc::clone(deliveries),
            route,
            expiring: Expiring::of(&row).map(Box::new),
            hangs: hangs_of(served, &row),
            call_began: None,
            attempt_end: AttemptEnd::Neutral,
            has_expired: false,
            waits_in_group: false,
            row,
            lease,
            crashes: 0,
            seq: 0,
            is_sealed: served.route.variant.sealed,
            was_sealed: false,
            secrets: None,
            ticket,
            key,
            place,
            is_promised: false,
            is_ahead: false,
            is_waiting: true,
            is_open: true,
        })
    }

    pub(crate) fn setup(&self) -> &Setup {
        &self.deliveries.run.setup
    }

    pub(crate) fn served(&self) -> &Served {
        &self.setup().served[self.route]
    }

    pub(crate) fn lease_id(&self) -> LeaseId {
        self.ticket.lease
    }

    /// Records that the row has stopped waiting for its handler to start.
    pub(crate) fn starts(&mut self) {
        if std::mem::take(&mut self.is_waiting) {
            self.served().limiter.has_waited();
            if self.is_promised {
                self.deliveries.slots.end_promise();
            }
        }
    }

    /// Completes when a row that was claimed ahead has waited so long for a slot that it should be released. Its handler no longer counts
    /// as fast by then, so this relay claims it again only for a free slot.
    pub(super) fn overdue(&self) -> impl Future<Output = ()> + use<> {
        out_of_time(self.is_ahead.then_some(LONGEST_WAIT_AHEAD)).map(drop)
    }

    /// Sends the outcome to the settling task.
    pub(crate) fn settle(mut self: Box<Self>, verdict: Verdict) {
        let verdict = match verdict {
            // Without a delay, the row keeps its due time, and so its place in the queue.
            Verdict::Postpone {
                delay: Duration::ZERO,
                ..
            } if self.key.is_none() => self.release(),
            verdict => verdict,
        };
        if let Some(place) = &self.place
            && !matches!(
                verdict,
                Verdict::Delivered | Verdict::Kept | Verdict::Remembered
            )
        {
            place.fail();
        }
        self.settle_and(verdict, None);
    }

    fn settle_and(&mut self, verdict: Verdict, commit_report: Option<CommitReport>) {
        // The claiming task looks at the waiting rows as soon as this one is settled.
        self.starts();
        self.is_open = false;
        self.lease.settles();
        self.place = None;
        let attempt_end = match std::mem::take(&mut self.attempt_end) {
            AttemptEnd::Failed(failure) if self.lease.is_in_tx() => AttemptEnd::Undecided(failure),
            decided => decided,
        };
        // The settling task outlives all deliveries. If it is gone, nothing can be recorded anyway.
        let _ = self.deliveries.outcomes.send(Settlement {
            lease: self.ticket.lease,
            index: self.ticket.index,
            address: self.row.address,
            topic: self.served().display_name,
            key: self.key,
            verdict,
            route: self.route,
            attempt_end,
            has_expired: self.has_expired,
            waits_in_group: self.waits_in_group,
            refusals: 0,
            is_resent: false,
            commit_report,
        });
    }

    /// Settles a message that its handler has also settled in its own transaction. Resolves to whether that transaction committed
    /// first, or to `None` if the lease was lost.
    pub(crate) fn settle_unless_committed(
        mut self: Box<Self>,
        verdict: Verdict,
    ) -> impl Future<Output = Option<bool>> {
        let (commit_report, committed) = oneshot::channel();
        // The key's later rows in an order group wait as long as the place exists.
        let place = self.place.clone();
        self.settle_and(verdict, Some(CommitReport::new(commit_report)));
        async move {
            let committed = committed.await.ok();
            if let Some(place) = place.filter(|_| committed != Some(true)) {
                place.fail();
            }
            committed
        }
    }

    pub(super) fn subject(&self) -> Subject {
        self.key.map_or(Subject::Message(self.row.id), Subject::Key)
    }

    /// The verdict for a delivery that succeeds.
    pub(super) fn success(&self) -> Verdict {
        if self.setup().config.keeps_delivered() {
            // The purge removes the contents of a retained row whose dedup window is still open.
            Verdict::Kept
        } else if self.row.has_dedup_window {
            Verdict::Remembered
        } else {
            Verdict::Delivered
        }
    }

    /// The verdict that releases the row, as if it had not been claimed.
    pub(crate) fn release(&self) -> Verdict {
        Verdict::Release {
            attempts: self.row.attempts.saturating_sub(1),
            unsettled: self.row.unsettled_before,
            delay: None,
        }
    }

    /// How long the message has been due.
    pub(super) fn delay(&self, since_claim: Duration) -> Duration {
        self.row.claimed_at.since(self.row.due_at) + since_claim
    }

    /// Starts the delivery, and returns the `Delivery` for the handler or sink. Only a handler can settle the message in its own
    /// transaction.
    pub(crate) fn begins(
        &mut self,
        claimed_at: Instant,
        now: Instant,
        mut headers: BTreeMap<String, String>,
        is_handler: bool,
    ) -> Delivery {
        let success = self.success();
        let name = self.served().display_name;
        self.call_began = Some(now);
        meter::started(name, || self.delay(now - claimed_at));
        if is_handler {
            // A handler may pass its headers on to a message with another expiry.
            headers.remove(EXPIRES_AT);
        } else if let Some(expiring) = &self.expiring {
            headers.insert(EXPIRES_AT.to_owned(), expiring.header());
        }
        let setup = &self.deliveries.run.setup;
        let row = &mut self.row;
        let served = &setup.served[self.route];
        let id = delivery_id(row.id, row.message_id);
        Delivery::new(DeliveryParts {
            id,
            message_id: row.message_id.filter(|message| *message != id),
            source_id: headers.remove(SOURCE_ID),
            topic: served.topic,
            key: row.key.take(),
            attempt: row.attempts,
            headers,
            position: self.key.map(|_| Position {
                due_at: row.due_at,
                seq: self.seq,
            }),
            all_headers: OnceLock::new(),
            created_at: row.created_at.into(),
            lease: self.lease.clone(),
            cancellation: OnceLock::new(),
            origin: setup.origin(),
            settles: is_handler.then(|| Settles {
                outbox: setup.outbox.clone(),
                lease: self.ticket.lease,
                success,
                pool_user: PoolUser {
                    demand: Arc::clone(&setup.pool_demand),
                    topic: served.display_name,
                    handler: served.limiter.number,
                    handler_concurrency: served.limiter.concurrency(),
                    relay_concurrency: setup.config.concurrency,
                },
            }),
        })
    }
}

impl Drop for Leased {
    fn drop(&mut self) {
        // Remove the row from the handler's count of waiting rows.
        self.starts();
        if self.is_open {
            let topic = self.served().display_name;
            self.deliveries
                .reporter
                .lost(&self.deliveries.in_flight, self.ticket, topic);
        }
    }
}

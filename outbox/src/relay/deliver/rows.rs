//! The rows of one call, until each has its outcome.

use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tracing::Span;

use super::{leased::Leased, span::record_failure};
use crate::{handler::Delivery, relay::backoff::random, store::Verdict};

/// The lease of the first row is watched, and those of the others are looked at this often.
const LOOK: Duration = Duration::from_millis(500);

/// A row on its way into a call with others.
pub(crate) struct Joining<S: 'static> {
    pub(crate) leased: Box<Leased<S>>,
    pub(crate) claimed_at: Instant,
    /// Gets the verdict in place of the table: the task that keeps the order of the message's key.
    pub(crate) judged: Option<Judged<S>>,
    /// What the handler has of it, which it is told by if it has to stop. A sink has none.
    pub(crate) delivery: Option<Delivery>,
}

pub(crate) type Judged<S> = oneshot::Sender<(Box<Leased<S>>, Verdict)>;

impl<S: 'static> Joining<S> {
    pub(crate) fn new(
        leased: Box<Leased<S>>,
        claimed_at: Instant,
        judged: Option<Judged<S>>,
    ) -> Self {
        Self {
            leased,
            claimed_at,
            judged,
            delivery: None,
        }
    }

    fn cancel(&self) {
        if let Some(delivery) = &self.delivery {
            delivery.cancellation().cancel();
        }
    }
}

/// The rows of one call; none where one has its outcome.
pub(super) struct Rows<S: 'static> {
    pub(super) all: Vec<Option<Joining<S>>>,
    /// That of the call, which tells of the first error.
    pub(super) span: Span,
    /// Those that fail together are put off for the same time, so that they can come back together.
    pub(super) chance: f64,
    has_failed: bool,
    /// When to look at all leases again.
    look_at: Instant,
}

impl<S: 'static> Rows<S> {
    pub(super) fn new(rows: Vec<Joining<S>>) -> Self {
        Self {
            all: rows.into_iter().map(Some).collect(),
            span: Span::none(),
            chance: random(),
            has_failed: false,
            look_at: Instant::now() + LOOK,
        }
    }

    pub(super) fn settle(&mut self, number: usize, verdict: impl FnOnce(&Leased<S>) -> Verdict) {
        let Some(Joining { leased, judged, .. }) = self.all[number].take() else {
            return;
        };
        if leased.lease.is_over() {
            return;
        }
        let verdict = verdict(&leased);
        self.has_failed = self.has_failed || record_failure(&self.span, &verdict, &leased.lease);
        match judged {
            None => leased.settle(verdict),
            // Dropped there, it counts as lost.
            Some(judged) => drop(judged.send((leased, verdict))),
        }
    }

    pub(super) fn settle_all(&mut self, verdict: impl Fn(&Leased<S>) -> Verdict) {
        for number in 0..self.all.len() {
            self.settle(number, &verdict);
        }
    }

    /// Settles the rows that are too late for an attempt; how many are left.
    pub(super) fn settle_expired(&mut self) -> usize {
        for number in 0..self.all.len() {
            let row = self.all[number].as_mut();
            if let Some(verdict) = row.and_then(|row| row.leased.expired()) {
                self.settle(number, |_| verdict);
            }
        }
        self.all.iter().flatten().count()
    }

    /// Drops the rows whose lease is over; whether others are left without an outcome.
    pub(super) fn drop_over(&mut self) -> bool {
        self.look_at = Instant::now() + LOOK;
        for row in &mut self.all {
            if let Some(lost) = row.take_if(|row| row.leased.lease.is_over()) {
                lost.cancel();
            }
        }
        self.all.iter().any(Option::is_some)
    }

    /// Waits until the lease of a row without an outcome may be over, which [`drop_over`](Self::drop_over) finds out.
    pub(super) async fn lease_over(&self) {
        let Some(first) = self.all.iter().flatten().next() else {
            return std::future::pending().await;
        };
        let _ = tokio::time::timeout_at(self.look_at.into(), first.leased.lease.over()).await;
    }

    /// Tells the handler that it has to stop.
    pub(super) fn cancel(&self) {
        self.all.iter().flatten().for_each(Joining::cancel);
    }

    /// Leaves the rows to their leases.
    pub(super) fn abandon(self) {
        for row in self.all.into_iter().flatten() {
            row.leased.abandon();
        }
    }
}

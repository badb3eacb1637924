//! Tracks the rows of one call to a sink or batch handler until each has an outcome.

use std::time::Duration;

use tokio::{sync::oneshot, time::Instant};
use tracing::Span;

use super::{checks::Headers, leased::Leased, span::record_failure};
use crate::{
    handler::{Delivery, Failed},
    relay::scheduler::backoff::random,
    store::Verdict,
};

/// How often the leases of all rows are checked. Only the lease of the first row is watched continuously.
const LOOK: Duration = Duration::from_millis(500);

/// A row that is about to join a batch.
pub(crate) struct Joining {
    pub(crate) leased: Box<Leased>,
    pub(crate) claimed_at: Instant,
    /// The message's headers, from its check until its delivery begins.
    pub(super) headers: Headers,
    /// For an ordered topic, the task that delivers the message's key. It receives the verdict instead of the settling task.
    pub(crate) judged: Option<Judged>,
    /// The handler's `Delivery`, through which it is cancelled. A sink has none.
    pub(crate) delivery: Option<Delivery>,
}

pub(crate) type Judged = oneshot::Sender<(Box<Leased>, Verdict)>;

impl Joining {
    pub(crate) fn new(leased: Box<Leased>, claimed_at: Instant, judged: Option<Judged>) -> Self {
        Self {
            leased,
            claimed_at,
            headers: Headers::new(),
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

/// The rows of one call. An entry becomes `None` when its row has an outcome.
pub(crate) struct CallRows {
    pub(super) all: Vec<Option<Joining>>,
    /// The span of the call. It records the first error.
    pub(super) span: Span,
    /// The jitter for all rows. Rows that fail together get the same backoff, so that they can be retried together.
    pub(super) chance: f64,
    /// The ambiguous answers so far, by the index of the row. They are judged when the call has ended.
    pub(super) ambiguous: Vec<(usize, Failed)>,
    has_failed: bool,
    /// When to check all leases again.
    look_at: Instant,
}

impl CallRows {
    pub(crate) fn new(rows: Vec<Joining>) -> Self {
        Self {
            all: rows.into_iter().map(Some).collect(),
            span: Span::none(),
            chance: random(),
            ambiguous: Vec::new(),
            has_failed: false,
            look_at: Instant::now() + LOOK,
        }
    }

    pub(crate) fn settle(&mut self, number: usize, verdict: impl FnOnce(&mut Leased) -> Verdict) {
        let Some(Joining {
            mut leased, judged, ..
        }) = self.all[number].take()
        else {
            return;
        };
        if leased.lease.is_over() {
            // The lane must know of the loss before the key's task wakes, or that task would deliver the next message.
            drop(leased);
            return;
        }
        let verdict = verdict(&mut leased);
        self.has_failed = self.has_failed || record_failure(&self.span, &verdict, &leased.lease);
        match judged {
            None => leased.settle(verdict),
            // If the receiver is gone, the row is dropped and its lease counts as lost.
            Some(judged) => drop(judged.send((leased, verdict))),
        }
    }

    pub(super) fn settle_all(&mut self, verdict: impl Fn(&mut Leased) -> Verdict) {
        for number in 0..self.all.len() {
            self.settle(number, &verdict);
        }
    }

    pub(super) fn release_all(&mut self) {
        self.settle_all(|leased| leased.release());
    }

    /// Keeps the rows that pass `check`, and settles the others with its verdict. Returns how many rows remain.
    pub(super) fn keep(&mut self, check: impl Fn(&mut Joining) -> Result<(), Verdict>) -> usize {
        for number in 0..self.all.len() {
            if let Some(Err(verdict)) = self.all[number].as_mut().map(&check) {
                self.settle(number, |_| verdict);
            }
        }
        self.all.iter().flatten().count()
    }

    /// Drops the rows whose leases have ended, and returns whether any rows remain.
    pub(super) fn drop_over(&mut self) -> bool {
        self.look_at = Instant::now() + LOOK;
        for row in &mut self.all {
            if let Some(lost) = row.take_if(|row| row.leased.lease.is_over()) {
                lost.cancel();
            }
        }
        self.all.iter().any(Option::is_some)
    }

    /// Waits until the lease of a remaining row may have ended. Call [`drop_over`](Self::drop_over) to find out.
    pub(super) async fn lease_over(&self) {
        let Some(first) = self.all.iter().flatten().next() else {
            return std::future::pending().await;
        };
        let _ = tokio::time::timeout_at(self.look_at, first.leased.lease.over()).await;
    }

    /// Signals cancellation to the handler.
    pub(super) fn cancel(&self) {
        self.all.iter().flatten().for_each(Joining::cancel);
    }
}

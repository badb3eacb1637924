//! The lease of a claimed message: the period in which no other relay may deliver it.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

/// One lease, shared by the relay and the handler. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Lease {
    /// The leases of one claim share an allocation.
    of_claim: Arc<[Held]>,
    number: usize,
}

#[derive(Debug)]
struct Held {
    /// Computed from a monotonic instant taken before the claim or renewal was sent. It is therefore never later than the deadline in
    /// the row, even if the clocks differ.
    deadline: Mutex<Instant>,
    /// A renewal found that this relay does not hold the row any more.
    taken: AtomicBool,
    /// The handler settled the row in its own transaction, which locks the row until it ends.
    in_tx: AtomicBool,
    /// The outcome is being written to the database.
    settling: AtomicBool,
    told: Notify,
}

impl Held {
    fn until(deadline: Instant) -> Self {
        Self {
            deadline: Mutex::new(deadline),
            taken: AtomicBool::new(false),
            in_tx: AtomicBool::new(false),
            settling: AtomicBool::new(false),
            told: Notify::new(),
        }
    }
}

impl Lease {
    pub(crate) fn new(deadline: Instant) -> Self {
        Self {
            of_claim: Arc::new([Held::until(deadline)]),
            number: 0,
        }
    }

    /// Creates a lease for each row of a claim.
    pub(crate) fn of_claim(rows: usize, deadline: Instant) -> impl Iterator<Item = Self> {
        let all: Arc<[_]> = (0..rows).map(|_| Held::until(deadline)).collect();
        (0..rows).map(move |number| Self {
            of_claim: Arc::clone(&all),
            number,
        })
    }

    fn held(&self) -> &Held {
        &self.of_claim[self.number]
    }

    pub(crate) fn deadline(&self) -> Instant {
        *self.held().deadline.lock()
    }

    /// Extends the deadline, and never shortens it. An expired lease stays expired, because its handler has already been notified.
    pub(crate) fn extend(&self, deadline: Instant) {
        let mut current = self.held().deadline.lock();
        if *current > Instant::now() {
            *current = deadline.max(*current);
        }
    }

    pub(crate) fn take(&self) {
        self.held().taken.store(true, Ordering::Release);
        self.held().told.notify_waiters();
    }

    pub(crate) fn settled_in_tx(&self) {
        self.held().in_tx.store(true, Ordering::Release);
    }

    pub(crate) fn is_in_tx(&self) -> bool {
        self.held().in_tx.load(Ordering::Acquire)
    }

    pub(crate) fn settles(&self) {
        self.held().settling.store(true, Ordering::Release);
    }

    pub(crate) fn is_settling(&self) -> bool {
        self.held().settling.load(Ordering::Acquire)
    }

    pub(crate) fn is_over(&self) -> bool {
        self.is_over_at(Instant::now())
    }

    pub(crate) fn is_over_at(&self, now: Instant) -> bool {
        self.held().taken.load(Ordering::Acquire) || self.deadline() <= now
    }

    /// Waits until the lease is lost, or its most recent deadline has passed.
    pub(crate) async fn over(&self) {
        loop {
            let told = self.held().told.notified();
            if self.is_over() {
                return;
            }
            tokio::select! {
                biased;
                () = told => {}
                () = tokio::time::sleep_until(self.deadline()) => {}
            }
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Lease").field(self.held()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{sleep, timeout};

    use super::*;

    const LEASE: Duration = Duration::from_secs(30);

    /// Runs `meanwhile` halfway through a lease, and returns how long the lease lasted.
    async fn lasts(meanwhile: impl FnOnce(&Lease)) -> Duration {
        let began = Instant::now();
        let lease = Lease::new(began + LEASE);
        let over = async {
            timeout(LEASE * 10, lease.over())
                .await
                .expect("the lease ends");
            Instant::now() - began
        };
        let halfway = async {
            sleep(LEASE / 2).await;
            meanwhile(&lease);
        };
        tokio::join!(over, halfway).0
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_ends_at_its_deadline() {
        assert_eq!(lasts(|_| {}).await, LEASE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_moves_the_deadline_forward_only() {
        assert_eq!(
            lasts(|lease| lease.extend(Instant::now() + LEASE)).await,
            LEASE * 3 / 2
        );
        assert_eq!(lasts(|lease| lease.extend(Instant::now())).await, LEASE);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_that_another_relay_took_ends_at_once() {
        assert_eq!(lasts(Lease::take).await, LEASE / 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_renewal_does_not_revive_a_lease() {
        let lease = Lease::new(Instant::now() + LEASE);
        sleep(LEASE).await;
        lease.extend(Instant::now() + LEASE);
        assert!(lease.is_over());
    }
}

//! Keeps NOTIFY on while it is cheap, and rations it under heavy load.
//!
//! Postgres serializes the commits of all transactions that contain a NOTIFY. To limit that cost, one of the listening relays
//! acts as the notify leader. It leaves notifications on until they become too frequent, or until commits begin to wait for each
//! other. From then on it asks publishers for one notification, turns notifications off for a cooldown, and makes all relays poll for
//! the messages that were published in the meantime. It repeats that until the load has dropped.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use futures_util::FutureExt as _;
use tokio::{sync::Notify, time::Instant};

use crate::{
    Error,
    relay::connection::within,
    store::{ListenerFactory, NotifyGate},
};

/// Each notification that was received adds this much to the following cooldown.
const NOTIFY_COOLDOWN: Duration = Duration::from_millis(10);

/// Maximum cooldown. It is reached under heavy load, or while a publisher's transaction stays open.
const LONGEST_COOLDOWN: Duration = Duration::from_millis(100);

/// Maximum wait for the open transactions of publishers that did not notify. Publishers do notify during this wait, so the leader
/// skips it under heavy load.
const PUBLISHERS_TIMEOUT: Duration = Duration::from_millis(10);

/// The shortest average time between notifications at which they stay on. At higher rates, a relay that polls every few milliseconds
/// sends fewer claims than there are messages.
const LEAST_SPACING: Duration = Duration::from_millis(4);

/// How many notifications may come closer together than `LEAST_SPACING`. Random arrivals at half of that rate rarely exceed it.
const BURST: u32 = 16;

/// The leader checks for waiting commits when both this time has passed and this many notifications have arrived. With slow commits,
/// the queue itself keeps the rate of notifications low.
const QUEUE_CHECK: (Duration, u32) = (Duration::from_millis(250), 8);

/// A notification that arrives within this time counts as immediate.
const AT_ONCE: Duration = Duration::from_millis(5);

/// Acts as the notify leader until an error occurs. `received` counts the publishers' notifications.
pub(super) async fn run(
    listeners: &dyn ListenerFactory,
    heartbeat: Duration,
    timeout: Duration,
    look: &(dyn Fn() + Sync),
    received: &WakeCounter,
) -> Error {
    let mut leader = NotifyLeader {
        heartbeat,
        timeout,
        look,
        received,
        checked_at: None,
    };
    match leader.lead(listeners).await {
        Ok(never) => match never {},
        Err(error) => error,
    }
}

/// Why notifications are off again.
enum Load {
    /// They were on for a while, and messages have begun to arrive.
    Risen,
    /// A message arrived as soon as they were on. Busy relays poll by themselves, so turning them on often would only cost statements.
    Lasting,
    /// They could not be turned on, because a publisher that did not notify still has an open transaction.
    Open,
}

struct NotifyLeader<'a> {
    heartbeat: Duration,
    timeout: Duration,
    /// Makes this relay poll.
    look: &'a (dyn Fn() + Sync),
    received: &'a WakeCounter,
    /// When the leader last checked for waiting commits.
    checked_at: Option<Instant>,
}

impl NotifyLeader<'_> {
    async fn lead(&mut self, listeners: &dyn ListenerFactory) -> Result<!, Error> {
        let open = listeners.notify_gate(3 * self.heartbeat);
        let mut gate = self.answered(open).await?;
        let mut cooldown = NOTIFY_COOLDOWN;
        loop {
            let least = match self.turn_on(&mut *gate, cooldown).await? {
                Load::Risen => NOTIFY_COOLDOWN,
                Load::Lasting => cooldown + NOTIFY_COOLDOWN,
                Load::Open => cooldown * 2,
            };
            cooldown = (NOTIFY_COOLDOWN * self.received.take())
                .max(least)
                .min(LONGEST_COOLDOWN);
            tokio::time::sleep(cooldown).await;
        }
    }

    /// Turns notifications on, and off again when they cost too much. `cooldown` is the cooldown that has just ended.
    async fn turn_on(
        &mut self,
        gate: &mut dyn NotifyGate,
        cooldown: Duration,
    ) -> Result<Load, Error> {
        let was_crowded = cooldown >= LONGEST_COOLDOWN;
        let enabled = if was_crowded {
            gate.enable()
        } else {
            gate.enable_within(PUBLISHERS_TIMEOUT)
        };
        if !self.answered(enabled).await? {
            self.answered(gate.notify_all()).await?;
            return Ok(Load::Open);
        }
        self.received.forget_last();
        // The publishers that did not notify have committed, so all relays have to poll.
        (self.look)();
        let next = tokio::time::timeout(AT_ONCE, self.received.next());
        if next.await.is_ok() {
            // In this order, because `notify_all` has to wait for the commits that notify.
            self.answered(gate.disable()).await?;
            self.answered(gate.notify_all()).await?;
            return Ok(Load::Lasting);
        }
        self.answered(gate.notify_all()).await?;
        let mut pinged_at = Instant::now();
        if was_crowded {
            // Slow commits may have delayed the next notification, so the load has not necessarily dropped.
            self.next(gate, &mut pinged_at).await?
        } else {
            self.stay_on(gate, &mut pinged_at).await?
        }
        self.answered(gate.disable()).await?;
        Ok(Load::Risen)
    }

    /// Returns when notifications have become too frequent, or when commits wait for each other.
    async fn stay_on(
        &mut self,
        gate: &mut dyn NotifyGate,
        pinged_at: &mut Instant,
    ) -> Result<(), Error> {
        let (interval, notifications) = QUEUE_CHECK;
        // When the notifications so far would have ended if they had kept to `LEAST_SPACING`.
        let mut spaced_until = Instant::now();
        let mut unchecked = 0;
        loop {
            self.next(gate, pinged_at).await?;
            let now = Instant::now();
            let received = self.received.take();
            spaced_until = spaced_until.max(now) + LEAST_SPACING * received;
            if spaced_until > now + LEAST_SPACING * BURST {
                return Ok(());
            }
            unchecked += received;
            if unchecked >= notifications && self.checked_at.is_none_or(|at| now >= at + interval) {
                if self.answered(gate.has_queue()).await? {
                    return Ok(());
                }
                unchecked = 0;
                self.checked_at = Some(now);
                *pinged_at = now;
            }
        }
    }

    /// Waits for a notification. Meanwhile pings the gate, because the server ends a session that sends nothing.
    async fn next(&self, gate: &mut dyn NotifyGate, pinged_at: &mut Instant) -> Result<(), Error> {
        loop {
            if pinged_at.elapsed() >= self.heartbeat {
                self.answered(gate.ping()).await?;
                *pinged_at = Instant::now();
            }
            let next = tokio::time::timeout_at(*pinged_at + self.heartbeat, self.received.next());
            if next.await.is_ok() {
                return Ok(());
            }
        }
    }

    async fn answered<T>(
        &self,
        operation: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        within(
            self.timeout,
            "telling publishers whether to notify",
            operation,
        )
        .await
    }
}

/// Counts notifications, and wakes the notify leader when one arrives.
#[derive(Debug, Default)]
pub(super) struct WakeCounter {
    received: Notify,
    count: AtomicU32,
}

impl WakeCounter {
    pub(super) fn add(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.received.notify_one();
    }

    /// Waits for a notification. All notifications since the last call count as one.
    async fn next(&self) {
        self.received.notified().await;
    }

    /// Discards a pending signal, so that [`next`](Self::next) waits for a new notification.
    fn forget_last(&self) {
        let _ = self.received.notified().now_or_never();
    }

    /// Returns the number of notifications since the last call.
    fn take(&self) -> u32 {
        self.count.swap(0, Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use async_trait::async_trait;
    use parking_lot::Mutex;
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::store::Listener;

    /// A gate that records when notifications are turned on.
    #[derive(Clone, Default)]
    struct Recording {
        enabled: Arc<Mutex<Vec<Instant>>>,
        is_enabled: Arc<Notify>,
        is_disabled: Arc<Notify>,
        has_queue: bool,
    }

    #[async_trait]
    impl ListenerFactory for Recording {
        async fn open(&self, _: Duration) -> Result<Option<Box<dyn Listener>>, Error> {
            Ok(None)
        }

        async fn notify_gate(&self, _: Duration) -> Result<Box<dyn NotifyGate>, Error> {
            Ok(Box::new(self.clone()))
        }
    }

    #[async_trait]
    impl NotifyGate for Recording {
        async fn enable(&mut self) -> Result<bool, Error> {
            self.enabled.lock().push(Instant::now());
            self.is_enabled.notify_one();
            Ok(true)
        }

        async fn enable_within(&mut self, _: Duration) -> Result<bool, Error> {
            self.enable().await
        }

        async fn notify_all(&mut self) -> Result<(), Error> {
            Ok(())
        }

        async fn has_queue(&mut self) -> Result<bool, Error> {
            Ok(self.has_queue)
        }

        async fn disable(&mut self) -> Result<(), Error> {
            self.is_disabled.notify_one();
            Ok(())
        }

        async fn ping(&mut self) -> Result<(), Error> {
            Ok(())
        }
    }

    const MINUTE: Duration = Duration::from_mins(1);

    /// Returns how many notifications arrive, `spacing` milliseconds apart, until they are turned off. Stops at 1,000.
    async fn allowed(spacing: u64, has_queue: bool) -> u32 {
        let gate = Recording {
            has_queue,
            ..Recording::default()
        };
        let received = WakeCounter::default();
        let mut sent = 0;
        let publishers = async {
            sleep(2 * AT_ONCE).await;
            while sent < 1_000 {
                received.add();
                sent += 1;
                sleep(Duration::from_millis(spacing)).await;
            }
        };
        tokio::select! {
            biased;
            error = run(&gate, MINUTE, MINUTE, &|| (), &received) => panic!("{error}"),
            () = gate.is_disabled.notified() => {}
            () = publishers => {}
        }
        sent
    }

    #[tokio::test(start_paused = true)]
    async fn notifications_stay_on_until_they_are_frequent_or_commits_queue() {
        assert_eq!(allowed(5, false).await, 1_000);
        assert_eq!(allowed(1, false).await, 22);
        assert_eq!(allowed(5, true).await, 8);
    }

    #[tokio::test(start_paused = true)]
    async fn the_cooldown_grows_with_the_load_up_to_a_hundred_milliseconds() {
        const ANSWER: Duration = Duration::from_millis(1);
        let gate = Recording::default();
        let received = WakeCounter::default();
        let publishers = async {
            for notifications in [1, 1, 6, 50, 1, 0] {
                gate.is_enabled.notified().await;
                sleep(ANSWER).await;
                (0..notifications).for_each(|_| received.add());
            }
        };
        tokio::select! {
            biased;
            error = run(&gate, MINUTE, MINUTE, &|| (), &received) => panic!("{error}"),
            done = timeout(MINUTE, publishers) => done.expect("notifications are turned on again"),
        }
        let enabled = gate.enabled.lock();
        let cooldowns = enabled
            .windows(2)
            .map(|at| (at[1] - at[0] - ANSWER).as_millis());
        assert_eq!(Vec::from_iter(cooldowns), [20, 30, 60, 100, 100]);
    }
}

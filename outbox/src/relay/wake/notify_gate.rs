//! Turns NOTIFY on only while a relay is idle.
//!
//! Postgres serializes the commits of all transactions that contain a NOTIFY. To limit that cost, one of the listening relays
//! acts as the notify leader. It asks publishers for one notification, turns notifications off for a cooldown, and then makes all
//! relays poll for the messages that were published in the meantime. Under heavy load, few transactions contain a NOTIFY, but a
//! single message on a quiet system is still noticed immediately.

use std::{
    convert::Infallible,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use futures_util::FutureExt as _;
use tokio::sync::Notify;

use crate::{
    Error,
    relay::{connection::within, wake::Wake},
    store::{ListenerFactory, NotifyGate},
};

/// Each notification that was received adds this much to the following cooldown.
const NOTIFY_COOLDOWN: Duration = Duration::from_millis(10);

/// Maximum cooldown. It is reached under heavy load, or while a publisher's transaction stays open.
const LONGEST_COOLDOWN: Duration = Duration::from_millis(100);

/// Maximum wait for the open transactions of publishers that did not notify. Publishers do notify during this wait, so the leader
/// skips it under heavy load.
const PUBLISHERS_TIMEOUT: Duration = Duration::from_millis(10);

/// The delay before turning notifications off after a single message, so that its claim runs first. Turning them off is not
/// urgent then, and would compete with the claim for a database CPU.
const AFTER_CLAIM: Duration = Duration::from_millis(1);

/// A notification that arrives within this time counts as immediate.
const AT_ONCE: Duration = Duration::from_millis(5);

/// Acts as the notify leader until an error occurs. `received` counts the notifications that this relay receives.
pub(super) async fn run(
    listeners: &dyn ListenerFactory,
    heartbeat: Duration,
    timeout: Duration,
    wake: &Wake,
    received: &WakeCounter,
) -> Error {
    let leader = NotifyLeader {
        heartbeat,
        timeout,
        wake,
        received,
    };
    match leader.lead(listeners).await {
        Ok(never) => match never {},
        Err(error) => error,
    }
}

struct NotifyLeader<'a> {
    heartbeat: Duration,
    timeout: Duration,
    wake: &'a Wake,
    received: &'a WakeCounter,
}

impl NotifyLeader<'_> {
    async fn lead(&self, listeners: &dyn ListenerFactory) -> Result<Infallible, Error> {
        let open = listeners.notify_gate(3 * self.heartbeat);
        let mut gate = self.answered(open).await?;
        let mut cooldown = NOTIFY_COOLDOWN;
        loop {
            let least = match self.ask_for_one(&mut *gate, cooldown).await? {
                true => NOTIFY_COOLDOWN,
                false => cooldown * 2,
            };
            cooldown = (NOTIFY_COOLDOWN * self.received.take())
                .max(least)
                .min(LONGEST_COOLDOWN);
            tokio::time::sleep(cooldown).await;
        }
    }

    /// Turns notifications on, waits for one, and turns them off again. `cooldown` is the cooldown that has just ended. Returns
    /// false, without waiting, if a publisher that did not notify still has an open transaction.
    async fn ask_for_one(
        &self,
        gate: &mut dyn NotifyGate,
        cooldown: Duration,
    ) -> Result<bool, Error> {
        let enabled = match cooldown < LONGEST_COOLDOWN {
            true => gate.enable_within(PUBLISHERS_TIMEOUT),
            false => gate.enable(),
        };
        if !self.answered(enabled).await? {
            self.answered(gate.notify_all()).await?;
            return Ok(false);
        }
        self.received.forget_last();
        // The publishers that did not notify have committed, so this relay polls. If the next notification arrives immediately,
        // it makes the other relays poll too.
        self.wake.look();
        let next = tokio::time::timeout(AT_ONCE, self.received.next());
        if next.await.is_err() {
            self.answered(gate.notify_all()).await?;
            while tokio::time::timeout(self.heartbeat, self.received.next())
                .await
                .is_err()
            {
                self.answered(gate.ping()).await?;
            }
            tokio::time::sleep(AFTER_CLAIM).await;
        }
        self.answered(gate.disable()).await?;
        Ok(true)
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
    use std::sync::{Arc, Mutex};

    use async_trait::async_trait;
    use tokio::time::{Instant, sleep, timeout};

    use super::*;
    use crate::store::Listener;

    /// A gate that records when notifications are turned on.
    #[derive(Clone, Default)]
    struct Recording {
        enabled: Arc<Mutex<Vec<Instant>>>,
        is_enabled: Arc<Notify>,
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
            self.enabled
                .lock()
                .expect("not poisoned")
                .push(Instant::now());
            self.is_enabled.notify_one();
            Ok(true)
        }

        async fn enable_within(&mut self, _: Duration) -> Result<bool, Error> {
            self.enable().await
        }

        async fn notify_all(&mut self) -> Result<(), Error> {
            Ok(())
        }

        async fn disable(&mut self) -> Result<(), Error> {
            Ok(())
        }

        async fn ping(&mut self) -> Result<(), Error> {
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_notification_adds_ten_milliseconds_of_cooldown_up_to_a_hundred() {
        const ANSWER: Duration = Duration::from_millis(1);
        const MINUTE: Duration = Duration::from_secs(60);
        let (gate, wake, received) = (
            Recording::default(),
            Wake::default(),
            WakeCounter::default(),
        );
        let publishers = async {
            for notifications in [1, 3, 50, 1, 0] {
                gate.is_enabled.notified().await;
                sleep(ANSWER).await;
                (0..notifications).for_each(|_| received.add());
            }
        };
        tokio::select! {
            error = run(&gate, MINUTE, MINUTE, &wake, &received) => panic!("{error}"),
            done = timeout(MINUTE, publishers) => done.expect("notifications are turned on again"),
        }
        let enabled = gate.enabled.lock().expect("not poisoned");
        let cooldowns = enabled
            .windows(2)
            .map(|at| (at[1] - at[0] - ANSWER).as_millis());
        assert_eq!(Vec::from_iter(cooldowns), [10, 30, 100, 10]);
    }
}

//! Turns NOTIFY on only while a relay is idle.
//!
//! A NOTIFY makes the commits of all transactions that carry one wait for each other. So of all relays
//! that listen one is the notify leader: it asks publishers for one notification, after which they send
//! none for a while, and then has all relays look for what was published meanwhile. However much is
//! published, few of the transactions carry a NOTIFY, and a message that comes alone is noticed at once.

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

/// For each notification that there was, publishers send none for this long.
const NOTIFY_COOLDOWN: Duration = Duration::from_millis(10);

/// The same at most, while much is published, or while a publisher's transaction stays open.
const LONGEST_COOLDOWN: Duration = Duration::from_millis(100);

/// The longest wait for the transactions of publishers who did not notify. Those who publish meanwhile do,
/// so that the leader waits for none while much is published.
const PUBLISHERS_TIMEOUT: Duration = Duration::from_millis(10);

/// A message that comes alone is claimed first. To turn notifications off is not urgent then, and would
/// take a processor of the database from that claim.
const AFTER_CLAIM: Duration = Duration::from_millis(1);

/// A notification that takes longer than this does not come at once.
const AT_ONCE: Duration = Duration::from_millis(5);

/// Leads until something goes wrong. `received` counts the notifications that this relay receives.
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

    /// Asks for a notification, after such a cooldown, and waits for it; false if the transaction of a
    /// publisher who did not notify is still open.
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
        // Publishers who were not asked have committed: this relay looks. If the next notification comes
        // at once, all others look for its sake.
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

/// Counts notifications, and tells the leader of the next one.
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

    /// Waits for a notification; any number of them since the last call are one.
    async fn next(&self) {
        self.received.notified().await;
    }

    /// Has [`next`](Self::next) wait for one that is still to come.
    fn forget_last(&self) {
        let _ = self.received.notified().now_or_never();
    }

    /// How many there were since the last call.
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

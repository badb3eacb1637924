//! Passes verified requests to the relay. A request whose reader closes waits for the next one.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use outbox::source::{Reader, Record, SourceError};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc, oneshot};

/// Maximum number of requests that wait for one reader.
const CAPACITY: usize = 1_000;

/// How long a read waits for its first request.
const READ_WAIT: Duration = Duration::from_secs(2);

/// The [`Reader`] of a [`WebhookSource`](super::WebhookSource).
pub struct WebhookReader {
    requests: mpsc::Receiver<Receipt>,
    is_paused: Arc<AtomicBool>,
    in_flight: Vec<Receipt>,
}

/// The queues of the open readers. There are two while one relay replaces another.
#[derive(Default)]
pub(super) struct Queues {
    open: Mutex<Vec<Queue>>,
    opened: Notify,
}

struct Queue {
    requests: mpsc::Sender<Receipt>,
    is_paused: Arc<AtomicBool>,
}

struct Receipt {
    request: Arc<(Record, OwnedSemaphorePermit)>,
    is_acknowledged: oneshot::Sender<bool>,
}

impl Queues {
    pub(super) fn open(&self) -> WebhookReader {
        let (sender, requests) = mpsc::channel(CAPACITY);
        let is_paused = Arc::default();
        self.current().push(Queue {
            requests: sender,
            is_paused: Arc::clone(&is_paused),
        });
        self.opened.notify_waiters();
        WebhookReader {
            requests,
            is_paused,
            in_flight: Vec::new(),
        }
    }

    /// Gives the record to the newest reader that is not paused. Returns whether the relay has acknowledged it.
    pub(super) async fn submit(&self, record: Record, memory: OwnedSemaphorePermit) -> bool {
        let request = Arc::new((record, memory));
        loop {
            let opened = self.opened.notified();
            let (is_acknowledged, answer) = oneshot::channel();
            let receipt = Receipt {
                request: Arc::clone(&request),
                is_acknowledged,
            };
            let sent = {
                let queues = self.current();
                match queues.iter().rfind(|queue| !queue.is_paused.load(Relaxed)) {
                    None if !queues.is_empty() => return false,
                    queue => queue.map(|queue| queue.requests.try_send(receipt)),
                }
            };
            match sent {
                None => opened.await,
                Some(Err(mpsc::error::TrySendError::Full(_))) => return false,
                Some(sent) => {
                    drop(sent);
                    // If the closed reader has already stored the record, the next one finds a duplicate.
                    if let Ok(is_acknowledged) = answer.await {
                        return is_acknowledged;
                    }
                }
            }
        }
    }

    fn current(&self) -> MutexGuard<'_, Vec<Queue>> {
        // No code panics while holding this lock.
        let mut queues = self.open.lock();
        queues.retain(|queue| !queue.requests.is_closed());
        queues
    }
}

impl Reader for WebhookReader {
    async fn read(&mut self, limit: usize) -> Result<Vec<Record>, SourceError> {
        self.is_paused.store(false, Relaxed);
        let mut requests = Vec::new();
        if tokio::time::timeout(READ_WAIT, self.requests.recv_many(&mut requests, limit)).await
            == Ok(0)
        {
            return Err("the webhook source has been closed".into());
        }
        self.in_flight = requests;
        Ok(self
            .in_flight
            .iter()
            .map(|receipt| receipt.request.0.clone())
            .collect())
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        for receipt in self.in_flight.drain(..) {
            // A sender that has stopped waiting will send a duplicate.
            let _ = receipt.is_acknowledged.send(true);
        }
        Ok(())
    }

    async fn keep_alive(&mut self) -> Result<(), SourceError> {
        // With a batch in flight, the database may merely be slow, so requests wait for their timeout.
        if self.in_flight.is_empty() {
            self.is_paused.store(true, Relaxed);
            while let Ok(receipt) = self.requests.try_recv() {
                let _ = receipt.is_acknowledged.send(false);
            }
        }
        Ok(())
    }
}

impl fmt::Debug for WebhookReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebhookReader").finish_non_exhaustive()
    }
}

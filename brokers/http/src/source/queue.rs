//! Passes verified requests to the relay. Dropping a request at any stage refuses it.

use std::{
    fmt,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use outbox::source::{Reader, Record, SourceError};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

/// Maximum number of requests that wait for one reader.
const CAPACITY: usize = 1_000;

/// How long a read waits for its first request.
const READ_WAIT: Duration = Duration::from_secs(2);

/// The [`Reader`] of a [`WebhookSource`](super::WebhookSource).
pub struct WebhookReader {
    requests: mpsc::Receiver<(Record, Receipt)>,
    is_paused: Arc<AtomicBool>,
    in_flight: Vec<Receipt>,
}

/// The queues of the open readers. There are two while one relay replaces another.
#[derive(Default)]
pub(super) struct Queues(Mutex<Vec<Queue>>);

struct Queue {
    requests: mpsc::Sender<(Record, Receipt)>,
    is_paused: Arc<AtomicBool>,
}

struct Receipt {
    stored: oneshot::Sender<()>,
    _memory: OwnedSemaphorePermit,
}

impl Queues {
    pub(super) fn open(&self) -> WebhookReader {
        let (sender, requests) = mpsc::channel(CAPACITY);
        let is_paused = Arc::default();
        self.current().push(Queue {
            requests: sender,
            is_paused: Arc::clone(&is_paused),
        });
        WebhookReader {
            requests,
            is_paused,
            in_flight: Vec::new(),
        }
    }

    /// Gives the record to the newest reader that is not paused. The result succeeds once the record is stored.
    pub(super) fn submit(
        &self,
        record: Record,
        memory: OwnedSemaphorePermit,
    ) -> oneshot::Receiver<()> {
        let (stored, result) = oneshot::channel();
        if let Some(queue) = self
            .current()
            .iter()
            .rfind(|queue| !queue.is_paused.load(Relaxed))
        {
            // A full queue drops the request.
            let _ = queue.requests.try_send((
                record,
                Receipt {
                    stored,
                    _memory: memory,
                },
            ));
        }
        result
    }

    fn current(&self) -> MutexGuard<'_, Vec<Queue>> {
        // No code panics while holding this lock.
        let mut queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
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
        let (records, receipts) = requests.into_iter().unzip();
        self.in_flight = receipts;
        Ok(records)
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        for receipt in self.in_flight.drain(..) {
            // A sender that has stopped waiting will send a duplicate.
            let _ = receipt.stored.send(());
        }
        Ok(())
    }

    async fn keep_alive(&mut self) -> Result<(), SourceError> {
        // With a batch in flight, the database may merely be slow, so requests wait for their timeout.
        if self.in_flight.is_empty() {
            self.is_paused.store(true, Relaxed);
            while self.requests.try_recv().is_ok() {}
        }
        Ok(())
    }
}

impl fmt::Debug for WebhookReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebhookReader").finish_non_exhaustive()
    }
}

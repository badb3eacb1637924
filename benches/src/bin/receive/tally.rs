//! Checks the count and order of the handled messages, in memory that does not grow with their number.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use outbox_benches::mix;
use tokio::sync::Notify;

use crate::Failure;

/// Messages are numbered from 1, in the order of the stream.
pub(crate) struct Tally {
    expected: usize,
    handled: AtomicUsize,
    /// Detects a duplicate that takes the place of a lost message.
    checksum: AtomicU64,
    latest_of_key: Vec<AtomicU64>,
    out_of_order: AtomicUsize,
    completed: Notify,
}

impl Tally {
    pub(crate) fn new(expected: usize, keys: usize) -> Self {
        Self {
            expected,
            handled: AtomicUsize::new(0),
            checksum: AtomicU64::new(0),
            latest_of_key: (0..keys).map(|_| AtomicU64::new(0)).collect(),
            out_of_order: AtomicUsize::new(0),
            completed: Notify::new(),
        }
    }

    pub(crate) fn add(&self, key: u64, number: u64) {
        if self.latest_of_key[key as usize].swap(number, Relaxed) >= number {
            self.out_of_order.fetch_add(1, Relaxed);
        }
        self.checksum.fetch_add(mix(number), Relaxed);
        if self.handled.fetch_add(1, Relaxed) + 1 == self.expected {
            self.completed.notify_one();
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.handled.load(Relaxed) >= self.expected
    }

    pub(crate) async fn completed(&self) {
        self.completed.notified().await;
    }

    pub(crate) fn check(&self, is_ordered: bool) -> Result<(), Failure> {
        let (expected, handled) = (self.expected, self.handled.load(Relaxed));
        let checksum = (1..=expected as u64).map(mix).fold(0, u64::wrapping_add);
        if handled != expected || self.checksum.load(Relaxed) != checksum {
            return Err(
                format!("{handled} calls did not handle each of {expected} messages once").into(),
            );
        }
        match self.out_of_order.load(Relaxed) {
            late @ 1.. if is_ordered => {
                Err(format!("{late} messages were handled out of order").into())
            }
            _ => Ok(()),
        }
    }
}

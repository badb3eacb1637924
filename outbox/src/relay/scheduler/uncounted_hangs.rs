//! Remembers the messages whose calls have hung without using an attempt, such as a timeout that the handler reports as an outage.
//!
//! Such a failure leaves no entry in the row, so the row cannot carry its [mark](super::allowance). Each relay learns of it with a call of
//! its own.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

/// Upper limit on the remembered messages of one handler.
const MOST: usize = 100_000;

/// A message that has not been claimed for this long is forgotten. Another relay may have delivered it, or an operator removed it.
const FORGET_AFTER: Duration = Duration::from_hours(2);

#[derive(Debug, Default)]
pub(crate) struct UncountedHangs {
    /// While this is false, no claimed row takes the lock.
    has_any: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// How often each message has hung, and when it was last claimed.
    of: HashMap<Uuid, (u32, Instant)>,
    next_sweep_at: Option<Instant>,
}

impl UncountedHangs {
    /// How often this message, which has just been claimed, has hung.
    pub(crate) fn of(&self, message: Uuid) -> u32 {
        if !self.has_any.load(Relaxed) {
            return 0;
        }
        let now = Instant::now();
        let mut state = self.state.lock();
        if state.next_sweep_at <= Some(now) {
            state.next_sweep_at = Some(now + FORGET_AFTER / 10);
            state
                .of
                .retain(|_, (_, seen_at)| now < *seen_at + FORGET_AFTER);
            self.has_any.store(!state.of.is_empty(), Relaxed);
        }
        state.of.get_mut(&message).map_or(0, |(hangs, seen_at)| {
            *seen_at = now;
            *hangs
        })
    }

    pub(crate) fn set(&self, message: Uuid, hangs: u32) {
        let mut state = self.state.lock();
        if state.of.len() < MOST {
            state.of.insert(message, (hangs, Instant::now()));
            self.has_any.store(true, Relaxed);
        }
    }

    pub(crate) fn forget(&self, message: Uuid) {
        if self.has_any.load(Relaxed) {
            self.state.lock().of.remove(&message);
        }
    }
}

//! Counts handled messages for the whole process, so that no peer's handler needs a state.

use std::hint::black_box;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::payload::Payload;

const PATIENCE: Duration = Duration::from_mins(10);

static COUNT: AtomicUsize = AtomicUsize::new(0);
static GOAL: AtomicUsize = AtomicUsize::new(0);
static REACHED: Notify = Notify::const_new();

/// Called by every handler as the first thing it does.
pub fn record(payload: &Payload) {
    black_box(payload);
    if COUNT.fetch_add(1, SeqCst) + 1 == GOAL.load(SeqCst) {
        REACHED.notify_one();
    }
}

/// Set the goal before the message that reaches it can be handled.
pub fn set_goal(messages: usize) {
    GOAL.store(messages, SeqCst);
}

pub async fn goal_reached() -> Result<()> {
    timeout(PATIENCE, REACHED.notified())
        .await
        .with_context(|| {
            let (count, goal) = (COUNT.load(SeqCst), GOAL.load(SeqCst));
            format!("only {count} of {goal} messages were handled")
        })
}

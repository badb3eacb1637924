//! Warns when the database's clock steps back, because the order and the positions of messages come from that clock.

use std::time::Duration;

use tokio::time::Instant;

use crate::store::DbTime;

/// A clock that is being slewed loses less than this between two heartbeats.
const TOLERANCE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct ClockWatch {
    /// The previous reading, and when it arrived.
    previous: Option<(DbTime, Instant)>,
}

impl ClockWatch {
    /// Takes a reading that was requested at `asked_at`. A slow statement can hide a step, but never looks like one.
    pub(super) fn read(&mut self, now: DbTime, asked_at: Instant) {
        let Some((before, arrived_at)) = self.previous.replace((now, Instant::now())) else {
            return;
        };
        let step = before.plus(asked_at - arrived_at).since(now);
        if step > TOLERANCE {
            tracing::warn!(
                "the database's clock has stepped back by about {step:.0?}; for that long, ordered messages wait, or on MySQL and MariaDB \
                 and beyond a minute, can overtake earlier ones of their key, so that `receive_newer_by_publisher_clock` skips them; make \
                 the server's time service slew the clock instead"
            );
        }
    }
}

//! Measures how fast a handler is. The size of its claims, its prefetch and a sink's limit all follow from this one figure.
//!
//! Large claims and settles cost less per row. But prefetched rows are not available to other relays, they take capacity from other
//! topics, and each of them loses an attempt if the process crashes. A relay therefore prefetches only as many rows as the handler
//! finishes in a short time: thousands if it takes microseconds.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long the prefetched rows should keep a handler or a sink busy. The time has to cover a large claim and its settle.
pub(crate) const TARGET_BUFFER: Duration = Duration::from_millis(200);

/// Calls of this length gain nothing from rows that are claimed ahead. Quick calls are also forgotten after this time.
const SLOW: Duration = Duration::from_secs(1);

/// A larger prefetch does not increase throughput.
const MAX_PREFETCH: usize = 4_000;

#[derive(Debug, Default)]
pub(crate) struct SpeedMeter {
    recent: Mutex<Recent>,
}

/// How many rows a handler has recently finished within [`TARGET_BUFFER`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Speed {
    pub(crate) rows: usize,
    /// False if no quick call has ended for a moment. The handler may be hanging, or may only have run out of rows.
    pub(crate) is_current: bool,
}

/// The rows that were finished quickly, in periods of [`TARGET_BUFFER`].
#[derive(Debug, Default)]
struct Recent {
    began: Option<Instant>,
    current: f32,
    previous: f32,
}

impl SpeedMeter {
    /// Records that rows have been finished by a call that began at this time.
    pub(crate) fn finished(&self, rows: u32, began: Instant) {
        let now = Instant::now();
        // Slow calls that began together also end together, which must not look like a high rate.
        let weight = match now - began {
            took if took <= TARGET_BUFFER => 1.0,
            took if took < SLOW => TARGET_BUFFER.div_duration_f32(took),
            _ => return,
        };
        let mut recent = self.recent.lock();
        let age = recent.began.map_or(SLOW, |began| now - began);
        if age >= TARGET_BUFFER {
            *recent = Recent {
                began: Some(now),
                current: 0.0,
                previous: if age < SLOW { recent.current } else { 0.0 },
            };
        }
        recent.current += rows as f32 * weight;
    }

    pub(crate) fn reset(&self) {
        *self.recent.lock() = Recent::default();
    }

    pub(crate) fn read(&self) -> Speed {
        let recent = self.recent.lock();
        let age = recent.began.map_or(SLOW, |began| began.elapsed());
        let rows = recent.current.max(recent.previous) as usize;
        Speed {
            rows: if age < SLOW { rows } else { 0 },
            is_current: age < 2 * TARGET_BUFFER,
        }
    }
}

impl Speed {
    /// How many of the handler's rows the relay may hold, unless the application sets the prefetch.
    pub(crate) fn prefetch(self, least: usize) -> usize {
        if self.is_current {
            self.rows.min(MAX_PREFETCH).max(least)
        } else {
            least
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// Finishes one call of this length after another, for about a second. Returns the prefetch.
    async fn prefetch_after(meter: &SpeedMeter, rows: u32, took: Duration) -> usize {
        let began = Instant::now();
        while began.elapsed() < SLOW {
            let call = Instant::now();
            advance(took).await;
            meter.finished(rows, call);
        }
        meter.read().prefetch(256)
    }

    #[tokio::test(start_paused = true)]
    async fn the_prefetch_follows_the_speed_within_its_bounds() {
        let meter = SpeedMeter::default();
        let millis = Duration::from_millis;
        assert_eq!(prefetch_after(&meter, 200, millis(2)).await, MAX_PREFETCH);
        assert_eq!(prefetch_after(&meter, 200, millis(40)).await, 1_000);
        assert_eq!(prefetch_after(&meter, 1, millis(40)).await, 256);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_resets_the_prefetch() {
        let meter = SpeedMeter::default();
        assert_eq!(prefetch_after(&meter, 200, TARGET_BUFFER / 5).await, 1_000);
        advance(3 * TARGET_BUFFER).await;
        assert_eq!(meter.read().prefetch(256), 256);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_calls_that_end_together_do_not_count_as_speed() {
        let meter = SpeedMeter::default();
        assert_eq!(prefetch_after(&meter, 200, TARGET_BUFFER / 5).await, 1_000);
        assert_eq!(prefetch_after(&meter, 3_000, SLOW).await, 256);
    }
}

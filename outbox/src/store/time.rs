//! Times by the database's clock.

use std::time::{Duration, SystemTime};

/// A time on the database's clock, with microsecond precision.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DbTime {
    /// Microseconds since 1970.
    micros: i64,
}

impl DbTime {
    /// Later than the due time of any message, in the year 10,000.
    pub(crate) const NEVER: Self = Self::from_micros(253_402_300_800_000_000);

    pub(crate) const fn from_micros(micros: i64) -> Self {
        Self { micros }
    }

    /// Converts a time from SQLite, which stores milliseconds.
    #[cfg(feature = "sqlite")]
    pub(super) const fn from_millis(millis: i64) -> Self {
        Self::from_micros(millis.saturating_mul(1_000))
    }

    pub(crate) const fn micros(self) -> i64 {
        self.micros
    }

    /// Milliseconds since 1970, rounded down.
    #[cfg(feature = "sqlite")]
    pub(super) const fn floor_millis(self) -> i64 {
        self.micros.div_euclid(1_000)
    }

    /// Milliseconds since 1970, rounded up.
    pub(super) const fn ceil_millis(self) -> i64 {
        -(-self.micros).div_euclid(1_000)
    }

    /// The time elapsed since `earlier`, or zero if `earlier` is later than `self`.
    pub(crate) fn since(self, earlier: Self) -> Duration {
        let micros = self.micros.saturating_sub(earlier.micros);
        Duration::from_micros(u64::try_from(micros).unwrap_or(0))
    }

    pub(crate) fn minus(self, duration: Duration) -> Self {
        Self::from_micros(self.micros.saturating_sub(micros(duration)))
    }

    pub(crate) fn plus(self, duration: Duration) -> Self {
        Self::from_micros(self.micros.saturating_add(micros(duration)))
    }

    /// The time `age` before this one, clamped to just before 1970. No row is older than that, and databases reject times that are too
    /// far in the past.
    pub(crate) fn ago(self, age: Duration) -> Self {
        Self::from_micros(self.minus(age).micros.max(-1))
    }
}

impl From<DbTime> for SystemTime {
    fn from(time: DbTime) -> Self {
        Self::UNIX_EPOCH + Duration::from_micros(u64::try_from(time.micros).unwrap_or(0))
    }
}

impl From<SystemTime> for DbTime {
    fn from(time: SystemTime) -> Self {
        let since = time.duration_since(SystemTime::UNIX_EPOCH);
        Self::from_micros(micros(since.unwrap_or_default()))
    }
}

/// Converts a duration to microseconds, for a statement parameter.
pub(crate) fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

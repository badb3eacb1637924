//! The parser for durations.

use std::time::Duration;

/// Parses a duration such as `90s` or `2h 30m`.
pub(super) fn length(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text)
        .map_err(|_| "expected a duration with a unit, such as 30s, 10m, 2h or 7d".to_owned())
}

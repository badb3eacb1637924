//! Durations, backoffs and rates as they are written in the file.

use std::time::Duration;

use serde::Deserialize;

/// A duration such as `10s` or `2 min`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Time(pub(crate) Duration);

impl TryFrom<String> for Time {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let time = humantime::parse_duration(&text);
        time.map(Self)
            .map_err(|_| "expected a duration such as \"10s\"".to_owned())
    }
}

/// The first retry delay and the maximum delay, such as `1s..5m`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Backoff(pub(super) Duration, pub(super) Duration);

impl TryFrom<String> for Backoff {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        let time = |text: &str| humantime::parse_duration(text.trim()).ok();
        text.split_once("..")
            .and_then(|(base, cap)| Some(Self(time(base)?, time(cap)?)))
            .ok_or("expected the first retry delay and the maximum delay, such as \"1s..5m\"")
    }
}

/// A number of messages and a period, such as `100/s` or `5/10s`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Rate(pub(super) u32, pub(super) Duration);

impl TryFrom<String> for Rate {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        let period = |text: &str| {
            let one = if text.starts_with(char::is_alphabetic) {
                "1"
            } else {
                ""
            };
            humantime::parse_duration(&format!("{one}{text}")).ok()
        };
        text.split_once('/')
            .and_then(|(count, per)| Some(Self(count.trim().parse().ok()?, period(per.trim())?)))
            .ok_or(
                "expected a whole number of messages and a period, such as \"100/s\" or \"30/m\"",
            )
    }
}

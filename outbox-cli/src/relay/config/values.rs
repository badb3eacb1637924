//! Durations, backoffs and rates as they are written in the file.

use std::time::Duration;

use outbox_text::parse;
use serde::Deserialize;

/// A duration such as `10s` or `2 min`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Time(pub(crate) Duration);

impl TryFrom<String> for Time {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        parse::duration(&text).map(Self)
    }
}

/// The first retry delay and the maximum delay, such as `1s..5m`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Backoff(pub(super) Duration, pub(super) Duration);

impl TryFrom<String> for Backoff {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        parse::backoff(&text).map(|(base, cap)| Self(base, cap))
    }
}

/// A number of messages and a period, such as `100/s` or `5/10s`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Rate(pub(super) u32, pub(super) Duration);

impl TryFrom<String> for Rate {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        parse::rate(&text).map(|(messages, period)| Self(messages, period))
    }
}

//! The reasons to refuse a request, and their metrics and log lines. Those contain nothing from the request.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use axum::http::{HeaderMap, StatusCode};
use outbox::source::count_webhooks;
use parking_lot::Mutex;

use super::scheme::Rejection;

const ACCEPTED: &str = "accepted";

/// The least time between two log lines for one reason.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Every public address gets unsigned requests all day.
const UNSIGNED_LOG_INTERVAL: Duration = Duration::from_hours(24);

#[derive(Clone, Copy)]
pub(super) struct Refusal {
    /// The label in the metric.
    reason: &'static str,
    pub(super) status: StatusCode,
    /// The response's body.
    pub(super) text: &'static str,
    /// Appears only in the log.
    advice: &'static str,
}

const UNSIGNED: Refusal = Refusal {
    reason: "unsigned",
    status: StatusCode::UNAUTHORIZED,
    text: "the signature is missing",
    advice: "if the request is your sender's, give that sender the secret",
};

pub(super) const WRONG_SIGNATURE: Refusal = Refusal {
    reason: "wrong_signature",
    status: StatusCode::UNAUTHORIZED,
    text: "the signature is wrong",
    advice: "check the source's secrets and scheme, and that no proxy changes the body",
};

pub(super) const STALE: Refusal = Refusal {
    reason: "stale",
    status: StatusCode::UNAUTHORIZED,
    text: "the signed timestamp is too far from the current time",
    advice: "check this machine's clock, and `tolerance`",
};

const MALFORMED: Refusal = Refusal {
    reason: "malformed",
    status: StatusCode::BAD_REQUEST,
    text: "the request is malformed",
    advice: "check the source's scheme",
};

pub(super) const INCOMPLETE: Refusal = Refusal {
    reason: "incomplete",
    status: StatusCode::BAD_REQUEST,
    text: "the body is incomplete",
    advice: "check the timeouts of the sender and of any proxy",
};

pub(super) const WRONG_TOPIC: Refusal = Refusal {
    reason: "wrong_topic",
    status: StatusCode::FORBIDDEN,
    text: "the topic is missing, or is not listed for this secret",
    advice: "list or ignore each topic of the sender, and check `topic_from`",
};

pub(super) const TOO_SLOW: Refusal = Refusal {
    reason: "too_slow",
    status: StatusCode::REQUEST_TIMEOUT,
    text: "the body did not arrive in time",
    advice: "raise `body_timeout`",
};

pub(super) const TOO_LARGE: Refusal = Refusal {
    reason: "too_large",
    status: StatusCode::PAYLOAD_TOO_LARGE,
    text: "the body is too large",
    advice: "raise `max_body` and `max_payload`",
};

pub(super) const UNAVAILABLE: Refusal = Refusal {
    reason: "unavailable",
    status: StatusCode::SERVICE_UNAVAILABLE,
    text: "the message cannot be stored now; send it again later",
    advice: "check the relay's health and the source's backlog",
};

impl Refusal {
    pub(super) fn of(rejection: Rejection, headers: &HeaderMap) -> Self {
        match rejection {
            Rejection::Unsigned(text) if is_from_a_sender(headers) => Self {
                text,
                ..WRONG_SIGNATURE
            },
            Rejection::Unsigned(text) => Self { text, ..UNSIGNED },
            Rejection::Malformed(text) => Self { text, ..MALFORMED },
        }
    }
}

/// Tells a sender that has another scheme, or no secret, from a stranger.
fn is_from_a_sender(headers: &HeaderMap) -> bool {
    const MARKS: [&str; 4] = ["signature", "hmac", "webhook-id", "x-github-delivery"];
    headers
        .keys()
        .any(|name| MARKS.iter().any(|mark| name.as_str().contains(mark)))
}

/// Counts the requests of one source, and logs its refusals at a limited rate.
pub(super) struct Reporter {
    source: String,
    by_reason: Mutex<BTreeMap<&'static str, Tally>>,
}

#[derive(Default)]
struct Tally {
    total: u64,
    logged_at: Option<Instant>,
}

impl Reporter {
    pub(super) fn new(source: &str) -> Self {
        Self {
            source: source.to_owned(),
            by_reason: Mutex::default(),
        }
    }

    /// Prometheus sees a counter's first increase only if it has seen the zero.
    pub(super) fn register_metrics(&self) {
        count_webhooks(&self.source, ACCEPTED, 0);
        for refusal in [
            UNSIGNED,
            WRONG_SIGNATURE,
            STALE,
            MALFORMED,
            INCOMPLETE,
            WRONG_TOPIC,
            TOO_SLOW,
            TOO_LARGE,
            UNAVAILABLE,
        ] {
            count_webhooks(&self.source, refusal.reason, 0);
        }
    }

    fn refused(
        &self,
        Refusal {
            reason,
            text,
            advice,
            ..
        }: Refusal,
    ) {
        count_webhooks(&self.source, reason, 1);
        let interval = if reason == UNSIGNED.reason {
            UNSIGNED_LOG_INTERVAL
        } else {
            LOG_INTERVAL
        };
        let mut by_reason = self.by_reason.lock();
        let tally = by_reason.entry(reason).or_default();
        tally.total += 1;
        if tally.logged_at.is_none_or(|at| at.elapsed() >= interval) {
            tally.logged_at = Some(Instant::now());
            tracing::warn!(
                source = self.source,
                reason,
                total = tally.total,
                "a webhook was refused: {text}; {advice}"
            );
        }
    }
}

/// Reports a request when it is dropped, because the server cancels a request whose sender stops waiting.
pub(super) struct Outcome<'r> {
    pub(super) reporter: &'r Reporter,
    pub(super) refusal: Option<Refusal>,
}

impl Drop for Outcome<'_> {
    fn drop(&mut self) {
        match self.refusal {
            Some(refusal) => self.reporter.refused(refusal),
            None => count_webhooks(&self.reporter.source, ACCEPTED, 1),
        }
    }
}

//! The result of a handler, and the decision about the message that follows from it.

use std::{
    any::Any,
    error::Error as StdError,
    fmt::Write as _,
    time::{Duration, SystemTime},
};

use super::error::{BoxError, Carrier};
use crate::error::without_line;

/// What the relay does with a message whose handler failed.
///
/// To decide this in one place for all errors of a handler, name a function with `on_error` in the handler's attribute:
///
/// ```
/// use std::{io, time::Duration};
///
/// use outbox::handle::Decision;
///
/// #[outbox::message(topic = "reports.requested")]
/// pub struct ReportRequested {
///     pub path: String,
/// }
///
/// fn decide(error: &io::Error) -> Decision {
///     match error.kind() {
///         io::ErrorKind::NotFound => Decision::RetryAfter(Duration::from_mins(1)),
///         io::ErrorKind::PermissionDenied => Decision::Cancel,
///         _ => Decision::Retry,
///     }
/// }
///
/// #[outbox::handler(on_error = decide)]
/// async fn print(report: ReportRequested) -> io::Result<()> {
///     std::fs::read_to_string(&report.path).map(drop)
/// }
/// # fn main() {}
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// Retry after the backoff, if the message has attempts left.
    Retry,
    /// Retry after this delay instead of the backoff, if the message has attempts left.
    RetryAfter(Duration),
    /// Dead-letter the message immediately, without further attempts.
    Cancel,
}

/// The result of one call of a handler.
#[derive(Debug)]
pub struct Outcome(pub(crate) Result<(), Failed>);

/// A failed attempt: the decision, and the error text to store.
#[derive(Debug, Clone)]
pub(crate) struct Failed {
    pub(crate) decision: Decision,
    /// A dependency of the handler is unavailable, so the call does not count as an attempt.
    pub(crate) is_unavailable: bool,
    /// The handler has postponed the message, so the call does not count as an attempt either.
    pub(crate) postponed_by: Option<Duration>,
    /// When the outage ends, if the handler reported that.
    pub(crate) until: Option<SystemTime>,
    pub(crate) text: String,
    /// Stored after the text, and never logged.
    pub(crate) detail: Option<String>,
}

impl Outcome {
    /// A failure with the decision that an `on_error` function returned.
    fn decided(decision: Decision, error: impl Into<BoxError>) -> Self {
        let failed = Failed::new(&*error.into());
        // The user's function overrides the decision of a `HandlerError`. `Decision` has no variant for "unavailable", so
        // returning `Retry` keeps an unavailable error as it is.
        Self(Err(Failed {
            is_unavailable: failed.is_unavailable && decision == Decision::Retry,
            postponed_by: failed
                .postponed_by
                .filter(|_| [Decision::Retry, failed.decision].contains(&decision)),
            decision,
            ..failed
        }))
    }
}

impl Failed {
    /// A failure that is retried after the backoff.
    pub(crate) fn retry(text: String) -> Self {
        Self {
            decision: Decision::Retry,
            is_unavailable: false,
            postponed_by: None,
            until: None,
            text,
            detail: None,
        }
    }

    pub(crate) fn timed_out(after: Duration) -> Self {
        Self::retry(format!("timed out after {after:?}"))
    }

    pub(crate) fn panicked(payload: &(dyn Any + Send)) -> Self {
        let text = match (
            payload.downcast_ref::<&str>(),
            payload.downcast_ref::<String>(),
        ) {
            (Some(text), _) => format!("panicked: {text}"),
            (None, Some(text)) => format!("panicked: {text}"),
            (None, None) => "panicked with a value that is not a string".to_owned(),
        };
        Self::retry(text)
    }
}

/// A type that a handler can return: `()` or `Result<(), E>`, where `E` is any error.
#[diagnostic::on_unimplemented(
    message = "a handler can't return `{Self}`",
    label = "neither `()` nor a `Result<(), E>` whose `E` is a `Send + Sync` error",
    note = "return `()` or `Result<(), E>` where `E` is a std error, `anyhow::Error`, a boxed error, a `String` or `outbox::HandlerError`",
    note = "`E` must be `Send + Sync`; write a boxed error as `Box<dyn Error + Send + Sync>`"
)]
pub trait IntoOutcome {
    /// Converts the return value into an outcome for the relay.
    #[doc(hidden)]
    fn into_outcome(self) -> Outcome;
}

#[diagnostic::do_not_recommend]
impl IntoOutcome for () {
    fn into_outcome(self) -> Outcome {
        Outcome(Ok(()))
    }
}

#[diagnostic::do_not_recommend]
impl<E: Into<BoxError>> IntoOutcome for Result<(), E> {
    fn into_outcome(self) -> Outcome {
        Outcome(self.map_err(|error| Failed::new(&*error.into())))
    }
}

/// Converts the result of a handler into an outcome, and calls its `on_error` function to decide what to do with an error.
pub fn decide<E: Into<BoxError>>(result: Result<(), E>, on_error: fn(&E) -> Decision) -> Outcome {
    match result {
        Ok(()) => ().into_outcome(),
        Err(error) => Outcome::decided(on_error(&error), error),
    }
}

impl Failed {
    fn new(error: &(dyn StdError + Send + Sync + 'static)) -> Self {
        // `?` may have boxed a `HandlerError` or wrapped it in another error.
        let mut next: Option<&(dyn StdError + 'static)> = Some(error);
        let mut carrier = None;
        while let Some(error) = next {
            carrier = error.downcast_ref::<Carrier>();
            if carrier.is_some() {
                break;
            }
            next = error.source();
        }
        Self {
            decision: carrier.map_or(Decision::Retry, |carrier| carrier.decision),
            is_unavailable: carrier.is_some_and(|carrier| carrier.is_unavailable),
            postponed_by: carrier.and_then(|carrier| carrier.postponed_by),
            until: carrier.and_then(|carrier| carrier.until),
            text: describe(error),
            detail: carrier.and_then(|carrier| carrier.detail.clone()),
        }
    }
}

/// Formats the error and its causes on one line, omitting causes that the text already contains.
pub(crate) fn describe(error: &(dyn StdError + 'static)) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let said = error.to_string();
        if !text.contains(without_line(&said)) {
            // Writing into a `String` can't fail.
            let _ = write!(text, ": {said}");
        }
        cause = error.source();
    }
    text
}

//! Results of handlers, and the decision about the message that follows from them.

use std::{
    any::Any,
    error::Error as StdError,
    fmt::Write as _,
    time::{Duration, SystemTime},
};

use super::error::{BoxError, Carrier};
use crate::error::without_line;

/// The decision about a message whose handler failed.
///
/// A function of the handler's attribute can make it for all its errors:
///
/// ```
/// use std::{io, time::Duration};
///
/// use outbox::Decision;
///
/// #[outbox::message(topic = "reports.requested")]
/// pub struct ReportRequested {
///     pub path: String,
/// }
///
/// fn decide(error: &io::Error) -> Decision {
///     match error.kind() {
///         io::ErrorKind::NotFound => Decision::RetryAfter(Duration::from_secs(60)),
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
    /// Try again after the backoff, while attempts are left.
    Retry,
    /// Try again after this delay instead of the backoff, while attempts are left.
    RetryAfter(Duration),
    /// Don't try again: the message becomes a dead letter at once.
    Cancel,
}

/// The result of one call of a handler.
#[derive(Debug)]
pub struct Outcome(pub(crate) Result<(), Failed>);

/// A failed attempt: the decision, and the error's text, which is stored.
#[derive(Debug, Clone)]
pub(crate) struct Failed {
    pub(crate) decision: Decision,
    /// What the handler needs is unavailable: this was no attempt.
    pub(crate) is_unavailable: bool,
    /// When that ends, as the handler was told.
    pub(crate) until: Option<SystemTime>,
    pub(crate) text: String,
    /// Stored after the text, and never logged.
    pub(crate) detail: Option<String>,
}

impl Outcome {
    /// A failure about which an `on_error` function has decided.
    fn decided(decision: Decision, error: impl Into<BoxError>) -> Self {
        let failed = Failed::new(&*error.into());
        // The user's function overrides the decision of a `HandlerError`. It can't name one that is unavailable, and
        // leaves it at that by `Retry`.
        Self(Err(Failed {
            is_unavailable: failed.is_unavailable && decision == Decision::Retry,
            decision,
            ..failed
        }))
    }
}

impl Failed {
    /// To be tried again after the backoff.
    pub(crate) fn retry(text: String) -> Self {
        Self {
            decision: Decision::Retry,
            is_unavailable: false,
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
            (None, None) => "panicked with a value that is not a text".to_owned(),
        };
        Self::retry(text)
    }
}

/// What a handler may return: `()` or `Result<(), E>`, where `E` is any error.
#[diagnostic::on_unimplemented(
    message = "a handler can't return `{Self}`",
    label = "neither `()` nor a `Result<(), E>` whose `E` is an error that crosses threads",
    note = "return `()` or `Result<(), E>` where `E` is a std error, `anyhow::Error`, a boxed error, a `String` or `outbox::HandlerError`",
    note = "`E` is `Send + Sync`, a boxed one is `Box<dyn Error + Send + Sync>`"
)]
pub trait IntoOutcome {
    /// Converts it for the relay.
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

/// The outcome of a handler with an `on_error` function, which decides about its errors.
pub fn decide<E: Into<BoxError>>(result: Result<(), E>, on_error: fn(&E) -> Decision) -> Outcome {
    match result {
        Ok(()) => ().into_outcome(),
        Err(error) => Outcome::decided(on_error(&error), error),
    }
}

impl Failed {
    fn new(error: &(dyn StdError + Send + Sync + 'static)) -> Self {
        // `?` may have put a `HandlerError` into a box or into another error.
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
            until: carrier.and_then(|carrier| carrier.until),
            text: describe(error),
            detail: carrier.and_then(|carrier| carrier.detail.clone()),
        }
    }
}

/// The error and its causes in one line, without repetitions.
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

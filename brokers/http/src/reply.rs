//! Maps a receiver's response, or a failed request, to the message's outcome.

use std::{
    error::Error,
    iter,
    num::IntErrorKind,
    time::{Duration, SystemTime},
};

use outbox::HandlerError;
use reqwest::{Response, StatusCode, header::RETRY_AFTER};

use crate::StatusAction;

/// Upper limit on `Retry-After`. The relay applies the same limit when a whole topic waits.
const LONGEST_RETRY_AFTER: Duration = Duration::from_mins(15);

pub(crate) enum Reply {
    Taken,
    Refused(HandlerError),
    Ambiguous(HandlerError),
    /// No response arrived, because the request timed out or the connection was lost.
    None(String),
}

pub(crate) fn of_response(response: &Response, action: StatusAction) -> Reply {
    let status = response.status();
    let mut text = format!("the receiver answered {status}");
    let mut delay = retry_after(response);
    if status.is_redirection() {
        text.push_str("; redirects are not followed, so configure the final URL instead");
        // On a redirect, `Retry-After` applies to the request to the new URL.
        delay = None;
    }
    // HTTP does not define `Retry-After` for other statuses, and a short delay would use up the attempts faster than the backoff
    // does.
    let is_throttled = matches!(
        status,
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
    );
    Reply::Refused(match (action, delay) {
        (StatusAction::Delivered, _) => return Reply::Taken,
        (StatusAction::Ambiguous, None) => return Reply::Ambiguous(HandlerError::retry(text)),
        (StatusAction::Retry, Some(delay)) if is_throttled => {
            HandlerError::retry_after(delay, text)
        }
        (StatusAction::Retry, _) => HandlerError::retry(text),
        (StatusAction::Unavailable | StatusAction::Ambiguous, Some(delay)) => {
            HandlerError::unavailable(text).until(SystemTime::now() + delay)
        }
        (StatusAction::Unavailable, None) => HandlerError::unavailable(text),
        (StatusAction::DeadLetter, _) => HandlerError::dead_letter(text),
    })
}

/// Parses `Retry-After`, given in seconds or as a date. Returns `None` if the header is missing or invalid, or if the time has
/// already passed.
fn retry_after(response: &Response) -> Option<Duration> {
    let value = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    let delay = match value.parse::<u64>() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(error) if *error.kind() == IntErrorKind::PosOverflow => Duration::MAX,
        Err(_) => {
            let date = httpdate::parse_http_date(value).ok()?;
            date.duration_since(SystemTime::now()).ok()?
        }
    };
    (!delay.is_zero()).then(|| delay.min(LONGEST_RETRY_AFTER))
}

/// Classifies a failed request. The error text omits the URL, which may contain a secret.
pub(crate) fn of_error(error: &reqwest::Error) -> Reply {
    if error.is_timeout() && !error.is_connect() {
        return Reply::None("the receiver did not answer in time".to_owned());
    }
    let said = innermost(error).unwrap_or_else(|| "the request failed".to_owned());
    if error.is_connect() {
        Reply::Refused(HandlerError::unavailable(format!(
            "the connection to the receiver failed: {said}"
        )))
    } else {
        // The receiver may have received the request.
        Reply::None(format!("the connection to the receiver was lost: {said}"))
    }
}

/// Returns the text of the root cause.
fn innermost(error: &dyn Error) -> Option<String> {
    let causes = iter::successors(error.source(), |&cause| cause.source());
    causes.last().map(ToString::to_string)
}

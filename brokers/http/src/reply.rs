//! What a receiver's answer means for the message.

use std::{
    error::Error,
    iter,
    num::IntErrorKind,
    time::{Duration, SystemTime},
};

use outbox::HandlerError;
use reqwest::{Response, StatusCode, header::RETRY_AFTER};

use crate::StatusAction;

/// A longer `Retry-After` counts as this long. It is also the limit of the relay for the wait of a whole topic.
const LONGEST_RETRY_AFTER: Duration = Duration::from_secs(15 * 60);

pub(crate) enum Reply {
    Taken,
    Refused(HandlerError),
    /// It did not come in time.
    None(String),
}

pub(crate) fn of_response(response: &Response, action: StatusAction) -> Reply {
    let status = response.status();
    let mut text = format!("the receiver answered {status}");
    let mut delay = retry_after(response);
    if status.is_redirection() {
        text.push_str("; redirects are not followed: name the address that it leads to");
        // On a redirect, the header is about the request to the new address.
        delay = None;
    }
    // Elsewhere HTTP gives the header no meaning, and a short one would use up the attempts faster than the backoff.
    let is_throttled = matches!(
        status,
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
    );
    Reply::Refused(match (action, delay) {
        (StatusAction::Delivered, _) => return Reply::Taken,
        (StatusAction::Retry, Some(delay)) if is_throttled => {
            HandlerError::retry_after(delay, text)
        }
        (StatusAction::Retry, _) => HandlerError::retry(text),
        (StatusAction::Unavailable, Some(delay)) => {
            HandlerError::unavailable(text).until(SystemTime::now() + delay)
        }
        (StatusAction::Unavailable, None) => HandlerError::unavailable(text),
        (StatusAction::DeadLetter, _) => HandlerError::dead_letter(text),
    })
}

/// The delay that the receiver asks for, in seconds or as a date; `None` if it is unreadable or already over.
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

/// A URL may hold a secret, and stays out of the text.
pub(crate) fn of_error(error: &reqwest::Error) -> Reply {
    if error.is_timeout() && !error.is_connect() {
        return Reply::None("the receiver did not answer in time".to_owned());
    }
    let said = innermost(error).unwrap_or_else(|| "the request failed".to_owned());
    if error.is_connect() {
        Reply::Refused(HandlerError::unavailable(format!("no connection: {said}")))
    } else {
        // It may have arrived.
        Reply::None(format!("the connection was lost: {said}"))
    }
}

/// The text of the last cause.
fn innermost(error: &dyn Error) -> Option<String> {
    let causes = iter::successors(error.source(), |&cause| cause.source());
    causes.last().map(ToString::to_string)
}

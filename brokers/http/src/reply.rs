//! What a receiver's answer means for the message.

use std::{
    error::Error,
    iter,
    time::{Duration, SystemTime},
};

use outbox::HandlerError;
use reqwest::{Response, StatusCode, header::RETRY_AFTER};

/// More of an answer is not read. What is read lets the connection be used again.
const LONGEST_ANSWER: usize = 64 * 1024;

pub(crate) enum Reply {
    Taken,
    Refused(HandlerError),
    /// It did not come in time.
    None(String),
}

pub(crate) fn of_response(response: &Response) -> Reply {
    of_status(response.status(), retry_after(response))
}

/// Reads the rest of an answer, which says nothing more.
pub(crate) async fn read(mut response: Response) {
    let mut read = 0;
    while read < LONGEST_ANSWER
        && let Ok(Some(chunk)) = response.chunk().await
    {
        read += chunk.len();
    }
}

fn of_status(status: StatusCode, retry_after: Option<Duration>) -> Reply {
    let said = format!("the receiver answered {status}");
    let error = match status.as_u16() {
        200..300 => return Reply::Taken,
        300..400 => {
            let said =
                format!("{said}; redirects are not followed: name the address that it leads to");
            HandlerError::unavailable(said)
        }
        401 | 403 | 404 | 407 | 410 | 429 | 502..=504 => match retry_after {
            Some(delay) => HandlerError::unavailable_for(delay, said),
            None => HandlerError::unavailable(said),
        },
        400 | 405 | 406 | 411..=415 | 422 | 431 => HandlerError::dead_letter(said),
        _ => HandlerError::retry(said),
    };
    Reply::Refused(error)
}

/// Seconds, or a date.
fn retry_after(response: &Response) -> Option<Duration> {
    let value = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(value).ok()?;
    date.duration_since(SystemTime::now()).ok()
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

#[cfg(test)]
mod tests {
    use outbox::Decision;

    use super::*;

    #[test]
    fn each_status_has_a_meaning() {
        let minute = Duration::from_secs(60);
        let of = |status: u16| {
            of_status(
                StatusCode::from_u16(status).expect("a status"),
                Some(minute),
            )
        };
        for status in [200, 202, 204] {
            assert!(matches!(of(status), Reply::Taken), "{status}");
        }
        for (status, is_unavailable, decision) in [
            (302, true, Decision::Retry),
            (401, true, Decision::RetryAfter(minute)),
            (404, true, Decision::RetryAfter(minute)),
            (410, true, Decision::RetryAfter(minute)),
            (429, true, Decision::RetryAfter(minute)),
            (503, true, Decision::RetryAfter(minute)),
            (400, false, Decision::Cancel),
            (413, false, Decision::Cancel),
            (409, false, Decision::Retry),
            (500, false, Decision::Retry),
        ] {
            let Reply::Refused(error) = of(status) else {
                panic!("{status} is no success");
            };
            assert_eq!(
                (error.is_unavailable(), error.decision()),
                (is_unavailable, decision),
                "{status}"
            );
        }
    }
}

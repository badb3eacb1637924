//! Whether a destination exists.

use std::{error::Error, fmt::Debug};

use aws_sdk_sqs::error::{DisplayErrorContext, ProvideErrorMetadata, SdkError};
use outbox::HandlerError;

use crate::{entry::TIMEOUT, failure::is_denied};

/// Awaits the answer to a question about a destination. `is_missing` says whether an error means that there is none.
pub(crate) async fn check<T, E, R>(
    destination: String,
    asked: impl Future<Output = Result<T, SdkError<E, R>>>,
    is_missing: impl Fn(&E) -> bool,
) -> Result<(), HandlerError>
where
    E: ProvideErrorMetadata + Error + 'static,
    R: Debug + 'static,
{
    let error = match tokio::time::timeout(TIMEOUT, asked).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(error)) => error,
        Err(_) => {
            let why = format!("no answer about {destination}");
            return Err(HandlerError::unavailable(why));
        }
    };
    match error.as_service_error() {
        Some(error) if is_missing(error) => {
            let why = format!("{destination} does not exist");
            Err(HandlerError::dead_letter(why))
        }
        // A caller who may only send may not ask.
        Some(error) if error.code().is_some_and(is_denied) => Ok(()),
        Some(error) => Err(HandlerError::unavailable(format!(
            "{destination} can't be checked: {}: {}",
            error.code().unwrap_or("an error without a code"),
            error.message().unwrap_or_default()
        ))),
        None => Err(HandlerError::unavailable(format!(
            "{destination} is unreachable: {}",
            DisplayErrorContext(&error)
        ))),
    }
}

//! What an error of a whole call means.

use std::{error::Error, fmt::Debug};

use aws_sdk_sqs::error::{BuildError, DisplayErrorContext, ProvideErrorMetadata, SdkError};

use crate::call::Failure;

/// The codes by which one bad entry can make a whole call fail.
const ABOUT_AN_ENTRY: [&str; 12] = [
    "BatchRequestTooLong",
    "InvalidAttributeValue",
    "InvalidBatchEntryId",
    "InvalidMessageContents",
    "InvalidParameter",
    "InvalidParameterException",
    "InvalidParameterValue",
    "InvalidParameterValueException",
    "MissingParameter",
    "ParameterValueInvalid",
    "ValidationError",
    "ValidationException",
];

impl From<BuildError> for Failure {
    fn from(error: BuildError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

impl<E, R> From<SdkError<E, R>> for Failure
where
    E: ProvideErrorMetadata + Error + 'static,
    R: Debug,
{
    fn from(error: SdkError<E, R>) -> Self {
        let why = match error.code() {
            None => DisplayErrorContext(&error).to_string(),
            Some(code) => format!("{code}: {}", error.message().unwrap_or_default()),
        };
        // Some begin with the name of the service.
        let code = error.code().unwrap_or_default();
        let code = code.rsplit(['.', '#']).next().unwrap_or(code);
        match &error {
            SdkError::TimeoutError(_) | SdkError::ResponseError(_) => Self::Silence(why),
            // The destination is a parameter as well.
            SdkError::ServiceError(_) if why.contains("TopicArn") || why.contains("QueueUrl") => {
                Self::Unavailable(why)
            }
            SdkError::ServiceError(_) if ABOUT_AN_ENTRY.contains(&code) => Self::Refused(why),
            _ => Self::Unavailable(why),
        }
    }
}

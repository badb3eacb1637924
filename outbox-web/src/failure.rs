//! Error responses.

use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};

/// An HTTP status with an explanation. [`around`](crate::around) renders the error page, because it has the links.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    pub(crate) title: &'static str,
    pub(crate) text: String,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, title: &'static str, text: impl Into<String>) -> Self {
        Self {
            status,
            title,
            text: text.into(),
        }
    }

    /// The requested resource does not exist.
    pub(crate) fn not_found(text: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "Not found", text)
    }

    /// The request is invalid or incomplete.
    pub(crate) fn bad(text: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, "Request rejected", text)
    }

    pub(crate) fn forbidden(text: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "Not allowed", text)
    }
}

impl From<outbox::Error> for Failure {
    fn from(error: outbox::Error) -> Self {
        let text = error.to_string();
        if error.is_connection() || error.is_timeout() {
            return Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "Database unreachable",
                text,
            );
        }
        if error.is_invalid() || error.is_too_large() || error.is_config() {
            return Self::bad(text);
        }
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "Database error", text)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}

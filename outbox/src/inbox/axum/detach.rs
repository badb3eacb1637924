//! Keeps a request running after its client has hung up.

use std::{panic::resume_unwind, sync::Once, time::Duration};

use axum_0_8::{
    extract::{Request, State},
    http::{StatusCode, request::Parts},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use tracing::Instrument as _;

use super::HEADER;

/// Marks a request that runs in its own task.
#[derive(Clone)]
struct Detached;

/// A middleware for axum 0.8 that finishes a request with an `Idempotency-Key` even if its client hangs up.
///
/// The server cancels a request whose connection closes. A client whose timeout is shorter than the handler would then start the handler with
/// each retry, and never get a response. With this middleware, the first request continues, and a retry gets its stored response from
/// [`idempotent`](super::idempotent).
///
/// The state is the time limit of such a request. When it is reached, the request is cancelled and rolled back, and gets 503. Other requests
/// pass through untouched.
///
/// ```
/// # use axum_0_8 as axum;
/// # fn app(routes: axum::Router) -> axum::Router {
/// use std::time::Duration;
///
/// use axum::middleware::from_fn_with_state;
///
/// routes.layer(from_fn_with_state(Duration::from_mins(1), outbox::inbox::detached))
/// # }
/// ```
///
/// Add it as the last layer, which is the outermost. The layers inside it run in the request's task, so they keep their task-local values, and
/// a timeout among them still cancels the request.
pub async fn detached(State(limit): State<Duration>, mut request: Request, next: Next) -> Response {
    if request.method().is_safe() || !request.headers().contains_key(HEADER) {
        return next.run(request).await;
    }
    request.extensions_mut().insert(Detached);
    let running = async move {
        let response = tokio::time::timeout(limit, next.run(request)).await;
        response.unwrap_or_else(|_| {
            tracing::warn!(
                "a request with an idempotency key was cancelled after {limit:?}; make its handler faster, or raise the limit of `detached`"
            );
            let why = "the request took too long; send it again with the same `Idempotency-Key`";
            (StatusCode::SERVICE_UNAVAILABLE, why).into_response()
        })
    };
    match tokio::spawn(running.in_current_span()).await {
        Ok(response) => response,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => resume_unwind(panic),
            // The runtime is shutting down.
            Err(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        },
    }
}

/// Warns once in a process about a request that a hang-up would cancel.
pub(super) fn warn_if_attached(request: &Parts) {
    static WARNED: Once = Once::new();
    if request.extensions.get::<Detached>().is_none() {
        WARNED.call_once(|| {
            tracing::warn!(
                "`idempotent` runs without the layer `detached`, so a client's timeout cancels its request, and each retry starts the \
                 handler again; add `.layer(from_fn_with_state(Duration::from_mins(1), outbox::inbox::detached))` as the last layer"
            );
        });
    }
}

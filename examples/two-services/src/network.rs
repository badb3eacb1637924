//! Simulates the network in front of a service: it records the accepted requests, and can lose a response. A real service needs none
//! of this.

use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use axum::{
    Router,
    extract::{Request, State},
    http::StatusCode,
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse as _, Response},
};

#[derive(Clone, Default)]
pub(crate) struct Network(Arc<Mutex<Traffic>>);

#[derive(Default)]
struct Traffic {
    accepted: Vec<String>,
    loses_next_response: bool,
}

impl Network {
    pub(crate) fn in_front_of(&self, routes: Router) -> Router {
        routes.layer(from_fn_with_state(self.clone(), pass_on))
    }

    /// Makes the sender of the next request see an error, although the service has stored the message.
    pub(crate) fn lose_next_response(&self) {
        self.traffic().loses_next_response = true;
    }

    /// Describes each request that the service has accepted since the last call.
    pub(crate) fn take_accepted(&self) -> Vec<String> {
        mem::take(&mut self.traffic().accepted)
    }

    fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn pass_on(State(network): State<Network>, request: Request, next: Next) -> Response {
    let [topic, version, bytes, format] = [
        "outbox-topic",
        "outbox-version",
        "content-length",
        "content-type",
    ]
    .map(|name| request.headers().get(name)?.to_str().ok())
    .map(Option::unwrap_or_default);
    let description = format!("{topic} v{version}, {bytes} bytes of {format}");
    let response = next.run(request).await;
    if response.status().is_success() {
        let mut traffic = network.traffic();
        traffic.accepted.push(description);
        if mem::take(&mut traffic.loses_next_response) {
            return StatusCode::INTERNAL_SERVER_ERROR.into_response();
        }
    }
    response
}

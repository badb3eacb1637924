//! The source for signed webhooks: an axum route verifies each request, and responds once the relay has stored it.

mod builder;
mod queue;
mod record;
mod refusal;
mod request;
pub mod scheme;

use std::{fmt, sync::Arc};

use axum::{
    extract::Request,
    routing::{MethodRouter, post},
};
use outbox::source::{Options, Source, SourceError, Start};

use self::request::Endpoint;
pub use self::{builder::WebhookSourceBuilder, queue::WebhookReader};

/// A source that receives signed webhooks. See the [crate documentation](crate#receive).
///
/// Put one clone into the relay's state, and serve the [`route`](Self::route) of another in the same process. Cheap to clone.
#[derive(Clone)]
pub struct WebhookSource(Arc<Endpoint>);

impl WebhookSource {
    /// Returns a builder that configures the source.
    pub fn builder(options: impl Into<Options>) -> WebhookSourceBuilder {
        WebhookSourceBuilder::new(options.into())
    }

    /// Returns the handler for `POST` requests, for use with [`axum::Router::route`].
    pub fn route<S: Clone + Send + Sync + 'static>(&self) -> MethodRouter<S> {
        let endpoint = Arc::clone(&self.0);
        post(move |request: Request| async move { endpoint.receive(request).await })
    }
}

impl Source for WebhookSource {
    type Reader = WebhookReader;

    fn options(&self) -> Options {
        self.0.options.clone()
    }

    fn order_warning(&self) -> Option<String> {
        let warning =
            "senders such as GitHub and Stripe send and retry their webhooks in any order";
        (!self.0.is_standard).then(|| warning.to_owned())
    }

    async fn open(&self, start: Start) -> Result<WebhookReader, SourceError> {
        self.0.reporter.register_metrics();
        self.0.received().extend(start.topics);
        Ok(self.0.queues.open())
    }
}

impl fmt::Debug for WebhookSource {
    /// Omits the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebhookSource")
            .field("name", &self.0.options.name())
            .finish_non_exhaustive()
    }
}

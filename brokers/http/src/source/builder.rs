//! Configuration of the source: secrets, limits and stored headers.

use std::{
    any::TypeId, collections::BTreeMap, fmt, panic::AssertUnwindSafe, sync::Arc, time::Duration,
};

use outbox::source::{Location, Options};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{
    WebhookSource,
    queue::Queues,
    refusal::Reporter,
    request::{Endpoint, MEMORY, Secret},
    scheme::{Scheme, Standard},
};
use crate::InvalidConfig;

/// Configures a [`WebhookSource`].
#[must_use = "a builder does nothing until you call `build`"]
pub struct WebhookSourceBuilder {
    options: Options,
    /// The wrapper keeps the public types `UnwindSafe`, without asking that of every scheme.
    scheme: AssertUnwindSafe<Box<dyn Scheme>>,
    is_standard: bool,
    secrets: Vec<(String, Vec<String>)>,
    tolerance: Duration,
    max_body: Option<usize>,
    body_timeout: Duration,
    stored_headers: BTreeMap<String, bool>,
}

impl WebhookSourceBuilder {
    pub(super) fn new(options: Options) -> Self {
        Self {
            options,
            scheme: AssertUnwindSafe(Box::new(Standard)),
            is_standard: true,
            secrets: Vec::new(),
            tolerance: Duration::from_mins(5),
            max_body: None,
            body_timeout: Duration::from_secs(5),
            stored_headers: BTreeMap::new(),
        }
    }

    /// Sets how the [sender](crate#senders) signs its requests. Default: [`Standard`].
    pub fn scheme<S: Scheme>(mut self, scheme: S) -> Self {
        self.scheme = AssertUnwindSafe(Box::new(scheme));
        self.is_standard = TypeId::of::<S>() == TypeId::of::<Standard>();
        self
    }

    /// Accepts requests that are signed with this secret and have one of these topics, after [`Options::rename`]. Call it once for
    /// each secret. With the default scheme, a secret is `whsec_` followed by 24 to 64 base64-encoded bytes.
    pub fn secret(
        mut self,
        secret: impl Into<String>,
        topics: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        self.secrets
            .push((secret.into(), topics.into_iter().map(Into::into).collect()));
        self
    }

    /// Sets how far a request's timestamp may be from the time of its arrival, in either direction. At least 1 s. Default: 5 minutes.
    ///
    /// Keep [`Options::remember`] above twice this value, so that every replay is either stale or a known duplicate.
    pub fn tolerance(mut self, tolerance: Duration) -> Self {
        self.tolerance = tolerance;
        self
    }

    /// Sets the maximum size of a body, from 1 byte to 32 MiB. Default: 1 MiB, or 16 MiB for [`GitHub`](super::scheme::GitHub).
    ///
    /// Raise the outbox's `max_payload` too. A body above that limit becomes a dead letter, or is refused if it cannot be stored whole.
    pub fn max_body(mut self, bytes: usize) -> Self {
        self.max_body = Some(bytes);
        self
    }

    /// Sets how long the whole body may take to arrive. Default: 5 s.
    pub fn body_timeout(mut self, timeout: Duration) -> Self {
        self.body_timeout = timeout;
        self
    }

    /// Does not store this header. Use it for a credential that the source does not recognize by its name.
    pub fn drop_header(mut self, name: &str) -> Self {
        self.stored_headers.insert(name.to_ascii_lowercase(), false);
        self
    }

    /// Stores this header although its name suggests a credential or a transport header, such as `x-partition-key`. It has no effect
    /// on `authorization`, `proxy-authorization`, cookies and `webhook-signature`.
    pub fn keep_header(mut self, name: &str) -> Self {
        self.stored_headers.insert(name.to_ascii_lowercase(), true);
        self
    }

    /// Builds the source.
    ///
    /// # Errors
    ///
    /// Fails if there is no secret, if a secret is malformed or has no topic, if a limit is out of range, or if the options take the
    /// id from a part of the request that is not signed.
    pub fn build(self) -> Result<WebhookSource, InvalidConfig> {
        self.check().map_err(|why| InvalidConfig(why.to_owned()))?;
        for (secret, _) in &self.secrets {
            self.scheme.check_secret(secret).map_err(InvalidConfig)?;
            if secret.trim().is_empty() {
                return Err(InvalidConfig(
                    "a webhook secret is empty, so anyone could sign a request".to_owned(),
                ));
            }
        }
        let max_body = self.body_limit();
        let secrets = self
            .secrets
            .into_iter()
            .map(|(text, topics)| Secret { text, topics });
        Ok(WebhookSource(Arc::new(Endpoint {
            reporter: Reporter::new(self.options.name()),
            options: self.options,
            secrets: secrets.collect(),
            scheme: self.scheme,
            is_standard: self.is_standard,
            received: Mutex::default(),
            tolerance: self.tolerance,
            max_body,
            body_timeout: self.body_timeout,
            stored_headers: self.stored_headers,
            memory: Arc::new(Semaphore::new(MEMORY)),
            queues: Queues::default(),
        })))
    }

    fn body_limit(&self) -> usize {
        self.max_body.unwrap_or_else(|| self.scheme.max_body())
    }

    fn check(&self) -> Result<(), &'static str> {
        if self.secrets.is_empty() {
            return Err("the webhook source has no secret; add one with `secret`");
        }
        for (_, topics) in &self.secrets {
            if topics.is_empty() || topics.iter().any(|topic| topic.contains('*')) {
                return Err(
                    "a webhook secret must list each topic that it may send, without wildcards",
                );
            }
        }
        if self.tolerance < Duration::from_secs(1) {
            return Err("`tolerance` must be at least 1 s");
        }
        if !(1..=MEMORY / 2).contains(&self.body_limit()) {
            return Err("`max_body` must be between 1 byte and 32 MiB");
        }
        if self.body_timeout.is_zero() {
            return Err(
                "`body_timeout` is zero, so every request would fail; set a duration such as 5 s",
            );
        }
        match self.options.id_location() {
            None | Some(Location::Field(_) | Location::Position) => Ok(()),
            Some(_) => Err(
                "the id of a webhook must be signed; take it from a field of the body, or leave the default",
            ),
        }
    }
}

impl fmt::Debug for WebhookSourceBuilder {
    /// Omits the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebhookSourceBuilder")
            .finish_non_exhaustive()
    }
}

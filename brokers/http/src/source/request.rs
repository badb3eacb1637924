//! Verifies a request, and chooses the response. The checks that need no body come first.

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::{AssertUnwindSafe, RefUnwindSafe},
    sync::Arc,
    time::{Duration, SystemTime},
};

use axum::{
    body::{Body, HttpBody as _},
    extract::Request,
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use futures_util::StreamExt as _;
use outbox::source::{self, Options, Record};
use parking_lot::{Mutex, MutexGuard};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use super::{
    queue::Queues,
    record,
    refusal::{
        INCOMPLETE, Outcome, Refusal, Reporter, STALE, TOO_LARGE, TOO_SLOW, UNAVAILABLE,
        WRONG_SIGNATURE, WRONG_TOPIC,
    },
    scheme::Scheme,
};
use crate::signature;

/// Maximum total size of the requests that are arriving or waiting to be stored.
pub(super) const MEMORY: usize = 64 * 1024 * 1024;

/// How long a request waits to be stored. This is less than the default timeout of the sink.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Endpoint {
    pub(super) options: Options,
    pub(super) scheme: AssertUnwindSafe<Box<dyn Scheme>>,
    /// Whether the sender may be our own sink, whose headers describe the message.
    pub(super) is_standard: bool,
    /// The topics that relays receive from this source.
    pub(super) received: Mutex<BTreeSet<&'static str>>,
    pub(super) secrets: Vec<Secret>,
    pub(super) tolerance: Duration,
    pub(super) max_body: usize,
    pub(super) body_timeout: Duration,
    /// Overrides whether a header is stored, by its lowercase name.
    pub(super) stored_headers: BTreeMap<String, bool>,
    /// One permit for each byte of [`MEMORY`].
    pub(super) memory: Arc<Semaphore>,
    pub(super) queues: Queues,
    pub(super) reporter: Reporter,
}

// parking_lot does not mark its locks as unwind safe. No user code runs while they are held, so a panic leaves nothing half changed.
impl RefUnwindSafe for Endpoint {}

pub(super) struct Secret {
    pub(super) text: String,
    pub(super) topics: Vec<String>,
}

impl Endpoint {
    pub(super) async fn receive(&self, request: Request) -> Response {
        let mut outcome = Outcome {
            reporter: &self.reporter,
            refusal: Some(INCOMPLETE),
        };
        let result = self.store(request, &mut outcome).await;
        outcome.refusal = result.as_ref().err().copied();
        result.unwrap_or_else(|refusal| (refusal.status, refusal.text).into_response())
    }

    async fn store(
        &self,
        request: Request,
        if_cancelled: &mut Outcome<'_>,
    ) -> Result<Response, Refusal> {
        let (parts, body) = request.into_parts();
        let headers = &parts.headers;
        let refusal = |rejection| Refusal::of(rejection, headers);
        let sent_at = self.scheme.signed_at(headers).map_err(refusal)?;
        let now = signature::seconds(SystemTime::now());
        if sent_at.is_some_and(|sent_at| sent_at.abs_diff(now) > self.tolerance.as_secs()) {
            return Err(STALE);
        }

        let mut memory = self.reserve(
            headers
                .iter()
                .map(|(name, value)| name.as_str().len() + value.len())
                .sum(),
        )?;
        let body = timeout(self.body_timeout, self.read(body, &mut memory))
            .await
            .map_err(|_| TOO_SLOW)??;
        let has_signed = |secret: &&Secret| self.scheme.verify(&secret.text, headers, &body);
        let signers: Vec<_> = self.secrets.iter().filter(has_signed).collect();
        if signers.is_empty() {
            return Err(WRONG_SIGNATURE);
        }
        let event = self.scheme.event(headers, &body).map_err(refusal)?;
        if let Some(answer) = event.handshake {
            return Ok(answer.into_response());
        }
        let mut record = record::of(event, headers, body, self);
        let topic = self.options.topic_of(&record).ok_or(WRONG_TOPIC)?;
        if !signers.iter().any(|secret| secret.topics.contains(&topic)) {
            if !self.ignores(&topic) {
                return Err(WRONG_TOPIC);
            }
            record = Record::ignored();
        }

        if_cancelled.refusal = Some(UNAVAILABLE);
        let by_relay = source::Refusal::default();
        match timeout(
            STORE_TIMEOUT,
            self.queues.submit(record.refusable(&by_relay), memory),
        )
        .await
        {
            Ok(true) if by_relay.is_refused() => Err(TOO_LARGE),
            Ok(true) if self.is_standard => Ok(StatusCode::NO_CONTENT.into_response()),
            // Shopify and Slack ask for this status.
            Ok(true) => Ok(StatusCode::OK.into_response()),
            _ => Err(UNAVAILABLE),
        }
    }

    /// A wanted topic with the wrong secret must be refused, even if a pattern such as `*` matches it.
    fn ignores(&self, topic: &str) -> bool {
        let mut listed = self.secrets.iter().flat_map(|secret| &secret.topics);
        self.options.ignores(topic)
            && !listed.any(|listed| listed == topic)
            && !self.received().contains(topic)
    }

    pub(super) fn received(&self) -> MutexGuard<'_, BTreeSet<&'static str>> {
        self.received.lock()
    }

    /// Reserves memory only for bytes that have arrived, so that announcing large bodies does not lock out other senders.
    async fn read(
        &self,
        body: Body,
        memory: &mut OwnedSemaphorePermit,
    ) -> Result<Vec<u8>, Refusal> {
        if body.size_hint().lower() > self.max_body as u64 {
            return Err(TOO_LARGE);
        }
        let mut chunks = body.into_data_stream();
        let mut bytes = Vec::new();
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|_| INCOMPLETE)?;
            if bytes.len() + chunk.len() > self.max_body {
                return Err(TOO_LARGE);
            }
            memory.merge(self.reserve(chunk.len())?);
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }

    fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Refusal> {
        let bytes = bytes.try_into().map_err(|_| TOO_LARGE)?;
        Arc::clone(&self.memory)
            .try_acquire_many_owned(bytes)
            .map_err(|_| UNAVAILABLE)
    }
}

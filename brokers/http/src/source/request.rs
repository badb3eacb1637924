//! Verifies a request, and chooses the response. The checks that need no body come first.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use axum::{
    body::{Body, HttpBody as _},
    extract::Request,
    http::{HeaderMap, StatusCode},
};
use futures_util::StreamExt as _;
use outbox::source::Options;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use super::{queue::Queues, record};
use crate::signature::{self, Key};

/// Maximum total size of the requests that are arriving or waiting to be stored.
pub(super) const MEMORY: usize = 64 * 1024 * 1024;

/// How long a request waits to be stored. This is less than the default timeout of the sink.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest id that the relay accepts.
const LONGEST_ID: usize = 512;

type Refusal = (StatusCode, &'static str);

const UNSIGNED: Refusal = (
    StatusCode::UNAUTHORIZED,
    "`webhook-id`, `webhook-timestamp` or `webhook-signature` is missing or malformed",
);
const STALE: Refusal = (
    StatusCode::UNAUTHORIZED,
    "`webhook-timestamp` is too far from the current time",
);
const WRONG_SIGNATURE: Refusal = (StatusCode::UNAUTHORIZED, "the signature is wrong");
const BAD_ID: Refusal = (
    StatusCode::BAD_REQUEST,
    "`webhook-id` must have 1 to 512 characters, and no `.`",
);
const INCOMPLETE: Refusal = (StatusCode::BAD_REQUEST, "the body is incomplete");
const WRONG_TOPIC: Refusal = (
    StatusCode::FORBIDDEN,
    "the topic is missing, or is not listed for this secret",
);
const TOO_SLOW: Refusal = (
    StatusCode::REQUEST_TIMEOUT,
    "the body did not arrive in time",
);
const TOO_LARGE: Refusal = (StatusCode::PAYLOAD_TOO_LARGE, "the body is too large");
const UNAVAILABLE: Refusal = (
    StatusCode::SERVICE_UNAVAILABLE,
    "the message cannot be stored now; send it again later",
);

pub(super) struct Endpoint {
    pub(super) options: Options,
    pub(super) secrets: Vec<Secret>,
    pub(super) tolerance: Duration,
    pub(super) max_body: usize,
    pub(super) body_timeout: Duration,
    /// Overrides whether a header is stored, by its lowercase name.
    pub(super) stored_headers: BTreeMap<String, bool>,
    /// One permit for each byte of [`MEMORY`].
    pub(super) memory: Arc<Semaphore>,
    pub(super) queues: Queues,
}

pub(super) struct Secret {
    pub(super) key: Key,
    pub(super) topics: Vec<String>,
}

impl Endpoint {
    pub(super) async fn receive(&self, request: Request) -> Result<StatusCode, Refusal> {
        let (parts, body) = request.into_parts();
        let headers = &parts.headers;
        let id = text(headers, "webhook-id")?;
        let signatures = signature::parse_header(text(headers, "webhook-signature")?);
        let sent_at: u64 = text(headers, "webhook-timestamp")?
            .parse()
            .map_err(|_| UNSIGNED)?;
        // Dots separate the signed parts. With a dot in the id, the same signature could be valid for another id and body.
        if !(1..=LONGEST_ID).contains(&id.len()) || id.contains('.') {
            return Err(BAD_ID);
        }
        if sent_at.abs_diff(signature::seconds(SystemTime::now())) > self.tolerance.as_secs() {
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
        let has_signed = |secret: &&Secret| secret.key.verifies(&signatures, id, sent_at, &body);
        let signers: Vec<_> = self.secrets.iter().filter(has_signed).collect();
        if signers.is_empty() {
            return Err(WRONG_SIGNATURE);
        }
        let record = record::of(id, headers, body, &self.stored_headers);
        let topic = self.options.topic_of(&record).ok_or(WRONG_TOPIC)?;
        if !signers.iter().any(|secret| secret.topics.contains(&topic)) {
            return Err(WRONG_TOPIC);
        }

        match timeout(STORE_TIMEOUT, self.queues.submit(record, memory)).await {
            Ok(Ok(())) => Ok(StatusCode::NO_CONTENT),
            _ => Err(UNAVAILABLE),
        }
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
        let (mut chunks, mut bytes) = (body.into_data_stream(), Vec::new());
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

fn text<'h>(headers: &'h HeaderMap, name: &str) -> Result<&'h str, Refusal> {
    headers
        .get(name)
        .and_then(|value| value.to_str().ok())
        .ok_or(UNSIGNED)
}

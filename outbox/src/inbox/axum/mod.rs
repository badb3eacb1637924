//! The `Idempotency-Key` middleware for axum: a request's work and its response commit in one transaction.

mod key;
mod stored;

use std::{convert::Infallible, sync::Arc};

use axum_0_8::{
    body::{Body, Bytes, to_bytes},
    extract::{OriginalUri, Request, State},
    http::{HeaderMap, StatusCode, Uri, request},
    middleware::Next,
    response::{IntoResponse, IntoResponseParts, Response, ResponseParts},
};
use sqlx::{Pool, Transaction};
use tokio::sync::{Mutex, MutexGuard};

use self::stored::StoredResponse;
use super::{
    Inbox,
    request::{Claim, claim, fingerprint},
    spellings::Spellings,
};
use crate::{
    Error,
    error::Context as _,
    publish::{Enlist as _, EnlistedDatabase, answered, guarded::Guarded},
    store::{self, Handled},
};

const DOING: &str = "processing a request";

/// The maximum size of a request body or a response body, in bytes.
const LARGEST: usize = 2 * 1024 * 1024;

/// The state of the [`idempotent`] middleware: an inbox, and the pool of its database.
#[derive(Debug)]
pub struct Idempotency<DB: sqlx::Database> {
    inbox: Inbox,
    pool: Pool<DB>,
    client: Option<fn(&HeaderMap) -> String>,
}

impl<DB: sqlx::Database> Clone for Idempotency<DB> {
    fn clone(&self) -> Self {
        Self {
            inbox: self.inbox.clone(),
            pool: self.pool.clone(),
            client: self.client,
        }
    }
}

impl<DB: sqlx::Database> Idempotency<DB> {
    /// Creates the state. Requests are recorded in `inbox`, using connections from `pool`.
    #[must_use]
    pub fn new(inbox: &Inbox, pool: Pool<DB>) -> Self {
        Self {
            inbox: inbox.clone(),
            pool,
            client: None,
        }
    }

    /// Sets a function that identifies the client from a request's headers, so that each client has its own keys. Without it, two
    /// clients that send the same request with the same key get the same response.
    #[must_use]
    pub fn client(mut self, client: fn(&HeaderMap) -> String) -> Self {
        self.client = Some(client);
        self
    }
}

/// The transaction in which a request runs. The handler takes it as an `Extension`, and [`idempotent`] commits it or rolls it back.
#[derive(Debug)]
pub struct RequestTransaction<DB: sqlx::Database>(Arc<Guarded<Mutex<Transaction<'static, DB>>>>);

impl<DB: sqlx::Database> Clone for RequestTransaction<DB> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<DB: sqlx::Database> RequestTransaction<DB> {
    /// Locks the transaction, so that you can run statements and publish in it. Drop the guard before the handler returns.
    pub async fn lock(&self) -> MutexGuard<'_, Transaction<'static, DB>> {
        self.0.lock().await
    }
}

/// Add this to a response to undo the handler's work and still store the response for repeats of the request.
///
/// Use it when a statement has failed. Without it, MySQL and SQLite commit the statements before the failed one, and Postgres commits
/// nothing.
///
/// ```
/// # use axum_0_8 as axum;
/// use axum::{http::StatusCode, response::IntoResponse};
///
/// fn already_refunded() -> impl IntoResponse {
///     (StatusCode::CONFLICT, outbox::inbox::Rollback, "this order is already refunded")
/// }
/// ```
#[derive(Debug, Clone, Copy)]
pub struct Rollback;

impl IntoResponseParts for Rollback {
    type Error = Infallible;

    fn into_response_parts(self, mut parts: ResponseParts) -> Result<ResponseParts, Infallible> {
        parts.extensions_mut().insert(self);
        Ok(parts)
    }
}

impl IntoResponse for Rollback {
    fn into_response(self) -> Response {
        (self, ()).into_response()
    }
}

/// A middleware for axum 0.8 that runs a request once for each `Idempotency-Key`, and replays the response to repeats.
///
/// ```no_run
/// # use axum_0_8 as axum;
/// # #[cfg(feature = "postgres")]
/// # fn app(pool: sqlx::PgPool) -> axum::Router {
/// use axum::{Extension, Router, http::StatusCode, middleware::from_fn_with_state, routing::post};
/// use outbox::inbox::{Idempotency, Inbox, RequestTransaction, idempotent};
///
/// static REFUNDS: Inbox = Inbox::new("refunds");
///
/// async fn refund(
///     Extension(tx): Extension<RequestTransaction<sqlx::Postgres>>,
/// ) -> Result<&'static str, StatusCode> {
///     let mut tx = tx.lock().await;
///     let refunded = sqlx::query("UPDATE orders SET refunded = true").execute(&mut **tx).await;
///     refunded.map(|_| "refunded").map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
/// }
///
/// Router::new()
///     .route("/refunds", post(refund))
///     .route_layer(from_fn_with_state(Idempotency::new(&REFUNDS, pool), idempotent::<sqlx::Postgres>))
/// # }
/// ```
///
/// | the handler responds with | its work is | a repeat |
/// |---|---|---|
/// | 5xx, 408, 425 or 429 | rolled back | runs the handler again |
/// | another status and [`Rollback`] | rolled back | gets the stored response |
/// | another status, including 4xx | committed | gets the stored response |
///
/// A request without a key gets 400, unless its method is GET, HEAD, OPTIONS or TRACE. A key that was used for another method, URI or
/// body gets 422. A replay has the original's headers, except `Set-Cookie` and other credentials. Request and response bodies can
/// have up to 2 MiB. The [reference](crate::docs::message_limits) has the details.
pub async fn idempotent<DB: EnlistedDatabase>(
    State(idempotency): State<Idempotency<DB>>,
    request: Request,
    next: Next,
) -> Response {
    if request.method().is_safe() && !request.headers().contains_key(key::HEADER) {
        return next.run(request).await;
    }
    match run_once(&idempotency, request, next).await {
        Ok(response) => response,
        Err(Refused::Because(status, why)) => (status, why).into_response(),
        Err(Refused::By(error)) => {
            tracing::warn!("a request with an idempotency key failed: {error}");
            StatusCode::SERVICE_UNAVAILABLE.into_response()
        }
    }
}

enum Refused {
    Because(StatusCode, &'static str),
    By(Error),
}

impl Refused {
    const NO_KEY: Self = Self::Because(
        StatusCode::BAD_REQUEST,
        "send an `Idempotency-Key` of up to 1,024 bytes",
    );
    const TOO_LARGE: Self = Self::Because(
        StatusCode::PAYLOAD_TOO_LARGE,
        "the request is too large, or was cut off",
    );
    const RUNNING: Self = Self::Because(
        StatusCode::CONFLICT,
        "the first request with this `Idempotency-Key` is still in progress",
    );
    const DIFFERENT: Self = Self::Because(
        StatusCode::UNPROCESSABLE_ENTITY,
        "this `Idempotency-Key` was already used for a different request",
    );

    fn internal(why: &'static str) -> Self {
        Self::Because(StatusCode::INTERNAL_SERVER_ERROR, why)
    }
}

impl From<Error> for Refused {
    fn from(error: Error) -> Self {
        Self::By(error)
    }
}

async fn run_once<DB: EnlistedDatabase>(
    Idempotency {
        inbox,
        pool,
        client,
    }: &Idempotency<DB>,
    request: Request,
    next: Next,
) -> Result<Response, Refused> {
    let (parts, body) = request.into_parts();
    let body = to_bytes(body, LARGEST).await.or(Err(Refused::TOO_LARGE))?;
    let key = key::of(&parts.headers, *client).ok_or(Refused::NO_KEY)?;
    // `nest` strips its prefix from `parts.uri`, and the prefix may name the resource.
    let uri = parts
        .extensions
        .get::<OriginalUri>()
        .map_or(&parts.uri, |uri| &uri.0);
    let fingerprint = fingerprint_at(uri, &parts, &body);

    let tx = Mutex::new(DB::begin(pool).await.context(DOING)?);
    let mut tx = Guarded::new(tx, |tx| DB::abandon(tx.into_inner()));
    let mut on = tx.get_mut().enlist()?.0;
    match claim(inbox, &mut on, &key, Some(&fingerprint)).await? {
        Claim::Won => answered(&inbox.outbox(), DOING, store::start_request(&mut on)).await?,
        Claim::Running => return Err(Refused::RUNNING),
        Claim::Finished(row) => return replay(&row, &fingerprint, &parts, &body),
    }

    let tx = RequestTransaction(Arc::new(tx));
    let mut request = Request::from_parts(parts, Body::from(body));
    request.extensions_mut().insert(tx.clone());
    let response = next.run(request).await;
    if invites_a_retry(response.status()) {
        if let Some(tx) = Arc::into_inner(tx.0) {
            abandon(inbox, tx).await;
        }
        return Ok(response);
    }
    commit(inbox, &key, tx, response).await
}

/// Stores the response, and commits it with the handler's work or, after a [`Rollback`], alone.
async fn commit<DB: EnlistedDatabase>(
    inbox: &Inbox,
    key: &Spellings,
    tx: RequestTransaction<DB>,
    response: Response,
) -> Result<Response, Refused> {
    let (parts, body) = response.into_parts();
    let body = to_bytes(body, LARGEST).await;
    let body = body.map_err(|_| Refused::internal("the response is too large to be stored"))?;
    // A task that the handler spawned may still hold the transaction.
    let mut tx = Arc::into_inner(tx.0)
        .ok_or_else(|| Refused::internal("the request's transaction is still in use"))?;
    if parts.extensions.get::<Rollback>().is_some() {
        let mut on = tx.get_mut().enlist()?.0;
        answered(&inbox.outbox(), DOING, store::roll_back_request(&mut on)).await?;
    }
    let stored = serde_json::json!(StoredResponse::of(&parts, &body)).to_string();
    let outbox = inbox.outbox();
    let mut on = tx.get_mut().enlist()?.0;
    let keep = key.keep(&outbox, &mut on, inbox.consumer, &stored);
    match answered(&outbox, DOING, keep).await {
        Ok(true) => tx.unguarded().into_inner().commit().await.context(DOING)?,
        // Postgres can't commit after a failed statement. A 4xx does not claim that work was done, so the client still gets it.
        _ if parts.status.is_client_error() => abandon(inbox, tx).await,
        Ok(false) => {
            return Err(Refused::Because(
                StatusCode::SERVICE_UNAVAILABLE,
                "the request's transaction was rolled back",
            ));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(Response::from_parts(parts, Body::from(body)))
}

/// Rolls back before the response is sent. A dropped transaction could still hold the key when a quick retry arrives.
async fn abandon<DB: EnlistedDatabase>(
    inbox: &Inbox,
    mut tx: Guarded<Mutex<Transaction<'static, DB>>>,
) {
    let rollback = async {
        DB::recover(tx.get_mut()).await;
        tx.unguarded().into_inner().rollback().await.context(DOING)
    };
    // If the rollback fails, the transaction ends with its connection.
    let _ = answered(&inbox.outbox(), DOING, rollback).await;
}

/// Whether the status tells the client to send the same request again, so that the response is not final.
fn invites_a_retry(status: StatusCode) -> bool {
    status.is_server_error() || matches!(status.as_u16(), 408 | 425 | 429)
}

fn fingerprint_at(uri: &Uri, request: &request::Parts, body: &Bytes) -> String {
    let line = format!("{} {uri}\n", request.method);
    fingerprint(&[line.as_bytes(), body].concat())
}

/// Returns the stored response, if the row belongs to this request.
fn replay(
    row: &Handled,
    fingerprint: &str,
    request: &request::Parts,
    body: &Bytes,
) -> Result<Response, Refused> {
    let result = row.result.as_deref();
    let stored: Option<StoredResponse> = result.and_then(|json| serde_json::from_str(json).ok());
    let matches = |fingerprint: &str| row.fingerprint.as_deref() == Some(fingerprint);
    let is_legacy = stored.as_ref().is_some_and(StoredResponse::is_legacy);
    if !(matches(fingerprint) || is_legacy && matches(&fingerprint_at(&request.uri, request, body)))
    {
        return Err(Refused::DIFFERENT);
    }
    let response = stored.and_then(StoredResponse::replay);
    response.ok_or_else(|| Refused::internal("the stored response can't be read"))
}

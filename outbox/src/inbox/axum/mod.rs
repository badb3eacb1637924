//! The `Idempotency-Key` middleware for axum: a request's work and its response commit in one transaction.

mod admission;
mod content;
mod detach;
mod markers;
mod stored;

use std::{fmt, sync::Arc};

use axum_0_8::{
    body::{Body, Bytes, to_bytes},
    extract::{FromRequest as _, OriginalUri, Request, State},
    http::{StatusCode, request},
    middleware::Next,
    response::{IntoResponse, Response},
};
use sqlx::{Pool, Transaction};
use tokio::{
    sync::{Mutex, MutexGuard},
    time::timeout,
};

use self::{admission::Admission, stored::StoredResponse};
pub use self::{
    detach::detached,
    markers::{Commit, Rollback},
};
use super::{
    Inbox,
    request::{Claim, claim},
    request_key::RequestKey,
    result,
};
use crate::{
    Error, Outbox,
    error::Context as _,
    publish::{Enlist, Enlisted, EnlistedDatabase, answered, guarded::Guarded},
    store::{self, Handled},
};

const DOING: &str = "processing a request";

/// The maximum size of a response body, in bytes.
const LARGEST: usize = 2 * 1024 * 1024;

const HEADER: &str = "idempotency-key";

/// The state of the [`idempotent`] middleware: an inbox, the pool of its database, and the function that identifies a client.
pub struct Idempotency<DB: sqlx::Database> {
    inbox: Inbox,
    /// Precedes the pool, so that it is dropped first.
    admission: Arc<Admission>,
    pool: Pool<DB>,
    client: Arc<Identify>,
}

type Identify = dyn Fn(&request::Parts) -> Option<String> + Send + Sync;

impl<DB: sqlx::Database> Idempotency<DB> {
    /// Creates the state. Requests are recorded in `inbox`, using connections from `pool`.
    ///
    /// Each client has its own keys. `client` returns who has sent a request, usually from an extension that your authentication layer
    /// has inserted. If it returns `None` or an empty text, the request gets 401. Return an id that stays the same across retries, and not
    /// a token that can be renewed. The inbox stores only a hash of it.
    #[must_use]
    pub fn new(
        inbox: &Inbox,
        pool: Pool<DB>,
        client: impl Fn(&request::Parts) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        Self {
            inbox: inbox.clone(),
            admission: Admission::of(&pool),
            pool,
            client: Arc::new(client),
        }
    }
}

impl<DB: sqlx::Database> Clone for Idempotency<DB> {
    fn clone(&self) -> Self {
        Self {
            inbox: self.inbox.clone(),
            admission: Arc::clone(&self.admission),
            pool: self.pool.clone(),
            client: Arc::clone(&self.client),
        }
    }
}

impl<DB: sqlx::Database> fmt::Debug for Idempotency<DB> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Idempotency")
            .field("inbox", &self.inbox)
            .finish_non_exhaustive()
    }
}

/// The transaction in which a request runs. The handler takes it as an `Extension`, and [`idempotent`] commits it or rolls it back.
#[derive(Debug)]
pub struct RequestTransaction<DB: sqlx::Database>(Arc<Open<DB>>);

type Open<DB> = Guarded<Mutex<Transaction<'static, DB>>, DB>;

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

/// Lets a handler publish on the result of [`RequestTransaction::lock`].
#[diagnostic::do_not_recommend]
impl<DB: EnlistedDatabase> Enlist for MutexGuard<'_, Transaction<'static, DB>> {
    fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
        (**self).enlist()
    }
}

/// A middleware for axum 0.8 that runs a request once for each `Idempotency-Key`, and replays the response to repeats.
///
/// ```no_run
/// # use axum_0_8 as axum;
/// # #[cfg(feature = "postgres")]
/// # fn app(pool: sqlx::PgPool) -> axum::Router {
/// use std::time::Duration;
///
/// use axum::{Extension, Router, http::StatusCode, middleware::from_fn_with_state, routing::post};
/// use outbox::inbox::{Idempotency, Inbox, RequestTransaction, detached, idempotent};
///
/// static REFUNDS: Inbox = Inbox::new("refunds");
///
/// /// Your authentication layer inserts this into the request.
/// #[derive(Clone)]
/// struct User {
///     id: i64,
/// }
///
/// #[outbox::message(topic = "refunds.requested")]
/// struct RefundRequested {
///     user: i64,
/// }
///
/// async fn refund(
///     Extension(user): Extension<User>,
///     Extension(tx): Extension<RequestTransaction<sqlx::Postgres>>,
/// ) -> Result<&'static str, StatusCode> {
///     let mut tx = tx.lock().await;
///     let update = sqlx::query("UPDATE orders SET refunded = true WHERE customer = $1").bind(user.id);
///     update.execute(&mut **tx).await.or(Err(StatusCode::INTERNAL_SERVER_ERROR))?;
///     RefundRequested { user: user.id }.publish(&mut tx).await.or(Err(StatusCode::INTERNAL_SERVER_ERROR))?;
///     Ok("refunded")
/// }
///
/// let idempotency = Idempotency::new(&REFUNDS, pool, |request| Some(request.extensions.get::<User>()?.id.to_string()));
/// Router::new()
///     .route("/refunds", post(refund))
///     .route_layer(from_fn_with_state(idempotency, idempotent::<sqlx::Postgres>))
///     // Add the authentication layer and all others here.
///     .layer(from_fn_with_state(Duration::from_mins(1), detached))
/// # }
/// ```
///
/// [`detached`] keeps a client's timeout from cancelling the request. [Idempotent endpoints](crate::docs::idempotent_endpoints) describes which
/// responses commit and are stored, and which requests are refused.
pub async fn idempotent<DB: EnlistedDatabase>(
    State(idempotency): State<Idempotency<DB>>,
    request: Request,
    next: Next,
) -> Response {
    if request.method().is_safe() {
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
    const NO_CLIENT: Self = Self::Because(
        StatusCode::UNAUTHORIZED,
        "this request needs an authenticated client",
    );
    const NO_KEY: Self = Self::Because(
        StatusCode::BAD_REQUEST,
        "send an `Idempotency-Key` of up to 1,024 bytes",
    );
    const RUNNING: Self = Self::Because(
        StatusCode::CONFLICT,
        "the first request with this `Idempotency-Key` is still in progress",
    );
    const OF_UNKNOWN_CLIENT: Self = Self::Because(
        StatusCode::CONFLICT,
        "a request with this `Idempotency-Key` was already processed, but its response is not available",
    );
    const DIFFERENT: Self = Self::Because(
        StatusCode::UNPROCESSABLE_ENTITY,
        "this `Idempotency-Key` was already used for a different request",
    );

    fn internal(why: &'static str) -> Self {
        tracing::error!("a request with an idempotency key failed: {why}");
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
        admission,
        pool,
        client,
    }: &Idempotency<DB>,
    request: Request,
    next: Next,
) -> Result<Response, Refused> {
    let (parts, body) = request.into_parts();
    let client = client(&parts)
        .filter(|client| !client.is_empty())
        .ok_or(Refused::NO_CLIENT)?;
    // This applies the request's `DefaultBodyLimit`.
    let body = match Bytes::from_request(Request::from_parts(parts.clone(), body), &()).await {
        Ok(body) => body,
        Err(rejection) => return Ok(rejection.into_response()),
    };
    let sent = parts.headers.get(HEADER).and_then(|key| key.to_str().ok());
    let key = sent
        .and_then(|sent| RequestKey::of_header(&client, sent).ok())
        .ok_or(Refused::NO_KEY)?;
    // `nest` strips its prefix from `parts.uri`, and the prefix may name the resource.
    let uri = parts
        .extensions
        .get::<OriginalUri>()
        .map_or(&parts.uri, |uri| &uri.0);
    let content = content::at(uri, &parts, &body);
    detach::warn_if_attached(&parts);

    let outbox = inbox.outbox();
    let table = outbox.settings().table.clone();
    let begin = async {
        let admitted = admission.admit((table, inbox.consumer, key.row.clone()));
        let admitted = admitted.await.ok_or(Refused::RUNNING)?;
        Ok::<_, Refused>((admitted, DB::begin(pool).await.context(DOING)?))
    };
    let begun = timeout(pool.options().get_acquire_timeout(), begin).await;
    let (admitted, tx) = begun.or(Err(sqlx::Error::PoolTimedOut)).context(DOING)??;
    let mut tx = Guarded::new(Mutex::new(tx), pool, |tx, pool| {
        drop(DB::abandon(tx.into_inner(), pool));
    });
    let mut on = tx.get_mut().enlist()?.0;
    let is_same = |row: &Handled| {
        content.is_in(row, &key)
            || (is_legacy(row) && content::at(&parts.uri, &parts, &body).is_in(row, &key))
    };
    let is_rerun = match claim(inbox, &mut on, &key, Some(&content), true, is_same).await? {
        Claim::Won => false,
        Claim::Running => return Err(Refused::RUNNING),
        Claim::OfUnknownClient => return Err(Refused::OF_UNKNOWN_CLIENT),
        Claim::Finished { row, .. } if !is_same(&row) => return Err(Refused::DIFFERENT),
        Claim::Finished { row, is_held } => match row.result {
            Some(stored) => return replay(&outbox, stored),
            // The work was committed with a response that is not stored, so the handler runs again.
            None if is_held => true,
            None => return Err(Refused::RUNNING),
        },
    };
    admitted.win();
    answered(&outbox, DOING, store::start_request(&mut on)).await?;

    let tx = RequestTransaction(Arc::new(tx));
    let mut request = Request::from_parts(parts, Body::from(body));
    request.extensions_mut().insert(tx.clone());
    let response = next.run(request).await;
    if !commits_work(&response) && !is_stored(response.status()) {
        if let Some(tx) = Arc::into_inner(tx.0) {
            abandon(&outbox, pool, tx).await;
        }
        return Ok(response);
    }
    commit(inbox, pool, &key, tx, response, is_rerun).await
}

/// Commits the handler's work, the response, or both.
async fn commit<DB: EnlistedDatabase>(
    inbox: &Inbox,
    pool: &Pool<DB>,
    key: &RequestKey,
    tx: RequestTransaction<DB>,
    response: Response,
    is_rerun: bool,
) -> Result<Response, Refused> {
    let commits_work = commits_work(&response);
    let (parts, body) = response.into_parts();
    let body = to_bytes(body, LARGEST).await;
    let body = body.map_err(|_| {
        Refused::internal(
            "the response has more than 2 MiB or was cut off, so it can't be stored; respond with a link to the data",
        )
    })?;
    // A task that the handler spawned may still hold the transaction.
    let mut tx = Arc::into_inner(tx.0)
        .ok_or_else(|| Refused::internal("the request's transaction is still in use"))?;
    let stored = is_stored(parts.status)
        .then(|| serde_json::json!(StoredResponse::of(&parts, &body)).to_string());
    let outbox = inbox.outbox();
    let stored = stored.map(|json| result::seal(&outbox, json)).transpose()?;
    let keep = async {
        let mut on = tx.get_mut().enlist()?.0;
        if !commits_work {
            store::roll_back_request(&mut on).await?;
        } else if is_rerun {
            // A new row would vanish if the database had ended the transaction, but this one was committed earlier.
            store::end_request(&mut on).await?;
        }
        store::verify_on_sqlite(outbox.prepared(), &mut on).await?;
        store::keep_result(
            outbox.prepared(),
            &mut on,
            inbox.consumer,
            &key.row,
            stored.as_deref(),
        )
        .await
    };
    match answered(&outbox, DOING, keep).await {
        Ok(true) => tx.unguarded().into_inner().commit().await.context(DOING)?,
        // The database has ended the transaction, as MySQL does after a deadlock. The response claims no work, so the client still gets it.
        _ if !commits_work => abandon(&outbox, pool, tx).await,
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
async fn abandon<DB: EnlistedDatabase>(outbox: &Outbox, pool: &Pool<DB>, tx: Open<DB>) {
    let rollback = DB::abandon(tx.unguarded().into_inner(), pool.clone());
    let _ = timeout(outbox.settings().publish_timeout, rollback).await;
}

fn commits_work(response: &Response) -> bool {
    let (status, markers) = (response.status(), response.extensions());
    let is_refused = status.is_client_error() && markers.get::<Commit>().is_none();
    !(status.is_server_error() || is_refused || markers.get::<Rollback>().is_some())
}

/// Whether the response is final. After the other statuses, a client sends the same request again: later, or with other headers, which the
/// fingerprint leaves out.
fn is_stored(status: StatusCode) -> bool {
    let is_temporary = status.is_server_error() || matches!(status.as_u16(), 408 | 425 | 429);
    let is_about_headers = matches!(status.as_u16(), 401 | 403 | 406 | 411 | 412 | 415 | 428);
    !is_temporary && !is_about_headers
}

fn is_legacy(row: &Handled) -> bool {
    let response = row.result.as_deref().and_then(stored_response);
    response.is_some_and(|response| response.is_legacy())
}

fn replay(outbox: &Outbox, stored: String) -> Result<Response, Refused> {
    // Another replica may have the key.
    let json = result::open(outbox, stored).map_err(|error| {
        Error::config(format!("its stored response can't be replayed: {error}"))
    })?;
    let response = stored_response(&json).and_then(StoredResponse::replay);
    response.ok_or_else(|| Refused::internal("the stored response can't be read"))
}

fn stored_response(json: &str) -> Option<StoredResponse> {
    serde_json::from_str(json).ok()
}

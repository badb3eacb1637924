//! Configuration of the web page.

use std::{fmt, sync::Arc};

use axum::{Router, http::request::Parts};
use outbox::{DatabasePool, Outbox};

use crate::{Operator, app::App, routes, tables::Tables};

/// Returns a read-only web page for the database's default outbox. The page shows no payloads.
///
/// The page has no authentication, so mount it behind your own login. Anyone who can reach it sees topics, keys and errors.
///
/// ```
/// fn routes(pool: &sqlx::SqlitePool) -> axum::Router {
///     axum::Router::new().nest_service("/outbox", outbox_web::router(pool))
/// }
/// # let _ = routes;
/// ```
pub fn router(pool: &(impl DatabasePool + Clone + 'static)) -> Router {
    builder(pool).router()
}

/// Returns a builder for the web page. Use it to select a different outbox, or to let operators make changes.
///
/// ```
/// use outbox_web::Operator;
///
/// /// The user, as set by the application's authentication middleware.
/// #[derive(Clone)]
/// struct Login {
///     name: String,
///     is_on_call: bool,
/// }
///
/// fn routes(pool: &sqlx::SqlitePool) -> axum::Router {
///     let page = outbox_web::builder(pool).operators(|request| {
///         let login = request.extensions.get::<Login>()?;
///         let person = Operator::new(&login.name);
///         Some(match login.is_on_call {
///             true => person.may_redrive().may_pause(),
///             false => person,
///         })
///     });
///     axum::Router::new().nest_service("/outbox", page.router())
/// }
/// # let _ = routes;
/// ```
pub fn builder(pool: &(impl DatabasePool + Clone + 'static)) -> Builder {
    Builder {
        tables: Box::new(pool.clone()),
        outbox: None,
        operators: None,
    }
}

/// Configures the web page. Created by [`builder`].
#[must_use = "call `.router()` to build the page"]
pub struct Builder {
    tables: Box<dyn Tables>,
    outbox: Option<Outbox>,
    operators: Option<Operators>,
}

/// A function that identifies the operator of a request.
pub(crate) type Operators = Box<dyn Fn(&Parts) -> Option<Operator> + Send + Sync>;

impl Builder {
    /// Uses this outbox instead of the default one, for example if it has a different table or runs behind a connection pooler.
    ///
    /// ```
    /// # fn example(pool: &sqlx::SqlitePool) -> Result<axum::Router, outbox::Error> {
    /// let outbox = outbox::Outbox::builder().table("events").build()?;
    /// let page = outbox_web::builder(pool).outbox(outbox).router();
    /// # Ok(page)
    /// # }
    /// ```
    pub fn outbox(mut self, outbox: Outbox) -> Self {
        self.outbox = Some(outbox);
        self
    }

    /// Sets the function that identifies the operator of a request, usually from a header or extension that your authentication
    /// layer has added.
    ///
    /// If the function returns `None`, the request has read-only access. If you do not set a function, the routes that make
    /// changes do not exist.
    ///
    /// ```
    /// # fn example(pool: &sqlx::SqlitePool) -> axum::Router {
    /// let page = outbox_web::builder(pool).operators(|request| {
    ///     // An authenticating proxy must set this header, and overwrite any value that the client sent.
    ///     let name = request.headers.get("x-forwarded-user")?.to_str().ok()?;
    ///     Some(outbox_web::Operator::new(name).may_redrive())
    /// });
    /// # page.router()
    /// # }
    /// ```
    pub fn operators(
        mut self,
        operators: impl Fn(&Parts) -> Option<Operator> + Send + Sync + 'static,
    ) -> Self {
        self.operators = Some(Box::new(operators));
        self
    }

    /// Builds the page as an axum router. Mount it with `nest_service`. `nest` also works, but only in a router without state,
    /// and it returns 404 for the mount path with a trailing slash.
    ///
    /// ```
    /// # fn example(pool: &sqlx::SqlitePool) -> axum::Router {
    /// axum::Router::new().nest_service("/admin/outbox", outbox_web::builder(pool).router())
    /// # }
    /// ```
    pub fn router(self) -> Router {
        let app = App::new(self.tables, self.outbox.unwrap_or_default(), self.operators);
        routes::routes(Arc::new(app))
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("outbox", &self.outbox)
            .field("operators", &self.operators.is_some())
            .finish_non_exhaustive()
    }
}

//! Configuration of the web page.

use std::{fmt, sync::Arc};

use axum::{Router, http::request::Parts};
use outbox::{DatabasePool, Outbox};

use crate::{Operator, app::App, routes, tables::Tables};

/// Returns the web page for the database's default outbox.
///
/// `operators` identifies the person behind each request, usually from an extension that your login middleware has added, and
/// decides what that person may do. If it returns `None`, the page answers with status 403.
///
/// ```
/// use outbox_web::Operator;
///
/// /// The user, as set by the application's login middleware.
/// #[derive(Clone)]
/// struct Login {
///     name: String,
///     is_on_call: bool,
/// }
///
/// fn routes(pool: &sqlx::SqlitePool) -> axum::Router {
///     let page = outbox_web::router(pool, |request| {
///         let login = request.extensions.get::<Login>()?;
///         let person = Operator::new(&login.name);
///         Some(if login.is_on_call { person.may_redrive().may_pause() } else { person })
///     });
///     axum::Router::new().nest_service("/outbox", page)
/// }
/// # let _ = routes;
/// ```
pub fn router(
    pool: &(impl DatabasePool + Clone + 'static),
    operators: impl Fn(&Parts) -> Option<Operator> + Send + Sync + 'static,
) -> Router {
    builder(pool).router(operators)
}

/// Returns a builder for the web page. Use it to select a different outbox, or to serve the page on a loopback port.
///
/// ```no_run
/// # async fn example(pool: &sqlx::SqlitePool) -> std::io::Result<()> {
/// let page = outbox_web::builder(pool).local("ann", 0).await?;
/// println!("open {}", page.url());
/// # Ok(())
/// # }
/// ```
pub fn builder(pool: &(impl DatabasePool + Clone + 'static)) -> Builder {
    Builder {
        tables: Box::new(pool.clone()),
        outbox: None,
    }
}

/// Configures the web page. Created by [`builder`].
#[must_use = "call `.router(operators)` to build the page"]
pub struct Builder {
    tables: Box<dyn Tables>,
    outbox: Option<Outbox>,
}

/// A function that identifies the operator of a request.
pub(crate) type Operators = Box<dyn Fn(&Parts) -> Option<Operator> + Send + Sync>;

impl Builder {
    /// Uses this outbox instead of the default one, for example if it has a different table or runs behind a connection pooler.
    ///
    /// ```
    /// # fn example(pool: &sqlx::SqlitePool) -> Result<axum::Router, outbox::Error> {
    /// let outbox = outbox::Outbox::builder().table("events").build()?;
    /// let page = outbox_web::builder(pool).outbox(outbox).router(|request| request.extensions.get().cloned());
    /// # Ok(page)
    /// # }
    /// ```
    pub fn outbox(mut self, outbox: Outbox) -> Self {
        self.outbox = Some(outbox);
        self
    }

    /// Builds the page as an axum router. [`router`] describes `operators`.
    ///
    /// Mount the page with `nest_service`. `nest` also works, but only in a router without state, and it returns 404 for the mount
    /// path with a trailing slash.
    ///
    /// ```
    /// # fn example(pool: &sqlx::SqlitePool) -> axum::Router {
    /// let page = outbox_web::builder(pool).router(|request| {
    ///     // An authenticating proxy must set this header, and overwrite any value that the client sent.
    ///     let name = request.headers.get("x-forwarded-user")?.to_str().ok()?;
    ///     Some(outbox_web::Operator::new(name).may_redrive())
    /// });
    /// axum::Router::new().nest_service("/admin/outbox", page)
    /// # }
    /// ```
    pub fn router(
        self,
        operators: impl Fn(&Parts) -> Option<Operator> + Send + Sync + 'static,
    ) -> Router {
        let app = App::new(
            self.tables,
            self.outbox.unwrap_or_default(),
            Box::new(operators),
        );
        routes::routes(Arc::new(app))
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("outbox", &self.outbox)
            .finish_non_exhaustive()
    }
}

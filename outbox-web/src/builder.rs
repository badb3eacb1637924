//! What an application says of its page.

use std::{fmt, sync::Arc};

use axum::{Router, http::request::Parts};
use outbox::{DatabasePool, Outbox};

use crate::{Operator, app::App, routes, tables::Tables};

/// The page for the default outbox of this database, where nothing can be changed and no payload is shown.
///
/// Mount it behind your own login, since it has none: whoever reaches it sees topics, keys and errors.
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

/// The same with settings: another outbox, or people who may change something.
///
/// ```
/// use outbox_web::Operator;
///
/// /// What the application's login knows of a request.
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
        outbox: Outbox::default(),
        operators: None,
    }
}

/// Settings of the page; made by [`builder`].
#[must_use = "`.router()` makes the page"]
pub struct Builder {
    tables: Box<dyn Tables>,
    outbox: Outbox,
    operators: Option<Operators>,
}

/// Says who sends a request.
pub(crate) type Operators = Box<dyn Fn(&Parts) -> Option<Operator> + Send + Sync>;

impl Builder {
    /// Another outbox than the default one: of another table, or behind a pooler.
    ///
    /// ```
    /// # fn example(pool: &sqlx::SqlitePool) -> Result<axum::Router, outbox::Error> {
    /// let outbox = outbox::Outbox::builder().table("events").build()?;
    /// let page = outbox_web::builder(pool).outbox(outbox).router();
    /// # Ok(page)
    /// # }
    /// ```
    pub fn outbox(mut self, outbox: Outbox) -> Self {
        self.outbox = outbox;
        self
    }

    /// Says who sends a request, by what your own login has left in it: a header or an extension. Without this there are
    /// no routes that change anything. A request of `None` can only read.
    ///
    /// ```
    /// # fn example(pool: &sqlx::SqlitePool) -> axum::Router {
    /// let page = outbox_web::builder(pool).operators(|request| {
    ///     // A proxy that has checked the login sets it, and lets no other value through.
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

    /// The page as a router of axum, to be mounted by `nest_service`. `nest` works too, but only in a router without state, and it
    /// answers 404 to the path with a trailing slash.
    ///
    /// ```
    /// # fn example(pool: &sqlx::SqlitePool) -> axum::Router {
    /// axum::Router::new().nest_service("/admin/outbox", outbox_web::builder(pool).router())
    /// # }
    /// ```
    pub fn router(self) -> Router {
        let app = App::new(self.tables, self.outbox, self.operators);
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

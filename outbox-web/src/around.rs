//! Middleware for every request: refuses it unless it has an operator, prepares relative links, and sets the response headers.

use std::sync::{Arc, OnceLock};

use axum::{
    extract::{OriginalUri, Request, State},
    http::{
        HeaderValue, StatusCode,
        header::{
            CACHE_CONTROL, CONTENT_SECURITY_POLICY, REFERRER_POLICY, SET_COOKIE,
            X_CONTENT_TYPE_OPTIONS,
        },
    },
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use outbox::operator::Failure as Attempt;

use crate::{
    Operator, app::App, failure::Failure, guard::Token, links::Links, operator::Rights, pages,
};

/// The content security policy: allows only the page's own files, and forbids framing.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; form-action 'self'; \
                      base-uri 'none'; frame-ancestors 'none'";

/// The context of one request: its operator, its CSRF token and the links to other pages. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Visit(Arc<Inner>);

struct Inner {
    links: Links,
    operator: Operator,
    token: Token,
    repeatable_form: OnceLock<String>,
}

impl Visit {
    pub(crate) fn links(&self) -> &Links {
        &self.0.links
    }

    pub(crate) fn token(&self) -> &str {
        &self.0.token.text
    }

    /// The encoded fields of the submitted form, if the script may [submit them again](pages::restore).
    pub(crate) fn repeatable_form(&self) -> Option<&String> {
        self.0.repeatable_form.get()
    }

    pub(crate) fn set_repeatable_form(&self, fields: String) {
        self.0.repeatable_form.get_or_init(|| fields);
    }

    pub(crate) fn operator(&self) -> &Operator {
        &self.0.operator
    }

    pub(crate) fn rights(&self) -> Rights {
        self.operator().rights()
    }

    /// Returns the operator if they have this permission, and a 403 failure otherwise.
    pub(crate) fn allowed(&self, right: fn(Rights) -> bool) -> Result<&Operator, Failure> {
        if right(self.rights()) {
            Ok(self.operator())
        } else {
            Err(Failure::forbidden(format!(
                "{} does not have permission to do this. Permissions are granted by the application that serves this page.",
                self.operator().name()
            )))
        }
    }

    /// A failed attempt as the operator may see it. An error's detail can quote the payload.
    pub(crate) fn visible(&self, attempt: &Attempt) -> Attempt {
        if self.rights().see_payloads {
            attempt.clone()
        } else {
            attempt.without_detail()
        }
    }
}

/// Adds a [`Visit`] to the request, renders failures as pages, and sets the response headers.
pub(crate) async fn around(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let Some(operator) = (app.operators)(&parts) else {
        let text = "The application that serves this page does not recognize you as an operator. Log in, and then reload the page.\n";
        return with_headers((StatusCode::FORBIDDEN, text).into_response());
    };
    let original = parts.extensions.get::<OriginalUri>();
    let path = original.map_or(&parts.uri, |uri| &uri.0).path();
    let visit = Visit(Arc::new(Inner {
        links: Links::new(path, parts.uri.path()),
        operator,
        token: Token::of(&parts.headers),
        repeatable_form: OnceLock::new(),
    }));
    let cookie = visit.0.token.cookie(&parts.method, &parts.headers);
    parts.extensions.insert(visit.clone());

    let mut response = next.run(Request::from_parts(parts, body)).await;
    let failure = response.extensions_mut().remove::<Failure>();
    if let Some(failure) = failure.or_else(|| of_status(response.status())) {
        response = (failure.status, pages::failure(&visit, &failure)).into_response();
    }
    let mut response = with_headers(response);
    if let Some(cookie) = cookie.and_then(|cookie| HeaderValue::try_from(cookie).ok()) {
        response.headers_mut().append(SET_COOKIE, cookie);
    }
    response
}

/// Adds the caching and security headers that every response carries.
pub(crate) fn with_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    for (name, value) in [
        (CACHE_CONTROL, "no-store"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // With `no-referrer`, browsers would not send the origin of a form, which the CSRF check needs.
        (REFERRER_POLICY, "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Provides an error page for the responses that axum's router generates without a body.
fn of_status(status: StatusCode) -> Option<Failure> {
    match status {
        StatusCode::NOT_FOUND => Some(Failure::not_found("This page does not exist.")),
        StatusCode::METHOD_NOT_ALLOWED => Some(Failure::new(
            status,
            "Method not allowed",
            "This URL does not accept this request method. Start again from the overview.",
        )),
        _ => None,
    }
}

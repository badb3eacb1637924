//! Requests to the page without a browser.

use axum::{
    Router,
    body::{Body, to_bytes},
    http::Request,
};
use tower::ServiceExt as _;
use uuid::Uuid;

const TOKEN: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) html: String,
    pub(crate) location: String,
}

pub(crate) async fn get(page: &Router, path: &str) -> Answer {
    send(
        page,
        Request::get(path).body(Body::empty()).expect("a request"),
    )
    .await
}

/// Submits a form that passes the CSRF checks.
pub(crate) async fn post(page: &Router, path: &str, fields: &[(&str, &str)]) -> Answer {
    let body = form_urlencoded::Serializer::new(String::new())
        .append_pair("token", TOKEN)
        .extend_pairs(fields)
        .finish();
    let request = Request::post(path)
        .header("content-type", "application/x-www-form-urlencoded")
        .header("cookie", format!("outbox_form={TOKEN}"))
        .header("sec-fetch-site", "same-origin");
    send(page, request.body(body.into()).expect("a request")).await
}

async fn send(page: &Router, request: Request<Body>) -> Answer {
    let response = page.clone().oneshot(request).await.expect("an answer");
    let status = response.status().as_u16();
    let location = response
        .headers()
        .get("location")
        .and_then(|value| value.to_str().ok());
    let location = location.unwrap_or_default().to_owned();
    let body = to_bytes(response.into_body(), usize::MAX).await;
    let html = String::from_utf8(body.expect("a body").into()).expect("a text");
    Answer {
        status,
        html,
        location,
    }
}

impl Answer {
    #[track_caller]
    pub(crate) fn has(&self, text: &str) -> &Self {
        assert!(self.html.contains(text), "{text}: {}", self.html);
        self
    }

    /// Asserts that the table row of this message contains the text.
    #[track_caller]
    pub(crate) fn row_has(&self, id: Uuid, text: &str) -> &Self {
        let link = format!("messages/{id}");
        let is_own = |row: &&str| {
            row.split_once("</th>")
                .is_some_and(|(heading, _)| heading.contains(&link))
        };
        let row = self.html.split("<tr>").find(is_own);
        assert!(
            row.is_some_and(|row| row.contains(text)),
            "{id}, {text}: {}",
            self.html
        );
        self
    }

    /// The rest of each attribute value that follows `prefix`.
    pub(crate) fn after<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        self.html
            .split(prefix)
            .skip(1)
            .filter_map(|rest| rest.split('"').next())
    }

    /// The messages that the page's forms can submit.
    #[track_caller]
    pub(crate) fn ids(&self) -> Vec<Uuid> {
        assert_eq!(self.status, 200, "{}", self.html);
        self.after("name=\"id\" value=\"")
            .map(|id| id.parse().expect("an id"))
            .collect()
    }
}

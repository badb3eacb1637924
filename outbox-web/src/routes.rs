//! The route table.

use std::sync::Arc;

use axum::{
    Extension, Router,
    extract::DefaultBodyLimit,
    http::header::CONTENT_TYPE,
    middleware::from_fn_with_state,
    routing::{MethodRouter, get, post},
};

use crate::{
    app::App,
    around::around,
    failure::Failure,
    pages::{
        all, bulk, correct, dead, find, journal, message, overview, pause, reasons,
        restore::{self, Repeatable},
        selection, topic, waiting,
    },
};

/// The body limit for a form with a payload, in which one character may take nine bytes when URL-encoded. The outbox enforces the
/// limit on the payload itself.
const PAYLOAD: usize = 16 << 20;

pub(crate) fn routes(app: Arc<App>) -> Router {
    let file =
        |kind: &'static str, text: &'static str| get(async move || ([(CONTENT_TYPE, kind)], text));
    Router::new()
        .route("/", get(overview::show))
        .route("/topic", get(topic::show))
        .route(
            "/dead",
            get(dead::by_link)
                .post(dead::by_form)
                .layer(Extension(Repeatable)),
        )
        .route("/reasons", get(reasons::show))
        .route("/waiting", get(waiting::show))
        .route("/journal", get(journal::show))
        .route("/find", repeatable(post(find::find)))
        .route("/messages/{id}", get(message::show))
        .route(
            "/page.css",
            file(
                "text/css; charset=utf-8",
                concat!(include_str!("page.css"), include_str!("chart.css")),
            ),
        )
        .route(
            "/page.js",
            file("text/javascript; charset=utf-8", include_str!("page.js")),
        )
        .route("/selection", repeatable(post(selection::start)))
        .route("/selection/run", post(selection::run))
        .route(
            "/selection/result",
            get(selection::result)
                .post(selection::result_in_list)
                .layer(Extension(Repeatable)),
        )
        .route("/bulk", repeatable(post(bulk::ask)))
        .route("/bulk/run", post(bulk::run))
        .route("/bulk/progress", repeatable(post(bulk::progress)))
        .route("/messages/{id}/payload", repeatable(post(message::look)))
        .route("/messages/{id}/redrive", post(message::redrive))
        .route(
            "/messages/{id}/correct",
            post(correct::correct).layer(DefaultBodyLimit::max(PAYLOAD)),
        )
        .route("/messages/{id}/discard", post(message::discard))
        .route("/all/pause", post(all::pause))
        .route("/all/resume", post(all::resume))
        .route("/topic/pause", post(pause::pause))
        .route("/topic/resume", post(pause::resume))
        .fallback(async || Failure::not_found("This page does not exist."))
        .layer(from_fn_with_state(Arc::clone(&app), around))
        .with_state(app)
}

/// A form that changes no message, and whose page can be [restored](restore).
fn repeatable(form: MethodRouter<Arc<App>>) -> MethodRouter<Arc<App>> {
    form.get(restore::show).layer(Extension(Repeatable))
}

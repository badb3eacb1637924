//! Back and reload on a page that answers a form, such as a search or a confirmation.
//!
//! These forms use POST to keep keys and error texts out of URLs, and no response may be cached. A browser then answers Back with an
//! error page. So the script stores the form's fields in the history entry, and changes the entry to a GET with the query `again`. That
//! request gets an empty page, which the script fills by submitting the stored fields.

use axum::Extension;
use maud::{Html, html};

use super::{Watch, page};
use crate::around::Visit;

/// The query of a request for the empty page.
pub(crate) const QUERY: &str = "again";

/// Marks a route whose form changes no message, so that the script may submit it again without asking.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Repeatable;

/// The empty page. Its text remains if the browser has no stored fields, for example because the URL was copied.
pub(crate) async fn show(Extension(visit): Extension<Visit>) -> Html {
    let main = html! {
        h1 { "This page showed the result of a form" }
        p { "The form's fields are not part of the URL. " a href=(visit.links().home()) { "Start again from the overview" } "." }
    };
    page(&visit, "Outbox", Watch::Still, main)
}

//! The pages, one in each file, and their shared layout.

pub(crate) mod all;
pub(crate) mod bulk;
pub(crate) mod correct;
pub(crate) mod dead;
pub(crate) mod find;
mod flow;
pub(crate) mod journal;
pub(crate) mod message;
pub(crate) mod overview;
pub(crate) mod pause;
pub(crate) mod reasons;
pub(crate) mod restore;
pub(crate) mod selection;
pub(crate) mod topic;
mod traffic;
mod troubles;
pub(crate) mod waiting;

use maud::{DOCTYPE, Html, html};

use crate::{around::Visit, failure::Failure, repeated, shown::foreign};

/// Whether a page refreshes itself every few seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Watch {
    Live,
    Still,
}

/// Wraps the main content in the page layout.
pub(crate) fn page(visit: &Visit, title: &str, watch: Watch, main: Html) -> Html {
    let links = visit.links();
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Outbox" }
                link rel="stylesheet" href=(links.to("page.css"));
                script src=(links.to("page.js")) defer {}
            }
            body {
                header {
                    a.home href=(links.home()) { "Outbox" }
                    nav aria-label="Main" {
                        a href=(links.home()) { "Overview" }
                        a href=(links.to("waiting")) { "Waiting" }
                        a href=(links.to("dead")) { "Dead letters" }
                        a href=(links.to("journal")) { "Journal" }
                    }
                    (search(visit))
                    span.who { (foreign(visit.operator().name())) }
                }
                p #stale .notice role="status" hidden {}
                main data-live[watch == Watch::Live] data-form=[visit.repeatable_form()] { (main) }
            }
        }
    }
}

fn search(visit: &Visit) -> Html {
    let inside = html! {
        label {
            span.unseen { "Find a message by id, key, correlation id or dedup key" }
            input name="what" required placeholder="Id, key or correlation id" autocomplete="off";
        }
        label {
            span.unseen { "Topic, required only for a dedup key" }
            input name="topic" placeholder="Any topic" autocomplete="off";
        }
        button.plain { "Find" }
    };
    form(visit, "find", &inside)
}

pub(crate) fn failure(visit: &Visit, failure: &Failure) -> Html {
    let main = html! {
        h1 { (failure.title) }
        p { (foreign(&failure.text)) }
        p { a href=(visit.links().home()) { "Back to the overview" } }
    };
    page(visit, failure.title, Watch::Still, main)
}

/// A POST form that carries the CSRF token.
pub(crate) fn form(visit: &Visit, path: &str, inside: &Html) -> Html {
    html! {
        form method="post" action=(visit.links().to(path)) {
            input type="hidden" name="token" value=(visit.token());
            (repeated::field())
            (inside)
        }
    }
}

/// A form that reloads the current page. The script also submits it to refresh the page.
pub(crate) fn again(visit: &Visit, path: &str, inside: &Html) -> Html {
    html! {
        form method="post" action=(visit.links().to(path)) data-again {
            input type="hidden" name="token" value=(visit.token());
            (inside)
        }
    }
}

// All forms of handlers that take many messages.

#![deny(warnings, clippy::pedantic, clippy::nursery)]
#![forbid(unsafe_code, nonstandard_style)]

use std::pin::Pin;

use outbox::{HandlerError, Router, State, handle::{Committed, Decision}};

macro_rules! messages {
    ($($name:ident = $topic:literal),*) => {
        $(#[outbox::message(topic = $topic)] pub struct $name;)*
    };
}

messages!(A = "a", B = "b", C = "c", D = "d", E = "e", F = "f", G = "g", H = "h", I = "i");

#[derive(Clone, outbox::FromRef)]
struct App {
    number: u8,
    text: String,
}

const fn decide(_: &String) -> Decision {
    Decision::Cancel
}

#[outbox::handler(batch = 1)]
async fn nothing(_: Vec<A>) {}

#[outbox::handler(batch = 100, linger = "50ms", batch_bytes = "1MiB", topic = "b")]
async fn any_how(_: outbox::handle::Batch<B>, State(_): State<u8>, _: State<String>) -> anyhow::Result<()> {
    Ok(())
}

#[outbox::handler(batch = 100, timeout = "2 min", rate = "5/10s", batch_bytes = "256 KiB")]
async fn each(mut messages: Vec<C>, State(_): State<App>) -> Vec<Result<(), HandlerError>> {
    messages.drain(..).map(|C| Ok(())).collect()
}

#[outbox::handler(batch = 100)]
async fn committed(_: Vec<D>) -> Vec<Result<Committed, HandlerError>> {
    Vec::new()
}

#[outbox::handler(batch = 100, on_error = decide)]
async fn all_decided(_: Vec<E>) -> Result<(), String> {
    Ok(())
}

#[outbox::handler(batch = 100, on_error = decide)]
async fn each_decided(_: Vec<F>) -> Vec<Result<(), String>> {
    Vec::new()
}

#[outbox::handler(batch = 100)]
fn boxed(_: Vec<G>) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>> {
    Box::pin(async { Ok(()) })
}

type Many = Vec<H>;

#[outbox::handler(batch = 100)]
async fn of_an_alias(_: Many) {}

/// A message may have the name of the library's type, and parameters that its alias fills in.
mod own {
    pub type Batch<T> = <T as Of>::Message;

    pub trait Of {
        type Message;
    }

    impl Of for u8 {
        type Message = super::I;
    }
}

#[outbox::handler]
async fn named_like_many(_: own::Batch<u8>) {}

static ROUTER: Router<App> = outbox::router![
    nothing, any_how, each, committed, all_decided, each_decided, boxed, of_an_alias, named_like_many;
    requires A, B, C, D, E, F, G, H, I
];

fn main() {
    let _ = &ROUTER;
}

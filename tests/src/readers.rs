//! Several subscribers to an ordered topic, each with a judge.

use outbox::{Delivery, HandlerError, State};

use crate::accounts::{AccountChanged, Judge, follow};

/// The judge of each subscriber.
#[derive(Clone, outbox::FromRef)]
pub struct Readers {
    /// The subscriber `audit`.
    pub audit: Audit,
    /// The subscriber `books`.
    pub books: Books,
    /// The handler without a name.
    pub plain: Judge,
}

/// The state of `audit`.
#[derive(Clone)]
pub struct Audit(pub Judge);

/// The state of `books`.
#[derive(Clone)]
pub struct Books(pub Judge);

impl Readers {
    /// Subscribers whose handlers all succeed.
    #[must_use]
    pub fn content() -> Self {
        Self {
            audit: Audit(Judge::content()),
            books: Books(Judge::content()),
            plain: Judge::content(),
        }
    }

    /// The judges of `audit`, `books` and the unnamed handler.
    #[must_use]
    pub fn judges(&self) -> [&Judge; 3] {
        [&self.audit.0, &self.books.0, &self.plain]
    }

    /// How many changes each of them has handled.
    #[must_use]
    pub fn counts(&self) -> [usize; 3] {
        self.judges().map(Judge::count)
    }

    /// The order violations of all subscribers.
    #[must_use]
    pub fn violations(&self) -> Vec<String> {
        self.judges().map(Judge::violations).concat()
    }
}

#[outbox::handler(subscriber = "audit")]
async fn audit(
    change: AccountChanged,
    State(Audit(judge)): State<Audit>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    judge
        .call(&change.account, change.number, delivery.attempt())
        .await
}

#[outbox::handler(subscriber = "books")]
async fn book(
    change: AccountChanged,
    State(Books(judge)): State<Books>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    judge
        .call(&change.account, change.number, delivery.attempt())
        .await
}

/// All three.
pub static ALL: outbox::Router<Readers> = outbox::router![audit, book, follow];
/// `audit` alone.
pub static AUDIT: outbox::Router<Readers> = outbox::router![audit];
/// `books` alone.
pub static BOOKS: outbox::Router<Readers> = outbox::router![book];
/// The handler without a name alone.
pub static PLAIN: outbox::Router<Readers> = outbox::router![follow];

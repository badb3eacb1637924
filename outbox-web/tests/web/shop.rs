//! A test application whose mail server fails until a test repairs it. It mounts the page at `/outbox`.

use std::{
    future::IntoFuture as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use axum::Router;
use outbox::{Delivery, FromRef, State, relay::RelayHandle};
use outbox_tests::{Db, each, relay};
use outbox_web::{Builder, Operator};
use tokio::net::TcpListener;

#[outbox::message(topic = "orders.placed")]
#[derive(Debug)]
pub(crate) struct OrderPlaced {
    #[outbox(key)]
    pub(crate) order: String,
    pub(crate) note: String,
}

#[outbox::handler]
async fn confirm(
    order: OrderPlaced,
    State(mails): State<Mails>,
    _delivery: Delivery,
) -> std::io::Result<()> {
    if mails.work.load(SeqCst) {
        Ok(())
    } else {
        Err(std::io::Error::other(
            mails.error.replace("{order}", &order.order),
        ))
    }
}

#[outbox::message(topic = "accounts.changed", ordered)]
#[derive(Debug)]
pub(crate) struct AccountChanged {
    #[outbox(key)]
    pub(crate) account: String,
    pub(crate) cents: i64,
}

/// Fails for the first change and accepts all others.
#[outbox::handler]
async fn book(change: AccountChanged) -> std::io::Result<()> {
    match change.cents {
        1 => Err(std::io::Error::other("the account is closed")),
        _ => Ok(()),
    }
}

static HANDLERS: outbox::Router<Shop> =
    outbox::router![confirm, book; requires OrderPlaced, AccountChanged];

#[derive(Clone, FromRef)]
pub(crate) struct Shop {
    mails: Mails,
}

/// A fake mail server: whether it works, and the error that it returns if not.
#[derive(Clone)]
pub(crate) struct Mails {
    work: Arc<AtomicBool>,
    error: &'static str,
}

impl Mails {
    pub(crate) fn broken(error: &'static str) -> Self {
        Self {
            work: Arc::default(),
            error,
        }
    }

    pub(crate) fn mend(&self) {
        self.work.store(true, SeqCst);
    }
}

/// Starts a relay that dead-letters a message after two failed attempts.
pub(crate) async fn relay(db: &Db, mails: &Mails) -> RelayHandle {
    let shop = Shop {
        mails: mails.clone(),
    };
    relay!(db, HANDLERS, shop; max_attempts(2)).spawn()
}

pub(crate) async fn order(db: &Db, order: &str, note: &str) -> uuid::Uuid {
    let placed = OrderPlaced {
        order: order.to_owned(),
        note: note.to_owned(),
    };
    db.publish(&placed).await.id
}

/// A builder for this database's page.
pub(crate) fn page(db: &Db) -> Builder {
    each!(db, pool => outbox_web::builder(pool)).outbox(db.outbox())
}

/// The page for Ann, an operator with all permissions.
pub(crate) fn page_for_ann(db: &Db) -> Router {
    let ann = |_: &_| Some(Operator::new("ann").may_do_everything());
    page(db).router(ann)
}

/// The page for Bob, an operator without permissions.
pub(crate) fn read_only_page(db: &Db) -> Router {
    page(db).router(|_| Some(Operator::new("bob")))
}

/// Serves the page nested in an application, and returns its URL.
pub(crate) async fn serve(page: Router) -> String {
    serve_all(Router::new().nest("/outbox", page)).await + "/outbox"
}

pub(crate) async fn serve_all(routes: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(axum::serve(listener, routes).into_future());
    format!("http://{address}")
}

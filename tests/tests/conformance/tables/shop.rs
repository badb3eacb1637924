//! The service whose messages are in the released tables of format 6 and later.

use std::{
    assert_matches,
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use outbox::{
    Outbox, State,
    publish::Fate,
    seal::{Seal, SealError, Sealed},
};
use outbox_tests::{Db, each, eventually, relay, wait::LONG};

/// The seal of the released tables, which inverts every byte.
#[derive(Debug)]
struct Inverting;

impl Seal for Inverting {
    fn seal(&self, _: &str, payload: &[u8]) -> Result<Sealed, SealError> {
        Ok(Sealed {
            key_name: "2026".to_owned(),
            bytes: payload.iter().map(|byte| !byte).collect(),
        })
    }

    fn open(&self, _: &str, sealed: Sealed) -> Result<Vec<u8>, SealError> {
        Ok(sealed.bytes.iter().map(|byte| !byte).collect())
    }
}

/// The numbers that each handler received for each key, in their order.
#[derive(Clone, Default)]
pub(super) struct Seen(Arc<Mutex<BTreeMap<String, Vec<i64>>>>);

impl Seen {
    pub(super) fn add(&self, handler: &str, key: &str, number: i64) {
        let mut seen = self.0.lock().expect("not poisoned");
        seen.entry(format!("{handler} {key}"))
            .or_default()
            .push(number);
    }

    /// Waits for exactly these messages, and forgets them.
    pub(super) async fn takes(&self, expected: &[(&str, &[i64])]) {
        let expected = expected.iter();
        let expected = expected.map(|(who, numbers)| ((*who).to_owned(), numbers.to_vec()));
        let expected = BTreeMap::from_iter(expected);
        let seen = async || self.0.lock().expect("not poisoned").clone();
        eventually(LONG, seen, |seen| *seen == expected).await;
        self.0.lock().expect("not poisoned").clear();
    }
}

#[derive(Clone, outbox::FromRef)]
struct App {
    seen: Seen,
}

macro_rules! messages {
    ($($name:ident($($options:tt)*) $role:ident;)*) => {$(
        #[outbox::message($($options)*)]
        struct $name {
            #[outbox($role)]
            who: String,
            n: i64,
        }
    )*};
}
pub(super) use messages;

messages! {
    OrderPlaced(topic = "orders.placed") key;
    AccountChanged(topic = "accounts.changed", ordered) key;
    StockMoved(topic = "stock.moved", ordered) key;
    CardCharged(topic = "cards.charged", ordered) key;
    UserJoined(topic = "users.joined") key;
    LedgerPosted(topic = "ledger.posted", ordered) key;
    MailRequested(topic = "mails.requested") tenant;
    CodeRequested(topic = "codes.requested") key;
    CartChanged(topic = "carts.changed") key;
}

macro_rules! handlers {
    ($($name:ident($($options:tt)*) $message:ident;)*) => {$(
        #[outbox::handler($($options)*)]
        async fn $name(message: $message, State(seen): State<Seen>) {
            seen.add(stringify!($name), &message.who, message.n);
        }
    )*};
}

handlers! {
    orders() OrderPlaced;
    accounts() AccountChanged;
    stock() StockMoved;
    cards() CardCharged;
    mailer(subscriber = "mailer") UserJoined;
    search(subscriber = "search") UserJoined;
    audit(subscriber = "audit") LedgerPosted;
    books(subscriber = "books") LedgerPosted;
    mails() MailRequested;
    codes() CodeRequested;
    carts() CartChanged;
}

static ROUTER: outbox::Router<App> = outbox::router![
    orders, accounts, stock, cards, mailer, search, audit, books, mails, codes, carts
];

pub(super) fn production(db: &Db) -> Outbox {
    let builder = db
        .outbox_builder()
        .environment("prod")
        .seal(Inverting, outbox::seal::ShortForm::NotSealed);
    builder.build().expect("an outbox")
}

/// Checks everything that has to happen with the released messages after the upgrade.
pub(super) async fn delivers_everything(db: &Db) {
    let outbox = production(db);
    let again = OrderPlaced {
        who: "ann".to_owned(),
        n: 2,
    };
    let mut tx = db.begin().await;
    let publication = again
        .publication()
        .to(&outbox)
        .dedup_key("k-ann", Duration::ZERO);
    let published = publication.publish(&mut tx).await.expect("publishes");
    assert_matches!(published.fate, Fate::Duplicate { .. });
    tx.commit().await;
    let who = "fails".to_owned();
    db.publish(&AccountChanged { who, n: 6 }).await;

    let seen = Seen::default();
    let app = App { seen: seen.clone() };
    let relay = relay!(db, ROUTER, app; outbox(&outbox), keep_delivered(true)).spawn();
    seen.takes(&[
        ("orders waits", &[i64::MAX]),
        ("orders sealed", &[1]),
        ("accounts ann", &[4, 5]),
        ("stock ann", &[1, 2, 3]),
        ("cards ann", &[1, 2, 3]),
        ("mailer cy", &[1]),
        ("audit ann", &[4, 5]),
        ("audit fails", &[4, 5]),
        ("books ann", &[4, 5]),
        ("mails ann", &[1]),
        ("mails bob", &[1]),
        ("codes good", &[1]),
        ("carts ann", &[2]),
    ])
    .await;
    let expired = "topic = 'codes.requested' AND state = 'dead'";
    eventually(LONG, || db.count(expired), |dead| *dead == 1).await;

    each!(db, pool => {
        assert!(outbox.resume(pool, "users.joined@search").await.expect("resumes"));
        let mut letters = outbox.dead_letters(pool).list().await.expect("lists");
        // The tables of format 6 lack this topic.
        letters.retain(|letter| letter.topic != "parcels.packed");
        assert_eq!(letters.len(), 5, "{letters:?}");
        for letter in letters {
            assert!(outbox.dead_letters(pool).redrive(letter.id).await.expect("redrives"));
        }
    });
    seen.takes(&[
        ("orders fails", &[1]),
        ("accounts fails", &[1, 2, 3, 4, 5, 6]),
        ("search bob", &[1]),
        ("search cy", &[1]),
        ("search fails", &[1]),
        ("books fails", &[1, 2, 3, 4, 5]),
        ("codes late", &[1]),
    ])
    .await;
    relay.shutdown().await.expect("stops");
    seen.takes(&[]).await;
}

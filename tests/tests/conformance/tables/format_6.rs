//! The tables that the release with format 6 wrote, which use every feature that has an encoding.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use outbox::{
    Fate, Outbox, State,
    seal::{Seal, SealError, Sealed},
};
use outbox_tests::{Db, each, eventually, on_every_database, relay, wait::LONG};

use super::{
    released::load,
    upgrades::{go_down, run_by_client, scripts, versions},
};

on_every_database! {
    unpooled: [
        released_tables_are_upgraded_by_the_library,
        released_tables_are_upgraded_by_the_printed_scripts,
        released_tables_survive_the_way_down_and_up,
        released_tables_are_upgraded_after_each_partial_upgrade,
    ],
    mariadb: [released_tables_are_upgraded_after_any_statement_was_the_last],
}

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
struct Seen(Arc<Mutex<BTreeMap<String, Vec<i64>>>>);

impl Seen {
    /// Waits for exactly these messages, and forgets them.
    async fn takes(&self, expected: &[(&str, &[i64])]) {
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
        async fn $name(it: $message, State(seen): State<Seen>) {
            let who = format!("{} {}", stringify!($name), it.who);
            let mut seen = seen.0.lock().expect("not poisoned");
            seen.entry(who).or_default().push(it.n);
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

fn production(db: &Db) -> Outbox {
    let builder = db.outbox_builder().environment("prod").seal(Inverting);
    builder.build().expect("an outbox")
}

async fn upgrade(db: &Db) {
    each!(db, pool => db.outbox().migrate(pool).await).expect("upgrades");
}

/// Checks that no fact is still encoded, and that the control rows have moved.
async fn is_decoded(db: &Db) {
    for (rows, expected) in [
        ("outbox WHERE topic LIKE '%@%' OR topic LIKE '%/%'", 0),
        ("outbox WHERE version <> 1", 0),
        ("outbox WHERE subscriber <> '' AND message_id IS NULL", 0),
        (
            "outbox WHERE blocked_key = -7396461169294001478 AND lane = 12 AND state = 'dead'",
            2,
        ),
        ("outbox WHERE sealed", 5),
        ("outbox WHERE share > 0", 2),
        ("outbox WHERE expires_after_ms IN (1000, 630720000000)", 2),
        ("outbox WHERE late_replacements = 0", 1),
        ("outbox WHERE headers IS NOT NULL", 2),
        ("outbox_pauses", 1),
        (
            "outbox_pauses WHERE topic = 'users.joined' AND subscriber = 'search'",
            1,
        ),
        (
            "outbox_settings WHERE name = 'environment' AND value = 'prod'",
            1,
        ),
        ("outbox_settings WHERE name = 'transition'", 1),
        ("outbox_subscribers", 4),
        (
            "outbox_schedules WHERE topic = 'reports.yearly' AND last_tick IS NOT NULL",
            1,
        ),
        (
            "outbox_journal WHERE topic = 'users.joined' AND subscriber = 'search'",
            1,
        ),
        ("outbox_inbox", 2),
    ] {
        let found = db.scalar(&format!("SELECT count(*) FROM {rows}")).await;
        assert_eq!(found, expected, "{rows}");
    }
}

/// Checks everything that has to happen with the released messages after the upgrade.
async fn delivers_everything(db: Db) {
    is_decoded(&db).await;
    let outbox = production(&db);
    let again = OrderPlaced {
        who: "ann".to_owned(),
        n: 2,
    };
    let mut tx = db.begin().await;
    let publication = again.publication().to(&outbox).dedup_key("k-ann");
    let published = publication.publish(&mut tx).await.expect("publishes");
    assert!(matches!(published.fate, Fate::Duplicate { .. }));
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
        let letters = outbox.dead_letters(pool).list().await.expect("lists");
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
    // One message is due in 2046.
    eventually(LONG, || db.count("state <> 'delivered'"), |left| *left == 1).await;
    relay.shutdown().await.expect("stops");
    seen.takes(&[]).await;
    db.remove().await;
}

async fn released_tables_are_upgraded_by_the_library(db: Db) {
    let db = load(&db, "d47032a").await;
    upgrade(&db).await;
    delivers_everything(db).await;
}

async fn released_tables_are_upgraded_by_the_printed_scripts(db: Db) {
    let db = load(&db, "d47032a").await;
    for script in &scripts(&db, &db.outbox())[6..] {
        run_by_client(&db, &script.sql).expect("the script runs");
    }
    each!(db, pool => db.outbox().check(pool).await).expect("nothing is missing");
    delivers_everything(db).await;
}

async fn released_tables_survive_the_way_down_and_up(db: Db) {
    let db = load(&db, "d47032a").await;
    let routes = async || {
        let routes = format!(
            "SELECT {} FROM outbox ORDER BY id",
            db.as_number("length(topic) + version")
        );
        db.scalars(&routes).await
    };
    let before = routes().await;
    upgrade(&db).await;
    go_down(&db).expect("goes back");
    assert_eq!(versions(&db).await, [1, 2, 3, 4, 5, 6]);
    assert_eq!(routes().await, before);
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_paused").await, 4);
    upgrade(&db).await;
    delivers_everything(db).await;
}

async fn released_tables_are_upgraded_after_each_partial_upgrade(db: Db) {
    for last in [7, 8] {
        let db = load(&db, "d47032a").await;
        for script in &scripts(&db, &db.outbox())[6..last] {
            run_by_client(&db, &script.sql).expect("the script runs");
        }
        let checked = each!(db, pool => db.outbox().check(pool).await);
        assert!(checked.expect_err("incomplete").is_schema_mismatch());
        upgrade(&db).await;
        delivers_everything(db).await;
    }
}

/// MySQL commits each DDL statement by itself, so a script can end after any of them.
async fn released_tables_are_upgraded_after_any_statement_was_the_last(db: Db) {
    let all = scripts(&db, &db.outbox());
    let sql: String = all[6..].iter().map(|script| &*script.sql).collect();
    let ends = sql.match_indices(";\n").map(|(at, _)| at + 2);
    let commits = ends.filter(|end| {
        let done = &sql[..*end];
        let statement = done[..end - 2].rsplit(";\n").next().unwrap_or_default();
        let words = ["EXECUTE", "ALTER", "CREATE T", "DROP", "COMMIT"];
        let mut lines = statement.lines();
        lines.any(|line| words.iter().any(|word| line.starts_with(word)))
    });
    for end in commits {
        let db = load(&db, "d47032a").await;
        run_by_client(&db, &format!("{}COMMIT;", &sql[..end])).expect("the first part runs");
        upgrade(&db).await;
        is_decoded(&db).await;
        db.remove().await;
    }
}

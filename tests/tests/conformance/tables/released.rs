//! The tables that the release with format 2 wrote, and the privileges that the releases documented.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use outbox::{Delivery, HandlerError, Relay, State, operator::MessageState, publish::Fate};
use outbox_tests::{
    Db, Recorder,
    accounts::{ACCOUNTS, ACCOUNTS_10, Judge, change},
    each, on_every_database,
    recorder::{TASKS as TASK_ROUTER, Task},
    relay,
    tables::scripts,
    wait::{LONG, millis, within},
};

use super::upgrades::run_by_client;
use crate::{publish::plain_sql::run, support::all_delivered};

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_open_whole,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_open_whole_after_the_printed_scripts,
    ],
    // The pooler uses one role for all connections.
    direct: [
        the_released_privileges_are_sufficient_after_the_upgrade,
        an_administrators_upgrade_gives_new_objects_to_the_owner_of_the_table,
    ]
}

#[outbox::message(topic = "orders.placed")]
struct OrderPlaced {
    #[outbox(key)]
    customer: String,
    cents: i64,
}

#[outbox::message(topic = "mail.due")]
struct MailDue {
    to: String,
}

#[outbox::message(topic = "crash.it")]
struct CrashIt {
    id: u32,
}

/// The messages that the handlers received, with their attempt numbers.
#[derive(Clone, Default)]
struct Seen(Arc<Mutex<Vec<(String, u32)>>>);

impl Seen {
    fn add(&self, what: String, delivery: &Delivery) {
        self.locked().push((what, delivery.attempt()));
    }

    fn take(&self) -> Vec<(String, u32)> {
        let mut seen = std::mem::take(&mut *self.locked());
        seen.sort();
        seen
    }

    fn locked(&self) -> std::sync::MutexGuard<'_, Vec<(String, u32)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Clone, outbox::FromRef)]
struct App {
    seen: Seen,
}

#[outbox::handler]
async fn place(message: OrderPlaced, State(seen): State<Seen>, delivery: Delivery) {
    seen.add(format!("{} {}", message.customer, message.cents), &delivery);
}

#[outbox::handler]
async fn mail(
    message: MailDue,
    State(seen): State<Seen>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    seen.add(message.to, &delivery);
    Ok(())
}

#[outbox::handler]
async fn crash(message: CrashIt, State(seen): State<Seen>, delivery: Delivery) {
    seen.add(format!("crash {}", message.id), &delivery);
}

static ROUTER: outbox::Router<App> = outbox::router![place, mail, crash];

/// A database with the tables and rows that this release wrote.
pub(super) async fn load(db: &Db, release: &str) -> Db {
    let tables = format!("{}/released/{release}", env!("CARGO_MANIFEST_DIR"));
    let db = db.empty().await;
    let load = match db {
        Db::Postgres(_) => format!("\\i {tables}/postgres.sql"),
        Db::Mysql(_) => format!("source {tables}/mariadb.sql"),
        Db::Sqlite(_) => format!(".restore '{tables}/sqlite.db'"),
    };
    run(&db, &load).expect("they are loaded");
    db
}

async fn released_tables_open_whole(db: Db) {
    let db = load(&db, "340e23e").await;
    each!(db, pool => outbox::migrate(pool).await).expect("migrates");
    delivers_everything(db).await;
}

async fn released_tables_open_whole_after_the_printed_scripts(db: Db) {
    let db = load(&db, "340e23e").await;
    for script in &scripts(&db, "outbox")[2..] {
        run_by_client(&db, &script.sql).expect("the script runs");
    }
    delivers_everything(db).await;
}

async fn delivers_everything(db: Db) {
    // Delivered messages are kept, along with their dedup keys.
    let delivered = "state = 'delivered' AND topic = 'orders.placed'";
    assert_eq!(db.count(delivered).await, 2);
    let mut tx = db.begin().await;
    for customer in ["ann", "bob"] {
        let again = OrderPlaced {
            customer: customer.to_owned(),
            cents: 1,
        };
        let key = format!("k-{customer}");
        let publication = again.publication().dedup_key(key, Duration::ZERO);
        let published = publication.publish(&mut tx).await.expect("publishes");
        let duplicate = matches!(
            published.fate,
            Fate::Duplicate {
                state: MessageState::Delivered,
                ..
            }
        );
        assert!(duplicate, "{customer}: {published:?}");
    }
    tx.commit().await;

    // Due messages and those left behind by the old relay are delivered. Delayed and paused messages are not.
    let seen = Seen::default();
    let app = App { seen: seen.clone() };
    let relay = each!(db, pool => {
        Relay::builder("lab", pool, &ROUTER).state(app).keep_delivered(true).build().await
    });
    let relay = relay.expect("a relay starts");
    within(LONG, relay.drain()).await.expect("drains");
    let expected = [
        ("crash 1", 2),
        ("discarded 5", 1),
        ("waits 9223372036854775807", 1),
    ];
    assert_eq!(
        seen.take(),
        expected.map(|(what, attempt)| (what.to_owned(), attempt))
    );

    let letters = each!(db, pool => outbox::Outbox::default().dead_letters(pool).list().await);
    let letters = letters.expect("lists");
    let [letter] = letters.as_slice() else {
        panic!("one dead letter: {letters:?}");
    };
    let texts: Vec<_> = letter.errors.iter().map(|error| &*error.text).collect();
    assert_eq!(
        (letter.key.as_deref(), letter.attempts, texts),
        (Some("fails"), 2, vec!["card declined, ümläut ✓"; 2])
    );
    each!(db, pool => {
        let outbox = outbox::Outbox::default();
        assert!(outbox.dead_letters(pool).redrive(letter.id).await.expect("redrives"));
        let stats = outbox.stats(pool).await.expect("counts");
        assert_eq!(stats.paused[0].reason.as_deref(), Some("provider is down"));
        assert!(outbox.resume(pool, "mail.due").await.expect("resumes"));
        let discarded = outbox.dead_letters(pool).discarded().await.expect("lists");
        assert_eq!(discarded[0].reason, "left for good");
    });
    within(LONG, relay.drain()).await.expect("drains");
    let expected = [
        ("fails 200".to_owned(), 1),
        ("näme@example.com 📧 \"quoted\" \\ ".to_owned(), 1),
    ];
    assert_eq!(seen.take(), expected);
    let left = db.rows("state <> 'delivered'").await;
    let [later] = left.as_slice() else {
        panic!("one is due in 2046: {left:?}");
    };
    assert_eq!(later.state, "pending");
    db.remove().await;
}

/// The GRANTs of the released manual for publishers and relays, given before the tables have their new columns.
async fn the_released_privileges_are_sufficient_after_the_upgrade(db: Db) {
    let db = load(&db, "340e23e").await;
    let [app, relay] =
        ["app", "relay"].map(|role| format!("{role}_{}", uuid::Uuid::new_v4().simple()));
    db.execute(&format!(
        "DELETE FROM outbox; CREATE ROLE {app} LOGIN; CREATE ROLE {relay} LOGIN;
        GRANT SELECT, INSERT ON public.outbox TO {app};
        GRANT SELECT, UPDATE, DELETE ON public.outbox TO {relay};
        GRANT SELECT ON public.outbox_history, public.outbox_paused TO {relay};
        GRANT SELECT, INSERT, UPDATE, DELETE ON public.outbox_relays TO {relay};
        GRANT SELECT, INSERT, UPDATE ON public.outbox_duties TO {relay};
        GRANT SELECT, DELETE ON public.outbox_discarded TO {relay}"
    ))
    .await;
    each!(db, pool => outbox::migrate(pool).await).expect("migrates");
    let (as_app, as_relay) = (db.as_role(&app), db.as_role(&relay));
    as_app.publish(&Task::named("one")).await;
    as_app.publish_all(&Task::numbered(1_000)).await;
    change(&as_app, &ACCOUNTS_10, 1..=3).await;
    let judge = Judge::new(millis(0), |_, number, attempt| match (number, attempt) {
        (2, 1) => Err(HandlerError::retry("once more")),
        _ => Ok(()),
    });
    let tasks = relay!(as_relay, TASK_ROUTER, Recorder::succeeding()).spawn();
    let accounts = relay!(as_relay, ACCOUNTS, judge).spawn();
    all_delivered(&db).await;
    assert_eq!(tasks.shutdown().await.expect("stops").delivered, 1_001);
    accounts.shutdown().await.expect("stops");
    for account in ACCOUNTS_10 {
        assert_eq!(judge.done()[account], [1, 2, 3]);
    }
    db.execute(&format!(
        "DROP OWNED BY {app}, {relay}; DROP ROLE {app}, {relay}"
    ))
    .await;
    db.remove().await;
}

async fn an_administrators_upgrade_gives_new_objects_to_the_owner_of_the_table(db: Db) {
    let db = load(&db, "340e23e").await;
    let owner = format!("owner_{}", uuid::Uuid::new_v4().simple());
    db.execute(&format!(
        "CREATE ROLE {owner}; ALTER TABLE outbox OWNER TO {owner}"
    ))
    .await;
    each!(db, pool => outbox::migrate(pool).await).expect("migrates");
    let owned = format!(
        "SELECT count(*) FROM (SELECT relowner FROM pg_class WHERE relname = 'outbox_clock'
            UNION ALL SELECT proowner FROM pg_proc WHERE proname IN ('outbox_stamp', 'outbox_free_key')) AS objects
        WHERE relowner = '{owner}'::regrole"
    );
    assert_eq!(db.scalar(&owned).await, 3);
    change(&db, &ACCOUNTS_10, 1..=1).await;
    db.execute(&format!(
        "REASSIGN OWNED BY {owner} TO CURRENT_USER; DROP ROLE {owner}"
    ))
    .await;
    db.remove().await;
}

//! The inbox treats the spellings of a UUID as one id, and explains a missing table.

use outbox::{
    HandlerError,
    inbox::{Freshness, Inbox, Received},
};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{TASKS, Task},
    relay,
};
use uuid::Uuid;

use crate::support::drained;

on_every_database! {
    all: [
        the_spellings_of_a_uuid_are_one_message,
        a_row_stored_in_any_spelling_matches,
        other_ids_are_compared_exactly,
        a_key_stored_in_several_spellings_keeps_its_latest_position,
        the_error_for_a_missing_table_names_migrate_inbox,
    ],
    servers: [receiving_blocks_no_other_message_and_takes_no_snapshot],
    sqlite: [receiving_takes_the_write_lock_of_a_deferred_transaction],
}

static BILLING: Inbox = Inbox::new("billing");

async fn migrate(db: &Db) {
    each!(db, pool => db.outbox().migrate_inbox(pool).await).expect("migrates");
}

fn spellings(id: Uuid) -> [String; 9] {
    [
        format!("{id:X}"),
        format!("{id}"),
        format!("{}", id.simple()),
        format!("{:X}", id.simple()),
        format!("{}", id.braced()),
        format!("{:X}", id.braced()),
        format!("{}", id.urn()),
        format!("{:X}", id.urn()),
        id.urn().to_string().to_uppercase(),
    ]
}

async fn is_first(db: &Db, id: &str) -> bool {
    let mut tx = db.begin().await;
    let received = BILLING.receive(id, &mut tx).await.expect("receives");
    tx.commit().await;
    received.is_first()
}

/// Writes a row as older builds do, with the id exactly as it arrived.
async fn store(db: &Db, consumer: &str, id: &str, position: &str) {
    let (token, value) = match db {
        Db::Mysql(_) => (", token", ", UNHEX(REPEAT('ab', 16))"),
        _ => ("", ""),
    };
    db.execute(&format!(
        "INSERT INTO outbox_inbox (consumer, message, position{token}) VALUES ('{consumer}', '{id}', {position}{value})"
    ))
    .await;
}

async fn the_spellings_of_a_uuid_are_one_message(db: Db) {
    migrate(&db).await;
    let id = Uuid::new_v4();
    let [first, others @ ..] = spellings(id);
    let mut tx = db.begin().await;
    assert!(
        BILLING
            .receive(&first, &mut tx)
            .await
            .expect("receives")
            .is_first()
    );
    BILLING
        .keep_result(&first, &7, &mut tx)
        .await
        .expect("keeps");
    for other in others {
        let Ok(Received::Again(earlier)) = BILLING.receive(&other, &mut tx).await else {
            panic!("{other} is a new message")
        };
        assert_eq!(earlier.result().expect("a number"), Some(7));
    }
    tx.commit().await;
    assert_eq!(db.scalar("SELECT COUNT(*) FROM outbox_inbox").await, 1);
}

async fn a_row_stored_in_any_spelling_matches(db: Db) {
    migrate(&db).await;
    for stored in 0..9 {
        let id = Uuid::new_v4();
        let spellings = spellings(id);
        store(&db, "billing", &spellings[stored], "NULL").await;
        let mut tx = db.begin().await;
        for spelling in &spellings {
            let received = BILLING.receive(spelling, &mut tx).await.expect("receives");
            assert!(
                !received.is_first(),
                "{spelling} after {}",
                spellings[stored]
            );
        }
        BILLING
            .keep_result(id, &7, &mut tx)
            .await
            .expect("finds the row");
        tx.commit().await;
    }
    let mixed_case = "8E03978e-40d5-43E8-bc93-6894A57f9324";
    store(&db, "billing", mixed_case, "NULL").await;
    assert!(!is_first(&db, mixed_case).await);
    assert_eq!(db.scalar("SELECT COUNT(*) FROM outbox_inbox").await, 10);
}

async fn other_ids_are_compared_exactly(db: Db) {
    migrate(&db).await;
    for id in ["order-a", "ORDER-A", "{order-a}", "\"order-a\"", "ordera"] {
        assert!(is_first(&db, id).await, "{id}");
    }
}

async fn a_key_stored_in_several_spellings_keeps_its_latest_position(db: Db) {
    migrate(&db).await;
    let [upper, lower, simple, ..] = spellings(Uuid::new_v4());
    store(&db, "billing/keys", &lower, "'3'").await;
    store(&db, "billing/keys", &upper, "'5'").await;
    let mut tx = db.begin().await;
    for (key, position, expected) in [
        (&lower, "4", Freshness::Older),
        (&simple, "5", Freshness::Older),
        (&simple, "6", Freshness::Newer),
        (&upper, "6", Freshness::Older),
    ] {
        let freshness = BILLING
            .receive_newer_by_publisher_clock(key, position, &mut tx)
            .await;
        assert_eq!(
            freshness.expect("receives"),
            expected,
            "{key} at {position}"
        );
    }
    tx.commit().await;
}

async fn receiving_blocks_no_other_message_and_takes_no_snapshot(db: Db) {
    migrate(&db).await;
    db.execute("CREATE TABLE effects (what INT NOT NULL)").await;
    let mut open = db.begin().await;
    let received = BILLING.receive(Uuid::now_v7(), &mut open).await;
    assert!(received.expect("receives").is_first());
    assert!(is_first(&db, &Uuid::now_v7().to_string()).await);
    db.execute("INSERT INTO effects VALUES (1)").await;
    assert_eq!(open.scalar("SELECT COUNT(*) FROM effects").await, 1);
    open.commit().await;
}

/// A deferred transaction that has only read can't wait for the write lock later.
async fn receiving_takes_the_write_lock_of_a_deferred_transaction(db: Db) {
    migrate(&db).await;
    let Db::Sqlite(sqlite) = &db else {
        unreachable!("this test is for SQLite")
    };
    let pool = sqlite.pool.clone();
    let consumers = (0..4).map(async |_| {
        for _ in 0..20 {
            let mut tx = pool.begin().await.expect("begins");
            let received = BILLING.receive(Uuid::new_v4(), &mut tx).await;
            assert!(received.expect("waits for other writers").is_first());
            tx.commit().await.expect("commits");
        }
    });
    futures_util::future::join_all(consumers).await;
}

async fn the_error_for_a_missing_table_names_migrate_inbox(db: Db) {
    let consumer = db.clone();
    let recorder = Recorder::new(move |_| {
        let db = consumer.clone();
        async move {
            let mut tx = db.begin().await;
            let received = BILLING.receive(Uuid::new_v4(), &mut tx).await;
            tx.rollback().await;
            received.map(drop).map_err(HandlerError::dead_letter)
        }
    });
    let id = db.publish(&Task::named("one")).await.id;
    drained(&relay!(db, TASKS, recorder)).await;
    // The stored error includes the error's sources.
    let row = db.row(id).await.expect("a dead letter");
    let stored = row.last_text();
    assert!(stored.contains("`Outbox::migrate_inbox`"), "{stored}");
    assert!(
        !stored.contains("outbox::migrate(") && !stored.contains(" at line "),
        "{stored}"
    );
}

//! Erasing a customer's data: none of their personal data remains, and nobody else's data is removed.

use outbox::{Erased, Standing};
use outbox_tests::{
    Db, each, on_every_database,
    recorder::{TASK, Task},
};
use uuid::Uuid;

use crate::support::{insert, row};

on_every_database![
    erase_removes_personal_data_and_keeps_the_rest,
    erase_keeps_pending_messages_unless_asked,
    a_dry_run_erases_nothing,
    an_erased_dead_letter_reaches_no_handler,
];

/// The text that must not remain anywhere.
const SECRET: &str = "alice@example.com";

async fn personal(db: &Db, state: &str) -> Uuid {
    let (state, key) = (format!("'{state}'"), format!("'{SECRET}'"));
    let errors = format!("'[{{\"attempt\":1,\"at\":1,\"text\":\"no mailbox {SECRET}\"}}]'");
    let headers = format!("'{{\"to\":\"{SECRET}\"}}'");
    let dedup_key = format!("'welcome {SECRET} {}'", Uuid::new_v4());
    let columns = [
        ("state", &*state),
        ("key", &key),
        ("errors", &errors),
        ("headers", &headers),
        ("dedup_key", &dedup_key),
    ];
    insert(db, SECRET, &columns).await
}

/// Counts the rows, in all tables, that contain the secret.
async fn secrets(db: &Db) -> i64 {
    let mut found = 0;
    for (table, columns) in [
        (
            "outbox",
            &["payload", "headers", "\"key\"", "dedup_key", "errors"][..],
        ),
        ("outbox_discarded", &["\"key\"", "errors"]),
        ("outbox_journal", &["\"key\"", "filter", "replaced"]),
    ] {
        for column in columns {
            let text = db.as_text(column);
            let sql = format!("SELECT count(*) FROM {table} WHERE {text} LIKE '%{SECRET}%'");
            found += db.scalar(&sql).await;
        }
    }
    found
}

async fn erase(db: &Db, waiting: bool, dry_run: bool) -> Erased {
    let erased = each!(db, pool => {
        let erase = db.outbox().operated_by("ann").erase(pool, TASK, SECRET);
        erase.waiting(waiting).dry_run(dry_run).await
    });
    erased.expect("erases")
}

async fn erase_removes_personal_data_and_keeps_the_rest(db: Db) {
    let (dead, kept) = (
        personal(&db, "dead").await,
        personal(&db, "delivered").await,
    );
    let (discarded, corrected) = (personal(&db, "dead").await, personal(&db, "dead").await);
    let other = insert(&db, "bob", &[("state", "'dead'"), ("key", "'bob'")]).await;
    each!(db, pool => {
        let outbox = db.outbox();
        outbox.dead_letters(pool).discard(discarded, "no use").await.expect("discards");
        outbox.dead_letters(pool).redrive_with(corrected, &Task::named("right")).await.expect("redrives");
    });
    // The filters that operators used are personal data too.
    let by_key = personal(&db, "dead").await;
    for by_its_key in [true, false] {
        let redriven = each!(db, pool => {
            let letters = db.outbox().dead_letters(pool);
            let letters = match by_its_key {
                true => letters.key(SECRET),
                false => letters.error_contains(SECRET),
            };
            letters.redrive_all().await
        });
        assert_eq!(redriven.expect("redrives"), 2);
        db.execute(&format!(
            "UPDATE outbox SET state = 'dead' WHERE state = 'pending' AND id <> {}",
            db.uuid(corrected)
        ))
        .await;
    }
    db.execute(&format!(
        "DELETE FROM outbox WHERE id = {}",
        db.uuid(by_key)
    ))
    .await;
    db.execute(&format!(
        "DELETE FROM outbox WHERE id = {}",
        db.uuid(corrected)
    ))
    .await;
    assert!(secrets(&db).await > 10);

    let erased = erase(&db, false, false).await;
    assert_eq!((erased.messages, erased.notes, erased.journal), (2, 1, 3));
    assert!(erased.left.is_empty());
    assert_eq!(secrets(&db).await, 0);
    for id in [dead, kept] {
        assert!(row(&db, id).await.key.is_none());
    }
    assert_eq!(row(&db, other).await.key.as_deref(), Some("bob"));
    let note = each!(db, pool => db.outbox().story(pool, discarded).await);
    let note = note.expect("a story").expect("the note is there");
    assert!(matches!(note.standing, Standing::Discarded { reason, .. } if reason == "no use"));
    let again = erase(&db, true, false).await;
    assert_eq!(again, Erased::default());
    let entries = each!(db, pool => db.outbox().journal(pool).limit(1).list().await);
    let entry = entries.expect("lists").remove(0);
    assert_eq!((&*entry.action, entry.count), ("erase", 6));
}

async fn erase_keeps_pending_messages_unless_asked(db: Db) {
    let waits = personal(&db, "pending").await;
    let erased = erase(&db, false, false).await;
    assert_eq!(erased.left, [waits]);
    assert!(secrets(&db).await > 0);
    let erased = erase(&db, true, false).await;
    assert_eq!((erased.discarded, erased.left), (1, Vec::new()));
    assert_eq!(secrets(&db).await, 0);
    assert!(db.row(waits).await.is_none());
    let story = each!(db, pool => db.outbox().story(pool, waits).await);
    let story = story.expect("a story").expect("there is a note");
    assert!(matches!(story.standing, Standing::Discarded { .. }));
}

async fn a_dry_run_erases_nothing(db: Db) {
    personal(&db, "dead").await;
    personal(&db, "pending").await;
    let before = secrets(&db).await;
    let would_be = erase(&db, true, true).await;
    assert_eq!((would_be.messages, would_be.discarded), (1, 1));
    assert_eq!(secrets(&db).await, before);
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_journal").await, 0);
}

async fn an_erased_dead_letter_reaches_no_handler(db: Db) {
    use outbox_tests::{Recorder, recorder::TASKS, relay};

    let id = personal(&db, "dead").await;
    erase(&db, false, false).await;
    let recorder = Recorder::succeeding();
    each!(db, pool => db.outbox().dead_letters(pool).redrive(id).await).expect("redrives");
    relay!(db, TASKS, recorder).drain().await.expect("drains");
    assert_eq!(row(&db, id).await.state, "dead");
    assert!(recorder.calls().is_empty());
}

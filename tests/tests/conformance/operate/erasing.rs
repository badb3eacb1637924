//! Erasing a customer's data: none of their personal data remains, and nobody else's data is removed.

use std::{assert_matches, time::Duration};

use outbox::operator::{Correction, Erased, MessageRef, Standing};
use outbox_tests::{
    Db, each, on_every_database,
    recorder::{TASK, Task},
    relay,
    team::{MAILER, SEARCH, Team},
    wait::millis,
};
use uuid::Uuid;

use crate::support::{drained, insert, row};

on_every_database![
    erase_removes_personal_data_and_keeps_the_rest,
    erase_keeps_pending_messages_unless_asked,
    a_dry_run_erases_nothing,
    a_short_key_erases_only_the_journal_entries_that_name_it,
    an_erased_dead_letter_reaches_no_handler,
    an_erased_dead_letter_can_only_be_discarded,
    an_erased_dead_letter_is_not_sealed_and_does_not_block_its_key,
    erase_reaches_the_copies_of_a_concurrent_fan_out,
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
            let letters = if by_its_key { letters.key(SECRET) } else { letters.error_contains(SECRET) };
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
    assert_eq!((erased.messages, erased.notes, erased.journal), (2, 1, 4));
    assert!(erased.left.is_empty());
    assert_eq!(secrets(&db).await, 0);
    for id in [dead, kept] {
        assert!(row(&db, id).await.key.is_none());
    }
    assert_eq!(row(&db, other).await.key.as_deref(), Some("bob"));
    let note = each!(db, pool => db.outbox().story(pool, discarded).await);
    let note = note.expect("a story").expect("the note is there");
    assert_matches!(note.standing, Standing::Discarded { reason, .. } if reason == "no use");
    let again = erase(&db, true, false).await;
    assert_eq!(again, Erased::default());
    let entries = each!(db, pool => db.outbox().journal(pool).limit(1).list().await);
    let entry = entries.expect("lists").remove(0);
    assert_eq!((&*entry.action, entry.count), ("erase", 7));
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
    assert_matches!(story.standing, Standing::Discarded { .. });
}

async fn a_short_key_erases_only_the_journal_entries_that_name_it(db: Db) {
    let outbox = db.outbox().operated_by("ann");
    for key in ["invoice-172", "invoice-7", "77", "7"] {
        db.publish(
            &Task::named("other")
                .publication()
                .dedup_key(key, Duration::ZERO),
        )
        .await;
        let mut tx = db.begin().await;
        let message = MessageRef::dedup_key::<Task>(key);
        outbox.cancel(message, &mut tx).await.expect("cancels");
        tx.commit().await;
    }
    for (key, dry_run, entries) in [("dedup_key", false, 0), ("7", true, 2), ("7", false, 2)] {
        let erased = each!(db, pool => outbox.erase(pool, TASK, key).dry_run(dry_run).await);
        assert_eq!(erased.expect("erases").journal, entries, "{key}");
    }
    let kept =
        "SELECT count(*) FROM outbox_journal WHERE filter LIKE '%172%' OR filter LIKE '%77%'";
    assert_eq!(db.scalar(kept).await, 2);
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
    use outbox_tests::{Recorder, recorder::TASKS};

    let id = personal(&db, "dead").await;
    erase(&db, false, false).await;
    let recorder = Recorder::succeeding();
    each!(db, pool => db.outbox().dead_letters(pool).redrive(id).await).expect("redrives");
    relay!(db, TASKS, recorder).drain().await.expect("drains");
    assert_eq!(row(&db, id).await.state, "dead");
    assert!(recorder.calls().is_empty());
}

async fn an_erased_dead_letter_can_only_be_discarded(db: Db) {
    let id = personal(&db, "dead").await;
    let other = insert(&db, "bob", &[("state", "'dead'"), ("key", "'bob'")]).await;
    erase(&db, false, false).await;
    let before = row(&db, id).await;
    let letters = || each!(db, pool => db.outbox().dead_letters(pool));
    let found = letters().find(id).await.expect("reads");
    assert!(found.expect("a dead letter").is_erased);
    for letter in letters().list().await.expect("lists") {
        assert_eq!(letter.is_erased, letter.id == id);
    }

    assert!(!letters().redrive(id).await.expect("asks"));
    let typed = letters().redrive_with(id, &Task::named("back")).await;
    assert!(!typed.expect("asks"));
    let moved = Correction::new().topic("lab.errand");
    assert!(!letters().redrive_corrected(id, moved).await.expect("asks"));
    let would_be = letters().redrive_all().dry_run(true).await;
    assert_eq!(would_be.expect("counts"), 1);
    assert_eq!(letters().redrive_all().await.expect("redrives"), 1);
    assert_eq!(row(&db, other).await.state, "pending");
    assert_eq!(row(&db, id).await, before);

    assert_eq!(letters().discard_all("erased").await.expect("discards"), 1);
}

async fn an_erased_dead_letter_is_not_sealed_and_does_not_block_its_key(db: Db) {
    // The lane and the hash of the key `42`.
    let hash = 0x07ee_7e07_b4b1_9223_i64.to_string();
    let columns = [
        ("state", "'dead'"),
        ("key", "'42'"),
        ("sealed", "TRUE"),
        ("lane", "5"),
        ("blocked_key", &*hash),
    ];
    insert(&db, "blocks", &columns).await;
    let erased = each!(db, pool => db.outbox().erase(pool, TASK, "42").await);
    assert_eq!(erased.expect("erases").messages, 1);
    let marked = "erased_at IS NOT NULL AND NOT sealed AND lane = 5 AND blocked_key = 0";
    assert_eq!(db.count(marked).await, 1);
}

async fn erase_reaches_the_copies_of_a_concurrent_fan_out(db: Db) {
    for router in [&MAILER, &SEARCH] {
        drained(&relay!(db, *router, Team::succeeding())).await;
    }
    // The relay fans out but does not deliver, so a missed copy stays in the table.
    each!(db, pool => db.outbox().pause_all(pool, None).await).expect("pauses");
    let relay = relay!(db, MAILER, Team::succeeding());
    for round in 0..30 {
        personal(&db, "pending").await;
        let erasing = async {
            tokio::time::sleep(millis(round)).await;
            erase(&db, true, false).await
        };
        let (_, erased) = tokio::join!(drained(&relay), erasing);
        assert!(erased.left.is_empty(), "round {round}: {erased:?}");
        assert_eq!(db.count("1 = 1").await, 0, "round {round}: {erased:?}");
    }
    assert_eq!(secrets(&db).await, 0);
}

//! A change affects at most what the operator has selected and confirmed, and a dry run refuses what the change would refuse.

use outbox_tests::{Db, on_every_database, wait::secs};

use crate::{command, outbox, run_with, settled, terminal::answering, waiting};

on_every_database! {
    all: [
        a_discard_spares_messages_that_die_during_the_question,
        a_discard_takes_no_new_dead_letters_in_place_of_confirmed_ones,
        a_cancel_spares_messages_that_are_published_during_the_question,
        a_complete_error_selects_only_itself,
        a_dry_run_refuses_what_the_redrive_refuses,
    ],
    servers: [a_change_that_leaves_locked_messages_says_so_and_fails],
}

const DISCARD: [&str; 6] = ["dead", "discard", "--topic", "job", "--reason", "tests"];

async fn dead(db: &Db, key: &str, error: &str, count: usize) {
    for _ in 0..count {
        settled(db, "dead", "job", key, error).await;
    }
}

async fn a_discard_spares_messages_that_die_during_the_question(db: Db) {
    dead(&db, "seen", "no", 3).await;
    let (code, shown) = answering(&db, &DISCARD, dead(&db, "late", "no", 20), "y\n").await;
    assert!(
        code == 0 && shown.contains("discard 3 messages?"),
        "{shown}"
    );
    assert!(shown.contains("the later messages of that key"), "{shown}");
    assert_eq!(db.count("\"key\" = 'late'").await, 20, "{shown}");
    assert_eq!(db.count("\"key\" = 'seen'").await, 0, "{shown}");
}

async fn a_discard_takes_no_new_dead_letters_in_place_of_confirmed_ones(db: Db) {
    dead(&db, "stays", "no", 1).await;
    dead(&db, "again", "no", 2).await;
    let die_again = async {
        // SQLite's clock counts milliseconds.
        tokio::time::sleep(secs(1) / 100).await;
        let sql = format!(
            "UPDATE outbox SET settled_at = {} WHERE \"key\" = 'again'",
            db.now()
        );
        db.execute(&sql).await;
    };
    let (_, shown) = answering(&db, &DISCARD, die_again, "y\n").await;
    assert!(shown.contains("1 message discarded"), "{shown}");
    assert!(
        shown.contains("2 confirmed messages were left out"),
        "{shown}"
    );
    assert_eq!(db.count("\"key\" = 'again'").await, 2);
}

async fn a_cancel_spares_messages_that_are_published_during_the_question(db: Db) {
    let seen = waiting(&db, "job", &db.ago(secs(60))).await;
    let publish = async {
        tokio::time::sleep(secs(1) / 100).await;
        // An earlier due time puts this message first.
        waiting(&db, "job", &db.ago(secs(600))).await;
    };
    let (_, shown) = answering(&db, &["cancel", "--topic", "job", "--all"], publish, "y\n").await;
    assert!(shown.contains("1 message cancelled"), "{shown}");
    let left = db.rows("1 = 1").await;
    assert!(left.len() == 1 && left[0].id != seen, "{shown}");
}

#[tokio::test]
async fn a_change_by_ids_spares_a_message_that_dies_during_the_question() {
    let db = Db::sqlite().await;
    let seen = settled(&db, "dead", "job", "a", "no").await.to_string();
    let late = waiting(&db, "job", db.now()).await.to_string();
    let die = async {
        db.execute("UPDATE outbox SET state = 'dead'").await;
    };
    let args = ["dead", "discard", &seen, &late, "--reason", "tests"];
    let (_, shown) = answering(&db, &args, die, "y\n").await;
    assert_eq!(db.count("state = 'dead'").await, 1, "{shown}");
    db.remove().await;
}

#[tokio::test]
async fn an_empty_filter_is_an_error() {
    let db = Db::sqlite().await;
    dead(&db, "a", "no luck", 1).await;
    for (filter, value) in [
        ("--error", ""),
        ("--error", " "),
        ("--with-reason", ""),
        ("--topic", ""),
        ("--key", ""),
    ] {
        let ran = outbox(
            &db,
            &[
                "dead", "discard", filter, value, "--reason", "cleanup", "--yes",
            ],
        )
        .await;
        assert!(
            ran.fails(2).contains("the value is empty"),
            "{}",
            ran.shown()
        );
    }
    assert_eq!(db.count("state = 'dead'").await, 1);
    db.remove().await;
}

async fn a_complete_error_selects_only_itself(db: Db) {
    for error in [
        "refused with PAY-402",
        "refused with PAY-503",
        "order 1 is gone",
        "order 2 is gone",
    ] {
        dead(&db, "a", error, 2).await;
    }
    for error in ["refused with PAY-402", "order 1 is gone"] {
        let args = [&DISCARD[..], &["--with-reason", error, "--yes"]].concat();
        assert_eq!(outbox(&db, &args).await.ok(), "2 messages discarded\n");
    }
}

async fn a_dry_run_refuses_what_the_redrive_refuses(db: Db) {
    let id = settled(&db, "dead", "job", "a", "no").await.to_string();
    waiting(&db, "taken", db.now()).await;
    db.execute("UPDATE outbox SET dedup_key = 'same'").await;
    for (option, value, input) in [
        ("--payload", "-", r#"{"name": 1, "number": 1,}"#),
        ("--headers", "-", r#"{"outbox-replaces": "1"}"#),
        ("--set-topic", "Not Valid", ""),
        ("--set-topic", "taken", ""),
    ] {
        let real = ["dead", "redrive", &id, option, value];
        let dry = [&real[..], &["--dry-run"]].concat();
        let dry = run_with(command(&db, &dry), &dry, input).await;
        let real = run_with(command(&db, &real), &real, input).await;
        assert_eq!(dry.fails(2), real.fails(2));
    }
    let valid = ["dead", "redrive", &id, "--set-topic", "free", "--dry-run"];
    outbox(&db, &valid).await.has("1 message would be redriven");
    assert_eq!(db.count("state = 'dead' AND topic = 'job'").await, 1);
}

#[tokio::test]
async fn a_purge_takes_no_new_dead_letters_in_place_of_confirmed_ones() {
    let db = Db::sqlite().await;
    dead(&db, "again", "no", 2).await;
    let die_again = async {
        tokio::time::sleep(secs(1) / 100).await;
        let sql = format!("UPDATE outbox SET settled_at = {}", db.now());
        db.execute(&sql).await;
    };
    let (_, shown) = answering(&db, &["purge", "--dead", "0s"], die_again, "y\n").await;
    assert!(shown.contains("0 messages purged"), "{shown}");
    assert_eq!(db.count("state = 'dead'").await, 2);
    db.remove().await;
}

async fn a_change_that_leaves_locked_messages_says_so_and_fails(db: Db) {
    dead(&db, "a", "no", 2).await;
    let id = db.uuid(settled(&db, "dead", "job", "a", "no").await);
    let mut other = db.begin().await;
    other
        .execute(&format!("UPDATE outbox SET attempts = 4 WHERE id = {id}"))
        .await;
    let redrive = ["dead", "redrive", "--all", "--yes"];
    let ran = outbox(&db, &redrive).await;
    assert_eq!(
        (ran.code, &*ran.out),
        (6, "2 messages redriven\n"),
        "{}",
        ran.shown()
    );
    assert!(
        ran.err.contains("1 message left to redrive"),
        "{}",
        ran.shown()
    );
    other.rollback().await;
    outbox(&db, &redrive).await.has("1 message redriven");
}

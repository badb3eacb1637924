//! Dead letters from plain SQL with an invalid topic or invalid headers, and their correction.

use std::collections::BTreeMap;

use outbox::operator::{Correction, DeadLetters, JournalEntry};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{TASK, TASKS},
    relay,
    wait::secs,
};
use uuid::Uuid;

use crate::support::{drained, in_state, insert, row};

on_every_database! {
    all: [
        a_row_with_an_invalid_topic_becomes_a_dead_letter_that_says_why,
        a_running_relay_dead_letters_a_row_with_an_invalid_topic,
        an_invalid_topic_is_not_mistaken_for_a_subscriber,
        a_corrected_topic_is_delivered_and_journaled,
        a_corrected_topic_keeps_the_delay,
        headers_that_are_not_strings_are_shown_and_can_be_corrected,
        an_invalid_correction_changes_nothing,
        a_redrive_lifts_the_expiry_and_keeps_the_position,
        a_filter_by_topic_includes_its_subscribers,
    ],
    sqlite: [a_topic_that_is_huge_or_not_text_becomes_a_dead_letter]
}

fn letters(db: &Db) -> DeadLetters {
    each!(db, pool => db.outbox().operated_by("ann").dead_letters(pool))
}

async fn last_entry(db: &Db) -> JournalEntry {
    let entries = each!(db, pool => db.outbox().journal(pool).limit(1).list().await);
    entries.expect("lists").remove(0)
}

/// Inserts a pending task with this topic.
async fn with_topic(db: &Db, topic: &str) -> Uuid {
    insert(db, "task", &[("topic", &*format!("'{topic}'"))]).await
}

/// Delivers what is due, and returns the record of the handler's calls.
async fn drain(db: &Db) -> Recorder {
    let recorder = Recorder::succeeding();
    drained(&relay!(db, TASKS, recorder)).await;
    recorder
}

async fn listed(db: &Db, topic: &str) -> Vec<(Uuid, String)> {
    let found = letters(db).topic(topic).list().await.expect("lists");
    let found = found.into_iter().map(|letter| (letter.id, letter.topic));
    let mut found: Vec<_> = found.collect();
    found.sort();
    found
}

async fn a_row_with_an_invalid_topic_becomes_a_dead_letter_that_says_why(db: Db) {
    let cases = [
        ("py.OrderPlaced", "it contains 'O'"),
        ("py.order:placed", "it contains ':'"),
        ("lab.task/12", "it contains '/'"),
        ("", "it is empty"),
        ("red\u{1b}[31m\nline", r"it contains '\u{1b}'"),
    ];
    let mut ids = Vec::new();
    for (topic, _) in cases {
        ids.push(with_topic(&db, topic).await);
    }
    let (good, unserved) = (
        with_topic(&db, TASK).await,
        with_topic(&db, "py.valid").await,
    );
    let recorder = drain(&db).await;
    assert_eq!((recorder.calls().len(), recorder.starts(good)), (1, 1));
    assert_eq!(row(&db, unserved).await.state, "pending");
    for (id, (topic, wrong)) in ids.into_iter().zip(cases) {
        let dead = row(&db, id).await;
        assert_eq!(dead.state, "dead", "{topic:?}");
        let error = dead.last_text();
        assert!(
            error.contains(wrong) && error.contains("--set-topic"),
            "{error}"
        );
        assert!(!error.contains(char::is_control), "{error:?}");
        assert_eq!(listed(&db, topic).await, [(id, topic.to_owned())]);
    }
    assert!(listed(&db, TASK).await.is_empty());
    assert_eq!(
        letters(&db).reasons().await.expect("counts").len(),
        cases.len()
    );
}

async fn a_running_relay_dead_letters_a_row_with_an_invalid_topic(db: Db) {
    let id = with_topic(&db, "py.OrderPlaced").await;
    let relay = relay!(db, TASKS, Recorder::succeeding()).spawn();
    in_state(&db, id, "dead").await;
    relay.shutdown().await.expect("stops");
}

async fn a_topic_that_is_huge_or_not_text_becomes_a_dead_letter(db: Db) {
    let mut ids = vec![with_topic(&db, &"a".repeat(100_000)).await];
    for topic in ["CAST(x'61ff' AS TEXT)", "'lab.task' || char(0) || 'x'"] {
        ids.push(insert(&db, "task", &[("topic", topic)]).await);
    }
    assert!(drain(&db).await.calls().is_empty());
    for id in ids {
        let dead = letters(&db).find(id).await.expect("reads");
        assert!(dead.expect("a dead letter").errors[0].text.len() < 500);
        let moved = letters(&db).redrive_corrected(id, Correction::new().topic(TASK));
        assert!(moved.await.expect("redrives"));
    }
    assert_eq!(drain(&db).await.calls().len(), 3);
}

async fn an_invalid_topic_is_not_mistaken_for_a_subscriber(db: Db) {
    let name = "lab.task@mailer";
    let id = with_topic(&db, name).await;
    drain(&db).await;
    assert_eq!(listed(&db, name).await, [(id, name.to_owned())]);
    assert!(listed(&db, TASK).await.is_empty());
    assert!(letters(&db).discard(id, "no use").await.expect("discards"));
    for table in ["outbox_discarded", "outbox_journal"] {
        let whole =
            format!("SELECT count(*) FROM {table} WHERE topic = '{name}' AND subscriber = ''");
        assert_eq!(db.scalar(&whole).await, 1, "{table}");
    }
    let notes = letters(&db).topic(name).discarded().await;
    assert_eq!(notes.expect("lists").len(), 1);
}

async fn a_corrected_topic_is_delivered_and_journaled(db: Db) {
    let id = with_topic(&db, "lab.Task").await;
    drain(&db).await;
    let moved = letters(&db).redrive_corrected(id, Correction::new().topic(TASK));
    assert!(moved.await.expect("redrives"));
    assert_eq!(drain(&db).await.starts(id), 1);
    let entry = last_entry(&db).await;
    assert_eq!(
        (&*entry.action, entry.topic.as_deref(), entry.message),
        ("correct", Some(TASK), Some(id))
    );
    assert_eq!(entry.filter.as_deref(), Some(r#"{"old_topic":"lab.Task"}"#));
    assert_eq!(entry.replaced, None);
}

async fn a_corrected_topic_keeps_the_delay(db: Db) {
    let later = db.ahead(secs(3_600));
    let columns = [("topic", "'lab.Task'"), ("available_at", &*later)];
    let id = insert(&db, "reminder", &columns).await;
    let due = row(&db, id).await.available_at;
    drain(&db).await;
    let moved = letters(&db).redrive_corrected(id, Correction::new().topic(TASK));
    assert!(moved.await.expect("redrives"));
    assert!(drain(&db).await.calls().is_empty());
    let waits = row(&db, id).await;
    assert_eq!((&*waits.state, waits.available_at), ("pending", due));
}

async fn headers_that_are_not_strings_are_shown_and_can_be_corrected(db: Db) {
    let headers = r#"'{"retries": 3, "to": "ann", "outbox-expires": 600}'"#;
    let id = insert(&db, "task", &[("headers", headers)]).await;
    assert!(drain(&db).await.calls().is_empty());
    let contents = each!(db, pool => db.outbox().contents(pool, id).await);
    let contents = contents.expect("reads").expect("the row is there");
    let shown = [("outbox-expires", "600"), ("retries", "3"), ("to", "ann")];
    let shown = shown.map(|(name, value)| (name.to_owned(), value.to_owned()));
    assert_eq!(contents.headers, BTreeMap::from(shown));
    assert_eq!(contents.non_string_headers, ["outbox-expires", "retries"]);
    let inspected = letters(&db).inspect(id).await.expect("reads");
    assert_eq!(inspected.expect("a dead letter").headers, contents.headers);

    let correction = Correction::new().headers(contents.headers);
    assert!(
        letters(&db)
            .redrive_corrected(id, correction)
            .await
            .expect("redrives")
    );
    let stored = row(&db, id).await.headers;
    assert_eq!(stored.as_deref(), Some(r#"{"retries":"3","to":"ann"}"#));
    assert_eq!(drain(&db).await.starts(id), 1);
    let filter = last_entry(&db).await.filter;
    assert_eq!(
        filter.as_deref(),
        Some(r#"{"new_headers":["retries","to"]}"#)
    );
}

async fn an_invalid_correction_changes_nothing(db: Db) {
    let dead = ("state", "'dead'");
    let plain = insert(&db, "plain", &[dead, ("dedup_key", "'once'")]).await;
    let copy = insert(&db, "copy", &[dead, ("subscriber", "'mailer'")]).await;
    let sealed = insert(&db, "sealed", &[dead, ("sealed", "TRUE")]).await;
    insert(
        &db,
        "first",
        &[("topic", "'lab.taken'"), ("dedup_key", "'once'")],
    )
    .await;
    let to = |topic: &str| Correction::new().topic(topic);
    let with = |name: &str, value: &str| to("lab.errand").headers([(name, value)]);
    for (id, correction, why) in [
        (plain, to("Still.Wrong"), "is not valid"),
        (plain, to("lab.task@mailer"), "is not valid"),
        (plain, to("lab.taken"), "same dedup key"),
        (plain, with("to", "a\0b"), "U+0000"),
        (plain, with("outbox-replaces", "0"), "reserved"),
        (plain, with("to", &"x".repeat(2 << 20)), "the limit is"),
        (plain, to("lab.errand").payload("{"), "not JSON"),
        (copy, to("lab.errand"), "subscriber's copy"),
        (sealed, to("lab.errand"), "sealed"),
    ] {
        let before = row(&db, id).await;
        let error = letters(&db).redrive_corrected(id, correction).await;
        let error = error.expect_err(why);
        assert!(
            error.is_invalid() && error.to_string().contains(why),
            "{error}"
        );
        assert_eq!(row(&db, id).await, before, "{why}");
    }
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_journal").await, 0);
}

async fn a_redrive_lifts_the_expiry_and_keeps_the_position(db: Db) {
    let (dead, long_ago) = (("state", "'dead'"), db.ago(secs(3_600)));
    let header = ("headers", r#"'{"outbox-expires": "1"}'"#);
    let by_header = insert(&db, "header", &[dead, header, ("created_at", &*long_ago)]).await;
    let columns = [
        dead,
        ("expires_from", &*long_ago),
        ("expires_after_ms", "1000"),
        ("on_expiry", "'dead'"),
    ];
    let by_columns = insert(&db, "columns", &columns).await;
    let columns = [
        dead,
        ("topic", "'lab.ordered'"),
        ("lane", "5"),
        ("blocked_key", "7"),
        ("available_at", &*long_ago),
    ];
    let in_lane = insert(&db, "lane", &columns).await;
    let position = row(&db, in_lane).await.available_at;

    assert_eq!(letters(&db).redrive_all().await.expect("redrives"), 3);
    assert_eq!(db.count("on_expiry = 'deliver'").await, 2);
    assert_eq!(
        db.count("lane = 5 AND blocked_key = 7 AND on_expiry IS NULL")
            .await,
        1
    );
    assert_eq!(row(&db, in_lane).await.available_at, position);
    let recorder = drain(&db).await;
    assert_eq!(
        (recorder.starts(by_header), recorder.starts(by_columns)),
        (1, 1)
    );
}

async fn a_filter_by_topic_includes_its_subscribers(db: Db) {
    let mut all = Vec::new();
    for (subscriber, name) in [
        ("''", TASK),
        ("'mailer'", "lab.task@mailer"),
        ("'(unnamed)'", "lab.task@"),
    ] {
        let id = insert(
            &db,
            "task",
            &[("state", "'dead'"), ("subscriber", subscriber)],
        )
        .await;
        all.push((id, name.to_owned()));
    }
    for (id, name) in &all[1..] {
        assert_eq!(listed(&db, name).await, [(*id, name.clone())]);
    }
    all.sort();
    assert_eq!(listed(&db, TASK).await, all);
    for (id, name) in &all {
        assert!(letters(&db).discard(*id, "no use").await.expect("discards"));
        assert_eq!(last_entry(&db).await.topic.as_ref(), Some(name));
    }
    for (name, count) in [(TASK, 3), ("lab.task@mailer", 1), ("lab.task@", 1)] {
        let notes = letters(&db).topic(name).discarded().await.expect("lists");
        let entries = each!(db, pool => db.outbox().journal(pool).topic(name).list().await);
        assert_eq!(
            (notes.len(), entries.expect("lists").len()),
            (count, count),
            "{name}"
        );
    }
}

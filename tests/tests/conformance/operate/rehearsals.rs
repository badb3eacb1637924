//! A rehearsal reports the stored messages that a router can't read, and changes nothing.

use std::sync::mpsc;

use outbox::{
    Router,
    relay::{Rehearsal, RehearsalGroup, RehearsalReport},
    sink::{Outgoing, SendsBytes, Sink},
};
use outbox_tests::{
    Db, each,
    keys::Keys,
    on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::{LONG, secs, within},
};
use sqlx::Executor as _;
use uuid::Uuid;

use crate::support::{drained, insert, insert_expired};

on_every_database! {
    all: [undelivered_rows_are_read_without_the_privilege_to_write],
    unpooled: [
        the_failures_match_the_dead_letters_of_a_relay,
        unread_messages_make_the_report_incomplete,
        chunks_and_the_report_are_bounded,
        large_payloads_after_thousands_of_small_ones_get_small_chunks,
        messages_published_during_a_rehearsal_are_skipped,
    ],
    sqlite: [
        a_row_that_appears_in_a_planned_chunk_displaces_no_other,
        rows_that_a_relay_would_never_claim_fail,
        the_report_omits_panic_texts_and_escapes_stored_text,
        older_tables_are_refused,
    ],
}

#[outbox::message(topic = "lab.parcel")]
struct ParcelV1 {
    kilos: u32,
}

#[outbox::message(topic = "lab.parcel", version = 2, from = ParcelV1, validate = has_weight)]
struct Parcel {
    grams: u32,
}

impl From<ParcelV1> for Parcel {
    fn from(ParcelV1 { kilos }: ParcelV1) -> Self {
        assert_ne!(kilos, 13, "secret");
        Self {
            grams: kilos * 1_000,
        }
    }
}

fn has_weight(parcel: &Parcel) -> Result<(), &'static str> {
    (parcel.grams > 0).then_some(()).ok_or("weighs nothing")
}

fn to_byte(parcel: &Parcel) -> Result<Vec<u8>, std::num::TryFromIntError> {
    Ok(vec![parcel.grams.try_into()?])
}

/// Another subscriber's type for the same topic.
#[outbox::message(topic = "lab.parcel", version = 2, from = none, role = reader)]
struct Label {
    city: String,
}

#[outbox::message(topic = "lab.picky", validate = refuse)]
struct Picky {
    number: u32,
}

fn refuse(picky: &Picky) -> Result<(), u32> {
    Err(picky.number)
}

#[outbox::handler]
async fn weigh(_: Parcel) {}

#[outbox::handler(subscriber = "labels", batch = 10)]
async fn print_labels(_: Vec<Label>) {}

#[outbox::handler]
async fn pick(_: Picky) {}

#[derive(Clone)]
struct Wire;

impl Sink for Wire {
    async fn deliver(&self, messages: Vec<Outgoing>) {
        messages.into_iter().for_each(Outgoing::ack);
    }
}

impl SendsBytes for Wire {}

static PARCELS: Router<Wire> = outbox::router![
    weigh,
    print_labels,
    pick,
    Parcel => Wire(subscriber = "wire", encode = to_byte, content_type = "x/byte"),
    "lab.untyped" => Wire
];

fn rehearsal<S>(db: &Db, router: &Router<S>) -> Rehearsal {
    each!(db, pool => router.rehearse(pool)).outbox(&db.outbox())
}

async fn run(rehearsal: Rehearsal) -> RehearsalReport {
    within(LONG * 4, rehearsal.into_future())
        .await
        .expect("rehearses")
}

fn totals(report: &RehearsalReport) -> [u64; 3] {
    [report.passed, report.failed, report.unread]
}

fn ids(groups: &[RehearsalGroup]) -> Vec<Uuid> {
    groups.iter().flat_map(|group| group.ids.clone()).collect()
}

async fn store(db: &Db, topic: &str, version: u32, payload: &str) {
    db.execute(&format!(
        "INSERT INTO outbox (topic, version, payload) VALUES ('{topic}', {version}, '{payload}')"
    ))
    .await;
}

async fn rehearse_read_only(db: &Db) -> RehearsalReport {
    match db {
        Db::Postgres(_) if db.pooled() => run(rehearsal(db, &TASKS)).await,
        Db::Postgres(inner) => {
            let role = format!("{}_reader", inner.name());
            db.execute(&format!(
                "CREATE ROLE {role} LOGIN; GRANT SELECT ON outbox, outbox_history TO {role}"
            ))
            .await;
            let reader = db.as_role(&role);
            let report = run(rehearsal(&reader, &TASKS)).await;
            db.execute("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
                .await;
            let hidden = rehearsal(&reader, &TASKS).await;
            assert!(hidden.expect_err("hidden rows must not pass").is_config());
            db.execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
                .await;
            report
        }
        Db::Mysql(_) | Db::Sqlite(_) => {
            let reader = db.another_pool(1).await;
            let sql = db.pick(
                "",
                "SET SESSION TRANSACTION READ ONLY",
                "PRAGMA query_only = ON",
            );
            each!(reader, pool => pool.execute(sql).await.map(drop)).expect("forbids writes");
            run(rehearsal(&reader, &TASKS)).await
        }
    }
}

async fn undelivered_rows_are_read_without_the_privilege_to_write(db: Db) {
    assert!(run(rehearsal(&db, &TASKS)).await.is_clean());
    let later = db.ahead(secs(3_600));
    // A task with an empty name is invalid.
    let invalid = [
        insert(&db, "", &[]).await,
        insert(&db, "", &[("available_at", &later)]).await,
        insert(&db, "", &[("created_at", &later)]).await,
        insert(&db, "", &[("state", "'dead'")]).await,
        insert_expired(&db, "").await,
        insert(&db, "", &[("state", "'dead'")]).await,
    ];
    insert(&db, "valid", &[]).await;
    insert(&db, "", &[("state", "'delivered'")]).await;
    insert(&db, "", &[("state", "'dead'"), ("erased_at", db.now())]).await;

    let report = rehearse_read_only(&db).await;
    assert_eq!(totals(&report), [1, 6, 0], "{report}");
    assert!(!report.is_clean());
    let first: Vec<_> = invalid[..5].iter().map(Uuid::to_string).collect();
    let expected = [
        "rehearsal failed: 1 readable, 6 would fail, 0 not read",
        "",
        "would fail:",
        "  lab.task v1: payload is invalid: `name`: length is lower than 1",
        &format!(
            "    6 messages (2 already dead): {} and 1 more",
            first.join(", ")
        ),
    ];
    assert_eq!(report.to_string(), expected.join("\n"));
}

async fn the_failures_match_the_dead_letters_of_a_relay(db: Db) {
    for (topic, version, payload) in [
        ("lab.parcel", 2, r#"{"grams":1,"city":"Oslo"}"#),
        ("lab.parcel", 2, r#"{"grams":1}"#),
        ("lab.parcel", 2, r#"{"grams":"secret","city":"Oslo"}"#),
        ("lab.parcel", 2, r#"{"grams":256,"city":"Oslo"}"#),
        ("lab.parcel", 1, r#"{"kilos":0}"#),
        ("lab.untyped", 1, "[]"),
        ("lab.untyped", 1, r#"{"outbox-record":{"reason":"no id"}}"#),
    ] {
        store(&db, topic, version, payload).await;
    }
    let before = run(rehearsal(&db, &PARCELS)).await;
    assert_eq!(totals(&before), [2, 5, 0], "{before}");
    assert!(!format!("{before:?}").contains("secret"), "{before}");

    assert_eq!(drained(&relay!(db, PARCELS, Wire)).await.dead, 7);
    let after = run(rehearsal(&db, &PARCELS)).await;
    assert_eq!(totals(&after), [0, 8, 0], "{after}");
    let predictions = |report: &RehearsalReport| {
        let groups = report.failed_groups.iter().cloned();
        let mut all: Vec<_> = groups
            .map(|group| (group.subscriber, group.version, group.reason))
            .collect();
        all.sort();
        all
    };
    assert_eq!(predictions(&before), predictions(&after));
    for group in &after.failed_groups {
        let row = db.row(group.ids[0]).await.expect("is stored");
        match (group.subscriber.as_deref(), group.version) {
            // `Label` has `from = none`, so the relay leaves this copy waiting.
            (Some("labels"), 1) => assert_eq!(row.state, "pending"),
            _ => assert_eq!(row.last_text(), group.reason),
        }
    }
}

async fn unread_messages_make_the_report_incomplete(db: Db) {
    let sealing = Keys::named("old").outbox(&db);
    let unread = [
        insert(&db, "a", &[("topic", "'lab.other'")]).await,
        db.publish_to(&sealing, &Task::named("b")).await.id,
        insert(&db, "c", &[("subscriber", "'gone'")]).await,
    ];
    for outbox in [db.outbox(), Keys::named("new").outbox(&db)] {
        let report = run(rehearsal(&db, &TASKS).outbox(&outbox)).await;
        assert_eq!(ids(&report.unread_groups), unread, "{report}");
        assert!(!report.is_clean());
        assert!(report.to_string().starts_with("rehearsal incomplete"));
    }
    let report = run(rehearsal(&db, &TASKS).outbox(&sealing)).await;
    assert_eq!(totals(&report), [1, 0, 2], "{report}");
}

async fn chunks_and_the_report_are_bounded(db: Db) {
    let with_progress = async || {
        let (sender, progress) = mpsc::channel();
        let record = move |messages| sender.send(messages).expect("is received");
        let report = run(rehearsal(&db, &PARCELS).on_progress(record)).await;
        (report, Vec::from_iter(progress.try_iter()))
    };
    let text = db.pick(
        "to_json(repeat('x', 2200000))",
        "JSON_QUOTE(REPEAT('x', 2200000))",
        "json_quote(hex(zeroblob(1100000)))",
    );
    db.execute(&format!(
        "INSERT INTO outbox (topic, payload) SELECT 'lab.large', {text} FROM {}",
        db.numbers(2)
    ))
    .await;
    assert_eq!(with_progress().await.1, [1, 2]);

    db.execute("DELETE FROM outbox").await;
    db.insert_tasks("lab.picky", 1_010).await;
    let (report, progress) = with_progress().await;
    assert_eq!(progress, [1_000, 1_010]);
    let counts = report.failed_groups.iter().map(|group| group.count);
    assert_eq!(Vec::from_iter(counts), [vec![1; 20], vec![990]].concat());
    assert_eq!(report.failed_groups[20].reason, "other reasons");

    db.execute(&format!(
        "INSERT INTO outbox (topic, version, payload) SELECT 'lab.other', number, '{{}}' FROM {}",
        db.numbers(1_001)
    ))
    .await;
    let report = run(rehearsal(&db, &PARCELS).error_text(|_| "masked".to_owned())).await;
    assert_eq!(totals(&report), [0, 1_010, 1_001]);
    assert_eq!(
        (report.failed_groups.len(), report.unread_groups.len()),
        (1, 1_000)
    );
    assert!(report.is_truncated);
}

async fn large_payloads_after_thousands_of_small_ones_get_small_chunks(db: Db) {
    db.insert_tasks("lab.small", 3_000).await;
    let text = db.pick(
        "to_json(repeat('x', 1048000))",
        "JSON_QUOTE(REPEAT('x', 1048000))",
        "json_quote(hex(zeroblob(524000)))",
    );
    for n in 0..12 {
        let id = db.uuid(Uuid::from_u128(u128::MAX - n));
        db.execute(&format!(
            "INSERT INTO outbox (id, topic, payload) VALUES ({id}, 'lab.large', {text})"
        ))
        .await;
    }
    let (sender, progress) = mpsc::channel();
    let record = move |messages| sender.send(messages).expect("is received");
    let _ = run(rehearsal(&db, &PARCELS).on_progress(record)).await;
    assert_eq!(
        Vec::from_iter(progress.try_iter()),
        [1_000, 2_000, 3_000, 3_004, 3_008, 3_012]
    );
}

async fn messages_published_during_a_rehearsal_are_skipped(db: Db) {
    // Every generated id falls between the first chunk and the last row.
    let ids = (0..1_000)
        .chain([u128::MAX])
        .map(|id| db.uuid(Uuid::from_u128(id)));
    let rows: Vec<_> = ids
        .map(|id| format!("({id}, 'lab.untyped', '1')"))
        .collect();
    db.execute(&format!(
        "INSERT INTO outbox (id, topic, payload) VALUES {}",
        rows.join(", ")
    ))
    .await;
    let (publisher, runtime) = (db.clone(), tokio::runtime::Handle::current());
    let publish = move |_| {
        tokio::task::block_in_place(|| runtime.block_on(publisher.publish(&Task::named("new"))));
    };
    let report = run(rehearsal(&db, &PARCELS).on_progress(publish)).await;
    assert_eq!(totals(&report), [1_001, 0, 0], "{report}");
    assert_eq!(db.count("topic = 'lab.task'").await, 2);
}

async fn a_row_that_appears_in_a_planned_chunk_displaces_no_other(db: Db) {
    let row = |id, payload: &str| {
        let id = db.uuid(Uuid::from_u128(id));
        format!(
            "INSERT OR IGNORE INTO outbox (id, topic, payload, created_at) VALUES ({id}, 'lab.other', {payload}, 0)"
        )
    };
    // The first row exceeds the size of a chunk, so the second chunk is planned before the first is read.
    db.execute(&row(1, "json_quote(hex(zeroblob(2200000)))"))
        .await;
    db.execute(&row(3, "'{}'")).await;
    let (late, writer, runtime) = (
        row(2, "'{}'"),
        db.clone(),
        tokio::runtime::Handle::current(),
    );
    let write = move |_| {
        tokio::task::block_in_place(|| runtime.block_on(writer.execute(&late)));
    };
    let report = run(rehearsal(&db, &TASKS).on_progress(write)).await;
    assert_eq!(ids(&report.unread_groups), [1, 2, 3].map(Uuid::from_u128));
}

async fn rows_that_a_relay_would_never_claim_fail(db: Db) {
    let tenant = insert(&db, "a", &[("share", "3")]).await;
    let blocked = insert(&db, "b", &[("lane", "1"), ("blocked_key", "16")]).await;
    let newer = db
        .publish_to(&Keys::named("old").outbox(&db), &Task::named("c"))
        .await
        .id;
    db.execute("UPDATE outbox SET version = 2 WHERE sealed")
        .await;
    let report = run(rehearsal(&db, &TASKS)).await;
    assert_eq!(
        ids(&report.failed_groups),
        [tenant, blocked, newer],
        "{report}"
    );
    let report = run(rehearsal(&db, &TASKS).tenants("lab.task")).await;
    assert_eq!(ids(&report.failed_groups), [blocked, newer], "{report}");

    db.execute(r#"UPDATE outbox SET topic = 'lab.account', payload = '{"account":"a","number":1}' WHERE version = 1"#).await;
    let report = run(rehearsal(&db, &outbox_tests::accounts::ACCOUNTS)).await;
    assert_eq!(totals(&report), [2, 0, 1], "{report}");
}

async fn the_report_omits_panic_texts_and_escapes_stored_text(db: Db) {
    store(&db, "lab.parcel", 1, r#"{"kilos":13}"#).await;
    store(&db, "a\u{1b}[2J\n\u{202e}", 1, "{}").await;
    db.execute(
        "INSERT INTO outbox (topic, payload) VALUES ('lab.untyped', CAST(x'22ff22' AS TEXT))",
    )
    .await;
    let report = run(rehearsal(&db, &PARCELS).on_progress(|_| panic!("secret"))).await;
    assert_eq!(totals(&report), [0, 2, 1], "{report}");
    let text = report.to_string();
    for part in ["payload panicked", "not UTF-8", r"a\u{1b}[2J\n\u{202e} v1"] {
        assert!(text.contains(part), "{text}");
    }
    assert!(!text.contains("secret"), "{text}");
}

async fn older_tables_are_refused(db: Db) {
    db.execute("DELETE FROM outbox_history WHERE version > 6")
        .await;
    for error in [
        rehearsal(&db, &TASKS).await.expect_err("is refused"),
        each!(db, pool => db.outbox().inventory(pool).await).expect_err("is refused"),
    ] {
        assert!(error.is_schema_mismatch(), "{error}");
        assert!(error.to_string().contains("have format 6"), "{error}");
    }
}

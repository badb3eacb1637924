//! Oversized headers and invalid Unicode are refused before any SQL.

use outbox::Outbox;
use outbox_tests::{Db, each, on_every_database, recorder::Task};
use serde_json::value::RawValue;

use crate::support::insert;

on_every_database! {
    all: [
        headers_over_the_limit_are_refused,
        a_lone_surrogate_is_refused,
        a_correction_with_a_lone_surrogate_is_refused,
    ],
}

async fn headers_over_the_limit_are_refused(db: Db) {
    let limited = |bytes| db.outbox_builder().max_headers(bytes).build();
    assert!(limited(0).expect_err("no header fits").is_config());
    let (small, large) = (
        limited(20).expect("a limit"),
        limited(2 << 20).expect("a limit"),
    );
    let task = Task::named("one");
    let mut tx = db.begin().await;
    // `{"h":""}` has 8 bytes.
    let cases: [(&Outbox, usize, bool); 5] = [
        (&db.outbox(), 1 << 20, false),
        (&db.outbox(), 100_000, true),
        (&large, 1 << 20, true),
        (&small, 13, false),
        (&small, 12, true),
    ];
    for (outbox, bytes, fits) in cases {
        let publication = task.publication().header("h", "x".repeat(bytes));
        let published = outbox.publish(&publication, &mut tx).await;
        assert_eq!(published.is_ok(), fits, "{bytes} bytes: {published:?}");
        if let Err(error) = published {
            let text = error.to_string();
            assert!(
                error.is_too_large() && text.contains("max_headers") && !text.contains("xx"),
                "{text}"
            );
        }
    }
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 3);
}

#[outbox::message(topic = "lab.raw")]
struct Raw {
    value: Box<RawValue>,
}

const LONE: [&str; 7] = [
    r#""\ud800""#,
    r#""\uDC00""#,
    r#""\ud83d\u0041""#,
    r#""\ud83d\ud83d\udc1a""#,
    r#""\udc1a\ud83d""#,
    r#"["\ud83d","\udc1a"]"#,
    r#"{"\\\udfff":1}"#,
];

async fn a_lone_surrogate_is_refused(db: Db) {
    let raw = |json: &str| Raw {
        value: RawValue::from_string(json.to_owned()).expect("JSON"),
    };
    let mut tx = db.begin().await;
    for json in LONE {
        let error = db
            .outbox()
            .publish(&raw(json), &mut tx)
            .await
            .expect_err(json);
        assert!(
            error.is_invalid() && error.to_string().contains("lone surrogate"),
            "{json}: {error}"
        );
    }
    for json in [
        r#""\ud83d\uDC1A\ud83d\udc1a""#,
        r#""\\ud800""#,
        r#""\ud7ff\ue000""#,
    ] {
        db.outbox().publish(&raw(json), &mut tx).await.expect(json);
    }
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 3);
}

async fn a_correction_with_a_lone_surrogate_is_refused(db: Db) {
    let id = insert(&db, "dead", &[("state", "'dead'")]).await;
    for json in LONE {
        let redriven =
            each!(db, pool => db.outbox().dead_letters(pool).redrive_with_json(id, json).await);
        let error = redriven.expect_err(json);
        assert!(
            error.is_invalid() && error.to_string().contains("lone surrogate"),
            "{json}: {error}"
        );
    }
    assert_eq!(db.count("state = 'dead'").await, 1);
}

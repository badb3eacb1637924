//! A topic's problems, a message's allowed actions, a key's blocker, and the reasons of dead letters.

use outbox::operator::{BlockerState, MessageAction, Obstacle, Problem};
use outbox_tests::{Db, each, on_every_database, wait::secs};

use crate::support::insert;

on_every_database![
    a_reason_ignores_ids_and_selects_exactly_its_group,
    a_blocked_key_reports_the_state_of_its_blocker,
    problems_and_allowed_actions_follow_the_state,
];

/// The value of `blocked_key` for the key `a`, whose lane is 1.
const HASH: &str = "-5808556873153909620";

fn errors(text: &str) -> String {
    format!(r#"'[{{"attempt":1,"at":0,"text":"{text}"}}]'"#)
}

async fn a_reason_ignores_ids_and_selects_exactly_its_group(db: Db) {
    // More near misses than one statement reads. The matches are both older and newer.
    db.insert_tasks("lab.task", 210).await;
    db.execute(&format!(
        "UPDATE outbox SET state = 'dead', settled_at = {}, errors = {}",
        db.ago(secs(3_600)),
        errors("order 1: HTTP 404, twice")
    ))
    .await;
    for (error, age) in [
        ("order 7: HTTP 404", 7_200),
        ("order 8: HTTP 404", 7_200),
        ("order 500: HTTP 404", 60),
        ("order 7: HTTP 500", 60),
    ] {
        let (errors, at) = (errors(error), db.ago(secs(age)));
        let columns = [
            ("state", "'dead'"),
            ("errors", &*errors),
            ("settled_at", &*at),
        ];
        insert(&db, "task", &columns).await;
    }
    let letters = || each!(db, pool => db.outbox().dead_letters(pool));
    let reason = "order <id>: HTTP 404";
    let reasons = letters().reasons().await.expect("counts");
    assert_eq!(
        Vec::from_iter(
            reasons
                .iter()
                .map(|reason| (reason.error.as_deref(), reason.count))
        ),
        [
            (Some("order 1: HTTP 404, twice"), 210),
            (Some(reason), 3),
            (Some("order 7: HTTP 500"), 1)
        ]
    );
    let listed = letters().error_contains(reason).list().await;
    assert_eq!(listed.expect("lists").len(), 3);

    let group = || letters().topic("lab.task").with_reason(reason);
    let counted = group().redrive_all().dry_run(true).await;
    assert_eq!(counted.expect("counts"), 3);
    assert_eq!(group().redrive_all().limit(1).await.expect("redrives"), 1);
    assert_eq!(group().discard_all("gone").await.expect("discards"), 2);
    assert_eq!(db.count("state = 'dead'").await, 211);
}

async fn a_blocked_key_reports_the_state_of_its_blocker(db: Db) {
    db.execute("INSERT INTO outbox_topics (topic, ordered, order_group) VALUES ('placed', true, 'orders'), ('paid', true, 'orders')").await;
    let mut ids = Vec::new();
    for (topic, age) in [("'placed'", 7_200), ("'paid'", 60)] {
        let at = db.ago(secs(age));
        let columns = [
            ("topic", topic),
            ("key", "'a'"),
            ("lane", "1"),
            ("blocked_key", HASH),
            ("available_at", &*at),
        ];
        ids.push(insert(&db, "a", &columns).await);
    }
    let state = || async {
        let keys = each!(db, pool => db.outbox().blocked_keys(pool, "paid").await);
        let key = keys.expect("lists").pop().expect("a blocked key");
        assert_eq!((key.id, key.blocker.id), (ids[1], ids[0]));
        key.blocker.state
    };
    assert_eq!(state().await, BlockerState::Unrouted);
    each!(db, pool => db.outbox().pause(pool, "placed", None).await).expect("pauses");
    assert_eq!(state().await, BlockerState::Paused);
    db.execute("UPDATE outbox SET state = 'dead' WHERE topic = 'placed'")
        .await;
    assert_eq!(state().await, BlockerState::Dead);
}

async fn problems_and_allowed_actions_follow_the_state(db: Db) {
    use MessageAction::{Cancel, Discard, Redrive, RunNow};

    let (past, future) = (db.ago(secs(3_600)), db.ahead(secs(3_600)));
    let (due, delayed) = (("available_at", &*past), ("available_at", &*future));
    let (dead, erased) = (("state", "'dead'"), ("erased_at", &*past));
    for (columns, allowed, refused, obstacle) in [
        (vec![due], Cancel, RunNow, Obstacle::AlreadyDue),
        (vec![delayed], RunNow, Redrive, Obstacle::NotDead),
        (
            vec![delayed, ("lane", "1")],
            Cancel,
            RunNow,
            Obstacle::Ordered,
        ),
        (vec![dead], Redrive, Cancel, Obstacle::Dead),
        (vec![dead, erased], Discard, Redrive, Obstacle::Erased),
    ] {
        let id = insert(&db, "task", &columns).await;
        let story = each!(db, pool => db.outbox().story(pool, id).await);
        let story = story.expect("reads").expect("a message");
        assert!(story.allows(allowed), "{story:?}");
        assert_eq!(story.obstacle(refused), Some(obstacle));
    }
    let stats = each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    assert_eq!(
        stats.topics()[0].problems(),
        [Problem::Unrouted, Problem::Dead]
    );
}

//! The journal records each change by an operator, in the same transaction as the change.

use std::time::Duration;

use outbox::{Outbox, operator::JournalEntry};
use outbox_tests::{
    Db, each, on_every_database,
    recorder::{TASK, Task},
    wait::secs,
};
use sqlx::{SqlitePool, sqlite::SqliteConnectOptions};
use uuid::Uuid;

use crate::support::{insert, row};

on_every_database! {
    all: [
        each_change_is_journaled,
        a_long_change_is_one_entry,
        a_payload_that_is_replaced_is_kept,
        a_change_that_can_not_be_journaled_is_not_made,
        a_change_whose_entry_fails_is_not_reported_as_made,
        the_journal_has_a_retention_of_its_own,
    ],
    // The pooler uses one role for all connections.
    direct: [journaling_needs_only_the_insert_privilege]
}

async fn dead(db: &Db, name: &str) -> Uuid {
    insert(db, name, &[("state", "'dead'"), ("key", "'7'")]).await
}

async fn journal(db: &Db) -> Vec<JournalEntry> {
    each!(db, pool => db.outbox().journal(pool).list().await).expect("lists")
}

async fn actions(db: &Db) -> Vec<String> {
    let entries = journal(db).await;
    entries.into_iter().map(|entry| entry.action).collect()
}

fn ann(db: &Db) -> Outbox {
    db.outbox().operated_by("ann").because("ticket 7")
}

async fn each_change_is_journaled(db: Db) {
    let (one, two) = (dead(&db, "one").await, dead(&db, "two").await);
    each!(db, pool => {
        let outbox = ann(&db);
        assert!(outbox.pause(pool, TASK, Some("a release")).await.expect("pauses"));
        assert!(!outbox.pause(pool, TASK, None).await.expect("pauses"));
        assert!(outbox.resume(pool, TASK).await.expect("resumes"));
        outbox.contents(pool, one).await.expect("looks").expect("it is there");
        assert!(outbox.dead_letters(pool).redrive(one).await.expect("redrives"));
        assert!(!outbox.dead_letters(pool).redrive(one).await.expect("redrives"));
        assert!(outbox.dead_letters(pool).discard(two, "paid by hand").await.expect("discards"));
        outbox.purge(pool).discarded(Duration::ZERO).run().await.expect("purges");
    });
    let mut tx = db.begin().await;
    let cancelled = ann(&db).cancel(one, &mut tx).await.expect("cancels");
    assert_eq!(cancelled, outbox::operator::Cancellation::Cancelled);
    tx.commit().await;
    let mut tx = db.begin().await;
    db.outbox()
        .cancel(one, &mut tx)
        .await
        .expect("a program's own");
    tx.commit().await;
    let entries = journal(&db).await;
    let told: Vec<_> = entries
        .iter()
        .map(|entry| {
            (
                &*entry.action,
                entry.topic.as_deref(),
                entry.message,
                entry.reason.as_deref(),
            )
        })
        .collect();
    let ticket = Some("ticket 7");
    assert_eq!(
        told,
        [
            ("cancel", None, Some(one), ticket),
            ("purge", None, None, ticket),
            ("discard", Some(TASK), Some(two), Some("paid by hand")),
            ("redrive", Some(TASK), Some(one), ticket),
            ("look", Some(TASK), Some(one), ticket),
            ("resume", Some(TASK), None, ticket),
            ("pause", Some(TASK), None, Some("a release")),
        ]
    );
    assert!(
        entries
            .iter()
            .all(|entry| entry.operator.as_deref() == Some("ann") && entry.count == 1)
    );
    assert_eq!(
        entries[1].filter.as_deref(),
        Some(r#"{"discarded_seconds":0}"#)
    );

    let of = |query: fn(outbox::operator::Journal, Uuid) -> outbox::operator::Journal| {
        let db = db.clone();
        async move {
            let entries = each!(db, pool => query(db.outbox().journal(pool), one).list().await);
            entries.expect("lists").len()
        }
    };
    assert_eq!(of(|journal, one| journal.message(one)).await, 3);
    // The two entries without a topic may concern any topic.
    assert_eq!(of(|journal, _| journal.topic(TASK)).await, 7);
    assert_eq!(of(|journal, _| journal.topic("lab.errand")).await, 2);
    let rest =
        each!(db, pool => db.outbox().journal(pool).before(&entries[4]).limit(1).list().await);
    assert_eq!(rest.expect("lists"), entries[5..6]);
}

async fn a_long_change_is_one_entry(db: Db) {
    for _ in 0..500 {
        dead(&db, "many").await;
    }
    each!(db, pool => {
        let letters = ann(&db).dead_letters(pool).topic(TASK).key("7").error_contains("");
        assert!(letters.redrive_all().await.expect_err("an empty filter").is_config());
        let letters = ann(&db).dead_letters(pool).topic(TASK).key("7");
        assert_eq!(letters.redrive_all().dry_run(true).await.expect("counts"), 500);
        assert!(journal(&db).await.is_empty(), "nothing was changed");
        let letters = ann(&db).dead_letters(pool).topic(TASK).key("7").younger_than(secs(3_600));
        let redrive = || ann(&db).dead_letters(pool).topic(TASK).redrive_all();
        let plan = redrive().plan().await.expect("counts");
        let mut run = letters.redrive_all().per_second(100_000).confirmed(plan);
        let entry = run.journal_entry().expect("an id");
        assert_eq!(run.await.expect("redrives"), 500);
        let progress = redrive().progress(plan, entry).await.expect("reads");
        assert_eq!((progress.changed, progress.left), (Some(500), 0));
    });
    let entries = journal(&db).await;
    assert_eq!(entries.len(), 1, "{entries:?}");
    assert_eq!(
        (entries[0].count, entries[0].key.as_deref()),
        (500, Some("7"))
    );
    assert_eq!(
        entries[0].filter.as_deref(),
        Some(r#"{"younger_than_seconds":3600}"#)
    );
}

async fn a_payload_that_is_replaced_is_kept(db: Db) {
    let id = dead(&db, "wrong").await;
    each!(db, pool => {
        let letters = ann(&db).dead_letters(pool);
        assert!(letters.redrive_with(id, &Task::named("right")).await.expect("redrives"));
    });
    let entries = journal(&db).await;
    let [entry] = &entries[..] else {
        panic!("{entries:?}");
    };
    assert_eq!(
        (&*entry.action, entry.key.as_deref()),
        ("correct", Some("7"))
    );
    assert_eq!(
        entry.replaced.as_deref(),
        Some(r#"{"name":"wrong","number":0}"#)
    );
    assert!(
        !format!("{entry:?}").contains("wrong"),
        "payloads stand in no log"
    );
}

async fn a_change_that_can_not_be_journaled_is_not_made(db: Db) {
    let id = dead(&db, "stays").await;
    db.execute("DROP TABLE outbox_journal").await;
    each!(db, pool => {
        let outbox = ann(&db);
        outbox.dead_letters(pool).redrive(id).await.expect_err("there is no journal");
        outbox.dead_letters(pool).discard(id, "").await.expect_err("there is no journal");
        outbox.dead_letters(pool).redrive_all().await.expect_err("there is no journal");
        outbox.pause(pool, TASK, None).await.expect_err("there is no journal");
        outbox.contents(pool, id).await.expect_err("there is no journal");
        assert_eq!(row(&db, id).await.state, "dead");
        assert!(outbox.stats(pool).await.expect("statistics").paused.is_empty());

        // An older program, which sets no operator name.
        let outbox = db.outbox();
        assert!(outbox.pause(pool, TASK, None).await.expect("pauses"));
        outbox.dead_letters(pool).inspect(id).await.expect("looks").expect("it is there");
        assert!(outbox.dead_letters(pool).redrive(id).await.expect("redrives"));
        assert_eq!(row(&db, id).await.state, "pending");
    });
}

/// A change may be missing from the journal only if the program has no access to the journal.
async fn a_change_whose_entry_fails_is_not_reported_as_made(db: Db) {
    let id = dead(&db, "stays").await;
    let trigger = "CREATE TRIGGER fails BEFORE INSERT ON outbox_journal";
    db.execute(&match &db {
        Db::Postgres(_) => format!(
            "CREATE FUNCTION fails() RETURNS trigger LANGUAGE plpgsql AS \
             $$ BEGIN RAISE 'deadlock' USING ERRCODE = '40P01'; END $$; \
             {trigger} FOR EACH ROW EXECUTE FUNCTION fails()"
        ),
        Db::Mysql(_) => format!(
            "{trigger} FOR EACH ROW SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213, MESSAGE_TEXT = 'deadlock'"
        ),
        Db::Sqlite(_) => format!("{trigger} BEGIN SELECT RAISE(ABORT, 'deadlock'); END"),
    })
    .await;
    each!(db, pool => {
        let outbox = db.outbox();
        outbox.dead_letters(pool).redrive(id).await.expect_err("a deadlock");
        outbox.dead_letters(pool).discard(id, "").await.expect_err("a deadlock");
        outbox.pause(pool, TASK, None).await.expect_err("a deadlock");
        assert_eq!(row(&db, id).await.state, "dead");
        assert!(outbox.stats(pool).await.expect("statistics").paused.is_empty());
    });
}

async fn the_journal_has_a_retention_of_its_own(db: Db) {
    each!(db, pool => {
        let outbox = ann(&db);
        outbox.pause(pool, TASK, None).await.expect("pauses");
        let old = format!("UPDATE outbox_journal SET at = {}", db.ago(secs(3_600)));
        db.execute(&old).await;
        outbox.resume(pool, TASK).await.expect("resumes");
        let purged = outbox.purge(pool).journal(secs(1_800)).run().await;
        assert_eq!(purged.expect("purges"), 1);
    });
    assert_eq!(actions(&db).await, ["purge", "resume"]);
}

async fn journaling_needs_only_the_insert_privilege(db: Db) {
    let id = dead(&db, "one").await;
    let role = format!("operator_{}", Uuid::new_v4().simple());
    db.execute(&format!(
        "CREATE ROLE {role} LOGIN; GRANT SELECT, UPDATE, DELETE ON outbox TO {role}"
    ))
    .await;
    let limited = db.as_role(&role);
    let redrive =
        async |outbox: Outbox| each!(limited, pool => outbox.dead_letters(pool).redrive(id).await);
    redrive(ann(&db))
        .await
        .expect_err("the journal is closed to it");
    assert_eq!(row(&db, id).await.state, "dead");
    db.execute(&format!("GRANT INSERT ON outbox_journal TO {role}"))
        .await;
    assert!(redrive(ann(&db)).await.expect("redrives"));
    assert_eq!(journal(&db).await[0].role.as_deref(), Some(&*role));
    db.execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

#[tokio::test]
async fn a_payload_can_be_viewed_on_a_sqlite_pool_that_only_reads() {
    let db = Db::sqlite().await;
    let id = dead(&db, "task").await;
    let options: SqliteConnectOptions = db.url().parse().expect("a URL");
    let reader = SqlitePool::connect_lazy_with(options.pragma("query_only", "ON"));
    let contents = db.outbox().contents(&reader, id).await.expect("reads");
    assert!(contents.expect("the message").payload.contains("task"));
    assert!(actions(&db).await.is_empty());
    reader.close().await;
    db.remove().await;
}

#[tokio::test]
async fn a_resumed_change_is_one_entry_and_reports_its_progress() {
    let db = Db::sqlite().await;
    for _ in 0..3 {
        dead(&db, "many").await;
    }
    db.execute(
        "CREATE TRIGGER fails_once BEFORE INSERT ON outbox_journal WHEN NEW.part = 1 BEGIN SELECT RAISE(ABORT, 'interrupted'); END",
    )
    .await;
    // At this rate, each chunk has one message.
    let redrive = || {
        each!(db, pool => ann(&db).dead_letters(pool))
            .redrive_all()
            .per_second(7)
    };
    // A count that has stopped early does not limit the change.
    let plan = redrive().plan_up_to(2).await.expect("counts");
    assert_eq!(
        (plan.count(), plan.to_string().parse().ok()),
        (2, Some(plan))
    );

    let mut run = redrive().confirmed(plan).resume(1, secs(0));
    let entry = run.journal_entry().expect("an id");
    let progress = async || {
        let progress = redrive().progress(plan, entry).await.expect("reads");
        (progress.changed, progress.left)
    };
    assert_eq!(progress().await, (Some(0), 2));
    assert_eq!(run.await.expect("resumes"), 3);
    assert_eq!(progress().await, (Some(3), 0));
    assert_eq!(journal(&db).await.len(), 1);
    db.remove().await;
}

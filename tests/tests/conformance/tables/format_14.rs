//! The tables that version 0.3.0 installed and wrote. They hold what format 14 has added:
//!
//! * The service `lab` has a [`Team`], whose subscriber `search` was paused by the request 7. The message `period` has a dedup key for 50
//!   years, and was delivered to all. The copies of `replace` and `zero`, whose keys are of those kinds, wait for `search`.
//! * The service `books` reads the ordered changes of accounts. The changes 1 and 2 of `a` wait.
//! * A relay died in the call `running`, which the revision `follower` waits for.
//! * The inbox `refunds` has the result of a request, with a keyed fingerprint.

use outbox::inbox::{Inbox, Requested};
use outbox_tests::{
    Db, Recorder,
    accounts::{ACCOUNTS, Judge, change},
    each, on_every_database,
    recorder::{OTHER_TASKS, Task},
    relay,
    team::{ALL, Team, once},
    try_relay,
    wait::secs,
};

use super::{released::load, upgrades::upgrade};
use crate::support::{drained, names, resume, rows_at};

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_are_opened_whole,
    ],
}

async fn released_tables_are_opened_whole(db: Db) {
    let db = load(&db, "ef22d8e").await;
    upgrade(&db).await;
    // This comes first, because a relay purges requests that are as old as the release.
    the_request_is_recognized(&db).await;
    the_keys_keep_their_effect(&db).await;
    the_service_keeps_its_topic_and_the_order(&db).await;
    the_revision_follows_the_lost_call(&db).await;
}

async fn the_request_is_recognized(db: &Db) {
    static REFUNDS: Inbox = Inbox::new("refunds");
    let mut tx = db.begin().await;
    let request = REFUNDS.request("ann", Some("r-1")).fingerprint("order 7");
    let Requested::Again(earlier) = request.receive(&mut tx).await.expect("receives") else {
        panic!("the request is not a repeat");
    };
    let result: Option<String> = earlier.result().expect("a text");
    assert_eq!(result.as_deref(), Some("refunded"));
    tx.commit().await;
}

async fn the_keys_keep_their_effect(db: &Db) {
    let journal = each!(db, pool => db.outbox().journal(pool).list().await).expect("lists");
    assert!(journal[0].is_of_request(7), "{journal:?}");

    let (repeat, revision) = (Task::named("repeat"), Task::named("revision"));
    let repeat = repeat.publication().dedup_key("period", secs(3_600));
    assert!(db.publish(&repeat).await.is_duplicate());
    let mut tx = db.begin().await;
    let replaced = revision.publication().replace("replace", &mut tx);
    replaced.await.expect("replaces");
    tx.commit().await;

    let team = Team::succeeding();
    drained(&relay!(db, ALL, team)).await;
    resume(db, "lab.task@search").await;
    drained(&relay!(db, ALL, team)).await;
    let revised = || once(&["revision"]);
    assert_eq!(
        team.starts(),
        [revised(), once(&["revision", "zero"]), revised()]
    );
}

async fn the_service_keeps_its_topic_and_the_order(db: &Db) {
    let judge = Judge::content();
    let refusal = try_relay!(db, ACCOUNTS, judge, "audit").expect_err("is refused");
    assert!(refusal.to_string().contains("books"), "{refusal}");
    change(db, &["a"], 3..=3).await;
    drained(&relay!(db, ACCOUNTS, judge, "books")).await;
    assert_eq!(judge.done()["a"], [1, 2, 3]);
}

async fn the_revision_follows_the_lost_call(db: &Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, OTHER_TASKS, recorder).spawn();
    rows_at(db, "lab.errand", 0).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(names(&recorder), ["follower"]);
}

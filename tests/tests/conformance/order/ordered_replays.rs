//! Replaying the messages of an ordered topic to a subscriber.

use std::time::SystemTime;

use outbox::{
    HandlerError,
    relay::{Outboxes, Retention},
};
use outbox_tests::{
    Db,
    accounts::{AccountChanged, Judge, change},
    each, eventually, on_every_database,
    readers::{AUDIT, Audit, BOOKS, Readers},
    relay,
    wait::{LONG, millis, secs},
};

use super::ordered_subscribers::{NEWER, Rechanged, Seen};
use crate::support::drained;

on_every_database![
    a_limited_replay_takes_the_oldest_messages_of_all_versions,
    a_replay_to_a_relay_of_many_outboxes_keeps_the_order,
    erased_messages_are_not_replayed,
];

/// Has the subscriber `newer` deliver and keep 40 changes of one account, which alternate between two versions.
async fn keep_two_versions(db: &Db) {
    let keeping = Retention::new().delivered(secs(86_400));
    let relay = relay!(db, NEWER, Seen::default(); retention(keeping));
    let (outbox, mut tx) = (db.outbox(), db.begin().await);
    for number in 1..=40 {
        let account = "a".to_owned();
        let change = AccountChanged { account, number };
        let published = match number % 2 {
            0 => outbox.publish(&change, &mut tx).await,
            _ => outbox.publish(&Rechanged::from(change), &mut tx).await,
        };
        published.expect("publishes");
    }
    tx.commit().await;
    assert_eq!(drained(&relay).await.delivered, 40);
}

fn replay_to_newer(db: &Db) -> outbox::operator::Bulk {
    each!(db, pool => db.outbox().replay(pool, "lab.account@newer", SystemTime::UNIX_EPOCH))
}

fn numbers(seen: &Seen) -> Vec<u32> {
    let seen = seen.lock().expect("not poisoned");
    seen.iter().map(|(_, number)| *number).collect()
}

async fn a_limited_replay_takes_the_oldest_messages_of_all_versions(db: Db) {
    keep_two_versions(&db).await;
    assert_eq!(replay_to_newer(&db).limit(25).await.expect("replays"), 25);
    let seen = Seen::default();
    drained(&relay!(db, NEWER, seen)).await;
    assert_eq!(numbers(&seen), Vec::from_iter(1..=25));
}

/// Such a relay is not registered in an outbox that is idle, so the replay is not refused.
async fn a_replay_to_a_relay_of_many_outboxes_keeps_the_order(db: Db) {
    keep_two_versions(&db).await;
    let seen = Seen::default();
    let relay = relay!(db, NEWER, seen; outboxes([Outboxes::table("outbox")])).spawn();
    let replay = async || replay_to_newer(&db).per_second(40).await;
    let replayed = eventually(LONG, replay, |replayed| replayed.is_ok()).await;
    assert_eq!(replayed.expect("replays"), 40);
    eventually(LONG, async || numbers(&seen), |seen| seen.len() >= 40).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(numbers(&seen), Vec::from_iter(1..=40));
}

async fn erased_messages_are_not_replayed(db: Db) {
    let readers = Readers {
        audit: Audit(Judge::new(millis(0), |_, _, _| {
            Err(HandlerError::dead_letter("never"))
        })),
        ..Readers::content()
    };
    let audit = relay!(db, AUDIT, readers);
    change(&db, &["a", "b"], 1..=1).await;
    assert_eq!(drained(&audit).await.dead, 2);
    let books = relay!(db, BOOKS, readers);
    let outbox = db.outbox();
    each!(db, pool => outbox.erase(pool, "lab.account", "a").await).expect("erases");
    let since = SystemTime::UNIX_EPOCH;
    let replayed = each!(db, pool => outbox.replay(pool, "lab.account@books", since).await);
    assert_eq!(replayed.expect("replays"), 1);
    let counts = drained(&books).await;
    assert_eq!((counts.delivered, counts.dead), (1, 0), "{counts:?}");
    assert_eq!(readers.books.0.done()["b"], [1]);
}

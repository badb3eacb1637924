//! The dedup keys that version 0.2.0 has stored on subscribers' copies keep their effect.
//!
//! That version published three messages for a [`Team`]. `period` has a key with a period of 50 years, and was delivered to all. `replace`
//! and `zero` have keys of those kinds, and their copies for `search` are waiting, because it is paused.

use std::time::Duration;

use outbox::operator::{Cancellation, MessageRef};
use outbox_tests::{
    Db, on_every_database,
    recorder::Task,
    relay,
    team::{ALL, Team, once},
};

use super::{released::load, upgrades::upgrade};
use crate::support::{drained, resume};

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        released_tables_keep_the_effect_of_their_keys,
    ],
}

async fn released_tables_keep_the_effect_of_their_keys(db: Db) {
    let db = load(&db, "5fa720d5").await;
    upgrade(&db).await;
    let (repeat, revision) = (Task::named("repeat"), Task::named("revision"));
    let published = db
        .publish(
            &repeat
                .publication()
                .dedup_key("period", Duration::from_hours(1)),
        )
        .await;
    // With snapshot isolation, only the fan-out sees a key that copies hold.
    assert_ne!(published.is_duplicate(), db.has_snapshot_isolation().await);

    let (outbox, mut tx) = (db.outbox(), db.begin().await);
    revision
        .publication()
        .to(&outbox)
        .replace("replace", &mut tx)
        .await
        .expect("replaces");
    let cancelled = outbox
        .cancel(MessageRef::dedup_key::<Task>("zero"), &mut tx)
        .await;
    assert_eq!(cancelled.expect("cancels"), Cancellation::PartlyCancelled);
    tx.commit().await;

    let team = Team::succeeding();
    resume(&db, "lab.task@search").await;
    drained(&relay!(db, ALL, team)).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["revision"])));
}

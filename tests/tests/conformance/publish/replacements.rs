//! A message can replace another only if that message has never been attempted.

use std::collections::HashMap;

use outbox::{
    HandlerError,
    publish::{Publication, Replacement},
    testing::Kit,
};
use outbox_tests::{
    Db, Gate, Recorder,
    accounts::AccountChanged,
    each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    team::{self, Team, once},
    wait::{LONG, secs},
};

use crate::support::{all_delivered, drained, names, row};

on_every_database! {
    all: [
        replacing_an_unattempted_message_keeps_its_id_and_due_time,
        a_running_message_is_followed_by_the_new_one,
        a_message_that_was_tried_keeps_its_payload,
        a_replacement_restarts_the_expiry_period,
        an_overdue_message_is_replaced_only_a_limited_number_of_times,
        a_subscriber_with_the_earlier_message_gets_the_new_one,
        the_last_replacement_is_delivered_whatever_the_race,
    ],
    servers: [
        no_relay_takes_a_message_while_it_is_replaced,
        a_replacement_waits_for_a_claim,
    ],
    sqlite: [an_invalid_replacement_is_rejected],
}

const KEY: &str = "it's \"ü\" 🐚";

async fn replace(db: &Db, publication: Publication<'_>) -> Replacement {
    let mut tx = db.begin().await;
    let replaced = publication
        .dedup_key(KEY)
        .to(&db.outbox())
        .replace(&mut tx)
        .await;
    tx.commit().await;
    replaced.expect("replaces")
}

async fn replace_by(db: &Db, name: &str) -> Replacement {
    replace(db, Task::named(name).publication()).await
}

async fn replacing_an_unattempted_message_keeps_its_id_and_due_time(db: Db) {
    let (old, new) = (Task::named("old"), Task::named(KEY));
    let first = replace(&db, old.publication().header("old", "a").delay(secs(3_600))).await;
    let id = first.id();
    assert_eq!(first, Replacement::New { id });
    let due = row(&db, id).await.available_at;
    let second = replace(&db, new.publication().header("new", KEY).delay(secs(9_000))).await;
    assert_eq!(second, Replacement::Replaced { id });
    assert_eq!(row(&db, id).await.available_at, due);

    let mut tx = db.begin().await;
    let undone = old.publication().dedup_key(KEY).to(&db.outbox());
    assert_eq!(undone.replace(&mut tx).await.expect("replaces"), second);
    tx.rollback().await;

    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder);
    Kit::new(relay.clone())
        .advance(secs(3_600))
        .await
        .expect("moves");
    drained(&relay).await;
    assert_eq!(names(&recorder), [KEY]);
    let delivery = &recorder.calls()[0].delivery;
    assert_eq!((delivery.id(), delivery.key()), (id, Some(KEY)));
    assert_eq!(
        *delivery.headers(),
        [("new".to_owned(), KEY.to_owned())].into()
    );
}

async fn a_running_message_is_followed_by_the_new_one(db: Db) {
    let gate = Gate::closed();
    let passing = gate.clone();
    let recorder = Recorder::new(move |_| {
        let gate = passing.clone();
        async move {
            gate.pass().await;
            Ok(())
        }
    });
    let earlier = replace_by(&db, "old").await.id();
    let relay = relay!(db, TASKS, recorder).spawn();
    recorder.started(1).await;
    let added = replace_by(&db, "new").await;
    assert_eq!(
        added,
        Replacement::Added {
            id: added.id(),
            earlier
        }
    );
    assert_eq!(row(&db, earlier).await.dedup_key, None);
    gate.open();
    all_delivered(&db).await;
    assert_eq!(relay.shutdown().await.expect("stops").delivered, 2);
    assert_eq!(names(&recorder), ["new", "old"]);
}

async fn a_message_that_was_tried_keeps_its_payload(db: Db) {
    let recorder = Recorder::new(|call| async move {
        match &*call.name {
            "failed" => Err(HandlerError::retry("not now")),
            // The message may have reached a broker, which would then drop any other message with the same id.
            "unavailable" => Err(HandlerError::unavailable("no answer")),
            "dead" | "redriven" => Err(HandlerError::dead_letter("never")),
            _ => Ok(()),
        }
    });
    for name in ["failed", "unavailable", "dead", "redriven", "kept"] {
        let earlier = replace_by(&db, name).await.id();
        drained(&relay!(db, TASKS, recorder; keep_delivered(true))).await;
        if name == "redriven" {
            let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive(earlier).await);
            assert!(redriven.expect("redrives"));
        }
        let mut before = row(&db, earlier).await;
        let added = replace_by(&db, "new").await;
        let id = added.id();
        assert_eq!(added, Replacement::Added { id, earlier }, "{name}");
        before.dedup_key = None;
        assert_eq!(row(&db, earlier).await, before);
        assert_eq!(replace_by(&db, "newer").await, Replacement::Replaced { id });
        db.execute("DELETE FROM outbox").await;
    }
}

async fn a_replacement_restarts_the_expiry_period(db: Db) {
    let relay = relay!(db, TASKS, Recorder::succeeding());
    let (kit, task) = (Kit::new(relay.clone()), Task::named("task"));
    for (later, delivered, dead) in [(540, 1, 0), (660, 0, 1)] {
        for waits in [3_600, later] {
            replace(&db, task.publication().expires_in(secs(600))).await;
            kit.advance(secs(waits)).await.expect("moves");
        }
        let counts = drained(&relay).await;
        assert_eq!((counts.delivered, counts.dead), (delivered, dead));
    }
}

async fn an_overdue_message_is_replaced_only_a_limited_number_of_times(db: Db) {
    let id = replace_by(&db, "old").await.id();
    let kit = Kit::new(relay!(db, TASKS, Recorder::succeeding()));
    kit.advance(secs(60)).await.expect("moves");
    for _ in 0..100 {
        assert_eq!(replace_by(&db, "new").await, Replacement::Replaced { id });
    }
    let added = replace_by(&db, "newest").await;
    assert!(matches!(added, Replacement::Added { earlier, .. } if earlier == id));
}

async fn a_subscriber_with_the_earlier_message_gets_the_new_one(db: Db) {
    let team = Team::succeeding();
    let all = relay!(db, team::ALL, team);
    db.publish(&Task::named("old").publication().dedup_key(KEY))
        .await;
    drained(&relay!(db, team::MAILER, team)).await;
    replace_by(&db, "new").await;
    drained(&all).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["new", "old"])));
}

async fn the_last_replacement_is_delivered_whatever_the_race(db: Db) {
    db.execute("CREATE TABLE cart (items BIGINT NOT NULL); INSERT INTO cart VALUES (0)")
        .await;
    let recorder = Recorder::succeeding();
    let relays = [
        relay!(db, TASKS, recorder).spawn(),
        relay!(db, TASKS, recorder).spawn(),
    ];
    let publishers = (0..3).map(|_| async {
        let mut written = Vec::new();
        while written.len() < 40 {
            let mut tx = db.begin().await;
            tx.execute("UPDATE cart SET items = items + 1").await;
            let number = tx.scalar("SELECT items FROM cart").await;
            let task = Task {
                number,
                ..Task::named("cart")
            };
            let publication = task.publication().dedup_key(KEY).to(&db.outbox());
            match publication.replace(&mut tx).await {
                Err(error) if error.is_retryable() => tx.rollback().await,
                replaced => {
                    written.push((replaced.expect("replaces").id(), number));
                    tx.commit().await;
                }
            }
        }
        written
    });
    let mut written = futures_util::future::join_all(publishers).await.concat();
    all_delivered(&db).await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    written.sort();
    let last: HashMap<_, _> = written.into_iter().collect();
    let calls = recorder.calls();
    assert_eq!(calls.len(), last.len());
    for call in calls {
        assert_eq!(call.number, last[&call.delivery.id()]);
    }
}

async fn no_relay_takes_a_message_while_it_is_replaced(db: Db) {
    replace_by(&db, "old").await;
    let (mut tx, new) = (db.begin().await, Task::named("new"));
    let publication = new.publication().dedup_key(KEY).to(&db.outbox());
    publication.replace(&mut tx).await.expect("replaces");
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder);
    assert_eq!(drained(&relay).await.claimed, 0);
    tx.commit().await;
    drained(&relay).await;
    assert_eq!(names(&recorder), ["new"]);
}

async fn a_replacement_waits_for_a_claim(db: Db) {
    let earlier = replace_by(&db, "old").await.id();
    let (mut claim, id) = (db.begin().await, db.uuid(earlier));
    claim
        .execute(&format!("SELECT 1 FROM outbox WHERE id = {id} FOR UPDATE"))
        .await;
    let claimed = async {
        eventually(LONG, || db.scalar(db.lock_waits()), |waits| *waits > 0).await;
        claim
            .execute(&format!(
                "UPDATE outbox SET state = 'processing', attempts = 1 WHERE id = {id}"
            ))
            .await;
        claim.commit().await;
    };
    let (added, ()) = tokio::join!(replace_by(&db, "new"), claimed);
    assert_eq!(
        added,
        Replacement::Added {
            id: added.id(),
            earlier
        }
    );
}

async fn an_invalid_replacement_is_rejected(db: Db) {
    let task = Task::named("task");
    let keyed = || task.publication().dedup_key(KEY);
    let ordered = AccountChanged {
        account: "a".to_owned(),
        number: 1,
    };
    let captured = db.outbox_builder().captured(true).build().expect("builds");
    let mut tx = db.begin().await;
    for (publication, says) in [
        (task.publication(), "needs a dedup key"),
        (keyed().id(uuid::Uuid::now_v7()), "keeps its id"),
        (keyed().to(&captured), "can't be replaced"),
        (
            keyed().header("outbox-replaces", "1"),
            "reserved for outbox",
        ),
        (ordered.publication().dedup_key(KEY), "are ordered"),
    ] {
        let error = publication.replace(&mut tx).await.expect_err(says);
        assert!(
            error.is_config() && error.to_string().contains(says),
            "{error}"
        );
    }
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 0);
}

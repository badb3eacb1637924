//! `replace` overwrites a message that was never attempted, and supersedes any other. `fan_out/dedup_keys.rs` tests it with subscribers.

use std::{collections::HashMap, time::SystemTime};

use outbox::{
    HandlerError,
    operator::{Cancellation, MessageRef},
    publish::{Publication, Replacement},
    testing::Kit,
};
use outbox_tests::{
    Db, Gate, Recorder,
    accounts::AccountChanged,
    each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::{LONG, secs},
};

use crate::support::{all_delivered, drained, names, row};

on_every_database! {
    all: [
        replacing_an_unattempted_message_keeps_its_id_and_due_time,
        an_explicit_time_moves_the_due_time,
        a_running_message_is_followed_by_the_new_one,
        a_message_that_was_tried_gets_no_further_attempt,
        a_message_that_fails_after_it_is_superseded_is_not_retried,
        a_cancel_after_a_replacement_leaves_nothing_to_send,
        a_delivered_message_is_not_superseded,
        a_replacement_restarts_the_expiry_period,
        only_the_last_of_many_replacements_in_an_outage_is_delivered,
        the_last_replacement_is_delivered_whatever_the_race,
    ],
    servers: [
        no_relay_takes_a_message_while_it_is_replaced,
        a_replacement_waits_for_a_claim,
        a_cancel_that_waits_for_a_handler_finds_its_successor,
    ],
    sqlite: [an_invalid_replacement_is_rejected],
}

const KEY: &str = "it's \"ü\" 🐚";

async fn replace(db: &Db, publication: Publication<'_>) -> Replacement {
    let mut tx = db.begin().await;
    let replaced = publication.to(&db.outbox()).replace(KEY, &mut tx).await;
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
    let undone = old.publication().to(&db.outbox());
    assert_eq!(
        undone.replace(KEY, &mut tx).await.expect("replaces"),
        second
    );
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
    let superseded = replace_by(&db, "new").await;
    assert_eq!(
        superseded,
        Replacement::Superseded {
            id: superseded.id(),
            earlier
        }
    );
    assert_eq!(row(&db, earlier).await.dedup_key, None);
    gate.open();
    all_delivered(&db).await;
    assert_eq!(relay.shutdown().await.expect("stops").delivered, 2);
    assert_eq!(names(&recorder), ["new", "old"]);
}

async fn a_message_that_was_tried_gets_no_further_attempt(db: Db) {
    for name in ["failed", "unavailable", "dead", "redriven"] {
        let recorder = Recorder::new(|call| async move {
            match &*call.name {
                "failed" => Err(HandlerError::retry_after(secs(60), "not now")),
                // The message may have reached a broker, which would then drop any other message with the same id.
                "unavailable" => Err(HandlerError::unavailable("no answer")),
                "dead" | "redriven" => Err(HandlerError::dead_letter("never")),
                _ => Ok(()),
            }
        });
        let earlier = replace_by(&db, name).await.id();
        drained(&relay!(db, TASKS, recorder)).await;
        let redrive = async || {
            let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive(earlier).await);
            assert!(redriven.expect("redrives"));
        };
        if name == "redriven" {
            redrive().await;
        }
        let superseded = replace_by(&db, "new").await;
        let id = superseded.id();
        assert_eq!(superseded, Replacement::Superseded { id, earlier });
        assert_eq!(replace_by(&db, "newer").await, Replacement::Replaced { id });
        if name == "dead" {
            redrive().await;
        }
        assert_eq!(delivered_in_an_hour(&db).await, ["newer"], "{name}");
    }
}

/// The messages that a sound handler gets once all delays have passed. No row is left then.
async fn delivered_in_an_hour(db: &Db) -> Vec<String> {
    let recorder = Recorder::succeeding();
    let kit = Kit::new(relay!(db, TASKS, recorder));
    kit.advance(secs(3_600)).await.expect("moves");
    kit.drain().await.expect("drains");
    assert_eq!(db.count("1 = 1").await, 0);
    names(&recorder)
}

async fn a_message_that_fails_after_it_is_superseded_is_not_retried(db: Db) {
    let gate = Gate::closed();
    let passing = gate.clone();
    let recorder = Recorder::new(move |call| {
        let gate = passing.clone();
        async move {
            if call.name == "old" && call.delivery.attempt() == 1 {
                gate.pass().await;
                return Err(HandlerError::retry("not now"));
            }
            Ok(())
        }
    });
    replace_by(&db, "old").await;
    let relay = relay!(db, TASKS, recorder).spawn();
    recorder.started(1).await;
    replace_by(&db, "new").await;
    gate.open();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(names(&recorder), ["new", "old"]);
}

async fn a_cancel_after_a_replacement_leaves_nothing_to_send(db: Db) {
    replace_by(&db, "old").await;
    let failing = Recorder::new(|_| async { Err(HandlerError::retry_after(secs(60), "not now")) });
    drained(&relay!(db, TASKS, failing)).await;
    replace_by(&db, "new").await;
    let (by_key, mut tx) = (MessageRef::dedup_key::<Task>(KEY), db.begin().await);
    let cancelled = db.outbox().cancel(by_key, &mut tx).await;
    assert_eq!(cancelled.expect("cancels"), Cancellation::Cancelled);
    tx.commit().await;
    assert_eq!(delivered_in_an_hour(&db).await, [""; 0]);
}

async fn a_delivered_message_is_not_superseded(db: Db) {
    let remembered = Task::named("remembered");
    db.publish(&remembered.publication().dedup_key(KEY, secs(60)))
        .await;
    let relay = relay!(db, TASKS, Recorder::succeeding(); keep_delivered(true));
    for _ in 0..2 {
        assert_eq!(drained(&relay).await.delivered, 1);
        let new = replace_by(&db, "new").await;
        assert_eq!(new, Replacement::New { id: new.id() });
    }
    assert_eq!(db.count("on_expiry IS NOT NULL").await, 0);
}

async fn an_explicit_time_moves_the_due_time(db: Db) {
    let (task, recorder) = (Task::named("visit"), Recorder::succeeding());
    let kit = Kit::new(relay!(db, TASKS, recorder));
    let at = |hours: u64| {
        let at = task
            .publication()
            .at(SystemTime::now() + secs(hours * 3_600));
        at.expires_in(secs(7_200))
    };
    let id = replace(&db, at(1)).await.id();
    assert_eq!(replace(&db, at(168)).await, Replacement::Replaced { id });
    kit.advance(secs(167 * 3_600)).await.expect("moves");
    assert_eq!(kit.drain().await.expect("drains").claimed, 0);
    // The expiry counts from the new time.
    kit.advance(secs(2 * 3_600)).await.expect("moves");
    assert_eq!(kit.drain().await.expect("drains").delivered, 1);

    replace(&db, at(168)).await;
    replace(&db, task.publication().at(SystemTime::UNIX_EPOCH)).await;
    assert_eq!(kit.drain().await.expect("drains").delivered, 1);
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

async fn only_the_last_of_many_replacements_in_an_outage_is_delivered(db: Db) {
    replace_by(&db, "old").await;
    let kit = Kit::new(relay!(db, TASKS, Recorder::succeeding()));
    kit.advance(secs(60)).await.expect("moves");
    for _ in 0..110 {
        replace_by(&db, "new").await;
    }
    replace_by(&db, "newest").await;
    assert_eq!(delivered_in_an_hour(&db).await, ["newest"]);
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
            let publication = task.publication().to(&db.outbox());
            match publication.replace(KEY, &mut tx).await {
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
    let publication = new.publication().to(&db.outbox());
    publication.replace(KEY, &mut tx).await.expect("replaces");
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
    let (superseded, ()) = tokio::join!(replace_by(&db, "new"), claimed);
    assert_eq!(
        superseded,
        Replacement::Superseded {
            id: superseded.id(),
            earlier
        }
    );
}

async fn an_invalid_replacement_is_rejected(db: Db) {
    let task = Task::named("task");
    let ordered = AccountChanged {
        account: "a".to_owned(),
        number: 1,
    };
    let captured = db.outbox_builder().captured(true).build().expect("builds");
    let mut tx = db.begin().await;
    for (publication, says) in [
        (
            task.publication().dedup_key(KEY, secs(60)),
            "takes its key itself",
        ),
        (task.publication().id(uuid::Uuid::now_v7()), "keeps its id"),
        (task.publication().to(&captured), "can't be replaced"),
        (
            task.publication().header("outbox-replaces", "1"),
            "reserved for outbox",
        ),
        (ordered.publication(), "are ordered"),
    ] {
        let error = publication.replace(KEY, &mut tx).await.expect_err(says);
        assert!(
            error.is_config() && error.to_string().contains(says),
            "{error}"
        );
    }
    tx.commit().await;
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn a_cancel_that_waits_for_a_handler_finds_its_successor(db: Db) {
    let (gate, recorder) = Recorder::gated();
    let relay = relay!(db, TASKS, recorder).spawn();
    replace(&db, Task::named("first").publication()).await;
    let (call, mut handler) = (recorder.started(1).await.remove(0), db.begin().await);
    call.delivery
        .settle_in(&mut handler)
        .await
        .expect("settles");
    let (outbox, next) = (db.outbox(), Task::named("next"));
    let in_an_hour = next.publication().to(&outbox).delay(secs(3_600));
    in_an_hour
        .replace(KEY, &mut handler)
        .await
        .expect("replaces");
    let cancel = async {
        let mut tx = db.begin().await;
        let cancelled = outbox
            .cancel(MessageRef::dedup_key::<Task>(KEY), &mut tx)
            .await;
        tx.commit().await;
        cancelled.expect("cancels")
    };
    let commit = async {
        eventually(LONG, || db.scalar(db.lock_waits()), |waiting| *waiting > 0).await;
        handler.commit().await;
    };
    assert_eq!(tokio::join!(cancel, commit).0, Cancellation::Cancelled);
    gate.open();
    relay.shutdown().await.expect("stops");
    assert_eq!(db.count("1 = 1").await, 0);
}

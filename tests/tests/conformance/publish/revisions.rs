//! The newest revision of a replaced message finishes last, with and without subscribers.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use outbox::{Delivery, HandlerError, Router, State, publish::Publication, testing::Kit};
use outbox_tests::{
    Db, Gate, Recorder, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    team::{ALL, Mailer, Search, Team, once},
    wait::{LONG, millis, secs},
};
use tokio::sync::Barrier;

use crate::support::{all_delivered, drained, names, pause, resume};

on_every_database! {
    all: [
        a_revision_starts_after_the_earlier_call_has_ended,
        a_revision_starts_after_the_earlier_call_has_lost_its_lease,
        a_delayed_revision_is_scheduled_once_the_earlier_call_has_ended,
        a_delayed_revision_that_met_a_call_can_be_moved_forward,
        a_distant_step_of_a_chain_is_an_ordinary_delayed_message,
        a_moved_reminder_is_not_sent_to_a_subscriber_that_waits_for_a_retry,
        a_chain_that_sets_times_cancels_no_reminder_of_another_subscriber,
    ],
    servers: [
        a_key_that_is_replaced_without_a_break_is_delivered,
        two_subscribers_that_chain_reminders_do_not_deadlock,
    ],
    direct: [a_relay_queues_for_a_row_that_is_never_free],
    snapshots: [a_moved_reminder_is_cancelled_at_any_isolation_level],
}

const WEEK: Duration = Duration::from_hours(7 * 24);

#[outbox::handler(subscriber = "search")]
async fn index(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

static SUBSCRIBED: Router<Recorder> = outbox::router![index];

async fn replace(db: &Db, publication: Publication<'_>) {
    let mut tx = db.begin().await;
    let replaced = publication.to(&db.outbox()).replace("key", &mut tx).await;
    replaced.expect("replaces");
    tx.commit().await;
}

async fn revise(db: &Db, name: &str) {
    replace(db, Task::named(name).publication()).await;
}

/// A handler that is slow for the revision `1`, and the revisions in the order in which it has written them.
fn slow_for_the_first() -> (Gate, Recorder, Arc<Mutex<Vec<String>>>) {
    let (gate, written) = (Gate::closed(), Arc::new(Mutex::new(Vec::new())));
    let for_handler = (gate.clone(), Arc::clone(&written));
    let recorder = Recorder::new(move |call| {
        let (gate, written) = for_handler.clone();
        async move {
            if call.name == "1" {
                gate.pass().await;
            }
            written.lock().expect("no panic").push(call.name);
            Ok(())
        }
    });
    (gate, recorder, written)
}

async fn a_revision_starts_after_the_earlier_call_has_ended(db: Db) {
    for router in [TASKS, SUBSCRIBED] {
        let (gate, recorder, written) = slow_for_the_first();
        let relay = relay!(db, router, recorder; max_attempts(1)).spawn();
        revise(&db, "1").await;
        recorder.started(1).await;
        for (revision, calls) in [("2", 2), ("3", 3)] {
            revise(&db, revision).await;
            // The relay has passed the revision once it has handled a later message.
            db.publish(&Task::named("other")).await;
            recorder.started(calls).await;
        }
        gate.open();
        let revisions = async || {
            let mut revisions = written.lock().expect("no panic").clone();
            revisions.retain(|name| name != "other");
            revisions
        };
        let revisions = eventually(LONG, revisions, |revisions| revisions.len() >= 2).await;
        assert_eq!(revisions, ["1", "3"]);
        assert_eq!(relay.shutdown().await.expect("stops").dead, 0);
        assert!(
            recorder
                .calls()
                .iter()
                .all(|call| call.delivery.attempt() == 1)
        );
        // Otherwise the next relay would make copies for the unnamed handler too.
        db.execute("DELETE FROM outbox; DELETE FROM outbox_topics")
            .await;
    }
}

async fn a_revision_starts_after_the_earlier_call_has_lost_its_lease(db: Db) {
    revise(&db, "1").await;
    let until = db.ahead(secs(3_600));
    let claim = "UPDATE outbox SET state = 'processing', attempts = 1, unsettled = 1, leased_until";
    db.execute(&format!("{claim} = {until}")).await;
    revise(&db, "2").await;
    let recorder = Recorder::succeeding();
    let kit = Kit::new(relay!(db, TASKS, recorder));
    assert_eq!(kit.drain().await.expect("drains").claimed, 0);
    // The earlier message is deleted first.
    for _ in 0..2 {
        kit.advance(secs(3_600)).await.expect("advances");
        kit.drain().await.expect("drains");
    }
    assert_eq!(names(&recorder), ["2"]);
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn a_delayed_revision_is_scheduled_once_the_earlier_call_has_ended(db: Db) {
    let (gate, recorder, _) = slow_for_the_first();
    let relay = relay!(db, TASKS, recorder);
    let running = relay.clone().spawn();
    revise(&db, "1").await;
    recorder.started(1).await;
    replace(&db, Task::named("2").publication().delay(WEEK)).await;
    gate.open();
    let counts = async || {
        let stats = outbox_tests::each!(db, pool => db.outbox().stats(pool).await);
        let route = stats.expect("counts").routes.remove(0);
        (route.due, route.scheduled)
    };
    eventually(LONG, counts, |counts| *counts == (0, 1)).await;
    running.shutdown().await.expect("stops");
    let kit = Kit::new(relay);
    kit.advance(WEEK).await.expect("advances");
    kit.drain().await.expect("drains");
    assert_eq!(names(&recorder), ["1", "2"]);
}

async fn a_delayed_revision_that_met_a_call_can_be_moved_forward(db: Db) {
    let (gate, recorder, written) = slow_for_the_first();
    let relay = relay!(db, TASKS, recorder).spawn();
    revise(&db, "1").await;
    recorder.started(1).await;
    replace(&db, Task::named("2").publication().delay(WEEK)).await;
    replace(&db, Task::named("3").publication().at(SystemTime::now())).await;
    gate.open();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(*written.lock().expect("no panic"), ["1", "3"]);
}

async fn a_distant_step_of_a_chain_is_an_ordinary_delayed_message(db: Db) {
    let chaining = db.clone();
    let recorder = Recorder::new(move |_| {
        let db = chaining.clone();
        async move {
            replace(&db, Task::named("next").publication().delay(WEEK)).await;
            Ok(())
        }
    });
    revise(&db, "first").await;
    assert_eq!(drained(&relay!(db, TASKS, recorder)).await.delivered, 1);
    assert_eq!(db.count("state = 'pending' AND unsettled = 0").await, 1);
}

async fn a_moved_reminder_is_not_sent_to_a_subscriber_that_waits_for_a_retry(db: Db) {
    // The reminder is either moved at once, or replaced by a delayed one first.
    for is_delayed_first in [false, true] {
        let mailer = Mailer(Recorder::new(|call| async move {
            match &*call.name {
                "today" => Err(HandlerError::retry_after(secs(7_200), "later")),
                _ => Ok(()),
            }
        }));
        let team = Team {
            mailer,
            ..Team::succeeding()
        };
        let kit = Kit::new(relay!(db, ALL, team));
        revise(&db, "today").await;
        kit.drain().await.expect("drains");
        // Relays delete what they no longer need in the meantime.
        kit.advance(secs(3_600)).await.expect("advances");
        kit.drain().await.expect("drains");
        let moved = Task::named("next week");
        if is_delayed_first {
            replace(&db, moved.publication().delay(WEEK / 2)).await;
        }
        replace(&db, moved.publication().at(SystemTime::now() + WEEK)).await;
        for passing in [WEEK / 7, WEEK, WEEK] {
            kit.advance(passing).await.expect("advances");
            kit.drain().await.expect("drains");
        }
        assert_eq!(
            team.starts(),
            [(); 3].map(|()| once(&["today", "next week"]))
        );
        assert_eq!(db.count("1 = 1").await, 0);
    }
}

async fn a_moved_reminder_is_cancelled_at_any_isolation_level(db: Db) {
    a_moved_reminder_is_not_sent_to_a_subscriber_that_waits_for_a_retry(db).await;
}

async fn a_chain_that_sets_times_cancels_no_reminder_of_another_subscriber(db: Db) {
    let for_handler = db.clone();
    let mailer = Mailer(Recorder::new(move |_| {
        let db = for_handler.clone();
        async move {
            let next = Task::named("next");
            replace(&db, next.publication().at(SystemTime::now() + WEEK)).await;
            Ok(())
        }
    }));
    let team = Team {
        mailer,
        ..Team::succeeding()
    };
    let relay = relay!(db, ALL, team);
    pause(&db, "lab.task@search").await;
    revise(&db, "first").await;
    drained(&relay).await;
    resume(&db, "lab.task@search").await;
    drained(&relay).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["first"])));
}

async fn two_subscribers_that_chain_reminders_do_not_deadlock(db: Db) {
    let (both_have_settled, chaining) = (Arc::new(Barrier::new(2)), db.clone());
    let chain = Recorder::new(move |call| {
        let (db, both_have_settled) = (chaining.clone(), Arc::clone(&both_have_settled));
        async move {
            let mut tx = db.begin().await;
            call.delivery.settle_in(&mut tx).await?;
            both_have_settled.wait().await;
            let next = Task::named("next");
            let next = next.publication().at(SystemTime::now() + WEEK);
            next.to(&db.outbox()).replace("key", &mut tx).await?;
            tx.commit().await;
            Ok(())
        }
    });
    let team = Team {
        mailer: Mailer(chain.clone()),
        search: Search(chain.clone()),
        ..Team::succeeding()
    };
    let relay = relay!(db, ALL, team; max_attempts(1));
    revise(&db, "first").await;
    let counts = drained(&relay).await;
    assert_eq!((counts.delivered, counts.dead), (3, 0));
    assert_eq!(names(&chain), ["first", "first"]);
    assert_eq!(db.count("state = 'pending'").await, 1);
}

async fn a_key_that_is_replaced_without_a_break_is_delivered(db: Db) {
    for router in [TASKS, SUBSCRIBED] {
        let (recorder, task) = (Recorder::succeeding(), Task::named("dashboard"));
        let relay = relay!(db, router, recorder);
        let stop = Gate::closed();
        let client = async || {
            while futures_util::poll!(std::pin::pin!(stop.pass())).is_pending() {
                let mut tx = db.begin().await;
                match task
                    .publication()
                    .to(&db.outbox())
                    .replace("key", &mut tx)
                    .await
                {
                    Err(error) if error.is_retryable() => tx.rollback().await,
                    replaced => {
                        replaced.expect("replaces");
                        // The other clients queue for the lock meanwhile.
                        tokio::time::sleep(millis(50)).await;
                        tx.commit().await;
                    }
                }
            }
        };
        let delivered = async {
            eventually(LONG, || db.count("1 = 1"), |rows| *rows > 0).await;
            let relay = relay.spawn();
            recorder.started(2).await;
            stop.open();
            relay
        };
        let (relay, ..) = tokio::join!(delivered, client(), client(), client());
        relay.shutdown().await.expect("stops");
        db.execute("DELETE FROM outbox; DELETE FROM outbox_topics")
            .await;
    }
}

/// On Postgres, clients leave the row free between two statements, and a claim can be lucky. Here each lock passes on without such a gap.
async fn a_relay_queues_for_a_row_that_is_never_free(db: Db) {
    const LOCK: &str = "SELECT count(*) FROM (SELECT FROM outbox WHERE state = 'pending' AND subscriber = '' FOR UPDATE) AS locked";
    for (router, is_follower) in [(TASKS, false), (TASKS, true), (SUBSCRIBED, false)] {
        let recorder = Recorder::succeeding();
        let relay = relay!(db, router, recorder);
        revise(&db, "dashboard").await;
        if is_follower {
            db.execute("UPDATE outbox SET follows = gen_random_uuid(), unsettled = 1, leased_until = now()").await;
        }
        let mut holder = db.begin().await;
        let mut is_left = holder.scalar(LOCK).await > 0;
        let relay = relay.spawn();
        while is_left {
            eventually(LONG, || db.scalar(db.lock_waits()), |waits| *waits > 0).await;
            let mut next = db.begin().await;
            is_left = tokio::join!(biased; next.scalar(LOCK), holder.commit()).0 > 0;
            holder = next;
        }
        holder.commit().await;
        recorder.started(1).await;
        relay.shutdown().await.expect("stops");
        db.execute("DELETE FROM outbox; DELETE FROM outbox_topics")
            .await;
    }
}

//! Dedup keys and `replace` on topics with subscribers: a message goes to all of them or to none, unless its key is from plain SQL.

use std::{collections::BTreeMap, time::Duration};

use outbox::{
    Delivery, HandlerError, State,
    operator::{Cancellation, MessageRef, MessageState, Rescheduling, Standing},
    publish::Fate,
    testing::Kit,
};
use outbox_tests::{
    Db, Gate, Recorder, each, eventually, on_every_database,
    recorder::{Step, Task},
    relay,
    team::{ALL, Mailer, Team, once},
    wait::{LONG, secs},
};

use crate::support::{all_delivered, drained, insert, names, pause, resume, rows_at};

on_every_database! {
    all: [
        a_dead_letter_keeps_no_message_from_its_subscriber,
        a_period_of_zero_skips_nobody,
        a_dead_copy_does_not_end_the_period,
        a_publish_within_the_period_is_a_duplicate,
        the_unnamed_handler_sees_the_published_id,
        a_key_with_a_period_names_the_copies,
        a_key_from_plain_sql_applies_to_each_subscriber,
        a_replacement_supersedes_the_waiting_copies,
        a_replacement_supersedes_a_copy_that_is_in_flight,
        a_replacement_keeps_the_place_of_a_copy_in_its_backlog,
        a_cancel_by_key_removes_the_copies_of_an_earlier_message,
        a_cancel_by_key_prevents_the_retry_of_a_copy_in_flight,
        a_cancel_by_key_removes_the_waiting_copies_of_a_partly_handled_message,
    ],
    servers: [
        a_copy_that_its_handler_has_locked_delays_no_other_message,
        a_locked_copy_of_an_ordered_topic_does_not_stop_the_fan_out,
    ],
    snapshots: [a_repeat_is_a_duplicate_at_any_isolation_level],
}

const HOUR: Duration = secs(3_600);

/// The places of `mailer` and of the unnamed handler in [`Team::starts`]. The latter gets the published row instead of a new one.
const NAMED_AND_UNNAMED: [usize; 2] = [0, 2];

/// A team in which one member fails on the first attempt of the message `first`.
fn team_with(member: usize, error: fn() -> HandlerError) -> Team {
    let failing = Recorder::new(move |call| async move {
        match (&*call.name, call.delivery.attempt()) {
            ("first", 1) => Err(error()),
            _ => Ok(()),
        }
    });
    let mut team = Team::succeeding();
    match member {
        0 => team.mailer = Mailer(failing),
        _ => team.plain = failing,
    }
    team
}

fn dies() -> HandlerError {
    HandlerError::dead_letter("never")
}

fn waits() -> HandlerError {
    HandlerError::retry_after(HOUR, "later")
}

fn all_got(names: &[&str]) -> [BTreeMap<String, usize>; 3] {
    [(); 3].map(|()| once(names))
}

async fn publish(db: &Db, name: &str, period: Duration) -> Fate {
    let task = Task::named(name);
    let keyed = task.publication().dedup_key("key", period);
    db.publish(&keyed).await.fate
}

async fn replace(db: &Db, name: &str, delay: Duration) {
    let (task, mut tx) = (Task::named(name), db.begin().await);
    let publication = task.publication().to(&db.outbox()).delay(delay);
    publication.replace("key", &mut tx).await.expect("replaces");
    tx.commit().await;
}

async fn cancel(db: &Db) -> Cancellation {
    let (by_key, mut tx) = (MessageRef::dedup_key::<Task>("key"), db.begin().await);
    let outcome = db.outbox().cancel(by_key, &mut tx).await;
    tx.commit().await;
    outcome.expect("answers")
}

/// Lets every backoff and delay end, and delivers what is left.
async fn finish(db: &Db, team: &Team) {
    let kit = Kit::new(relay!(db, ALL, team));
    kit.advance(2 * HOUR).await.expect("advances");
    kit.drain().await.expect("drains");
}

async fn a_dead_letter_keeps_no_message_from_its_subscriber(db: Db) {
    for member in NAMED_AND_UNNAMED {
        let team = team_with(member, dies);
        let relay = relay!(db, ALL, team);
        for name in ["first", "second"] {
            assert_eq!(publish(&db, name, Duration::ZERO).await, Fate::New);
            drained(&relay).await;
        }
        assert_eq!(team.starts(), all_got(&["first", "second"]));
    }
    assert_eq!(db.count("state = 'dead'").await, 2);
}

async fn a_period_of_zero_skips_nobody(db: Db) {
    for member in NAMED_AND_UNNAMED {
        let team = team_with(member, waits);
        let relay = relay!(db, ALL, team);
        publish(&db, "first", Duration::ZERO).await;
        drained(&relay).await;
        assert_eq!(publish(&db, "second", Duration::ZERO).await, Fate::New);
        pause(&db, "lab.task").await;
        drained(&relay).await;
        // The earlier copy keeps the key.
        assert_eq!(db.count("dedup_key IS NOT NULL AND attempts = 0").await, 2);
        resume(&db, "lab.task").await;
        finish(&db, &team).await;
        let mut expected = all_got(&["first", "second"]);
        expected[member].insert("first".to_owned(), 2);
        assert_eq!(team.starts(), expected);
    }
}

async fn a_dead_copy_does_not_end_the_period(db: Db) {
    for member in NAMED_AND_UNNAMED {
        let team = team_with(member, dies);
        let kit = Kit::new(relay!(db, ALL, team));
        for (name, is_new) in [("first", true), ("repeat", false), ("second", true)] {
            assert_eq!(publish(&db, name, HOUR).await == Fate::New, is_new);
            kit.drain().await.expect("drains");
            kit.advance(HOUR / 2).await.expect("advances");
        }
        assert_eq!(team.starts(), all_got(&["first", "second"]));
        db.execute("DELETE FROM outbox").await;
    }
}

async fn a_repeat_is_a_duplicate_at_any_isolation_level(db: Db) {
    a_publish_within_the_period_is_a_duplicate(db).await;
}

async fn a_publish_within_the_period_is_a_duplicate(db: Db) {
    let team = team_with(0, || HandlerError::retry_after(10 * HOUR, "later"));
    let kit = Kit::new(relay!(db, ALL, team));
    let task = Task::named("first");
    let keyed = |key| task.publication().dedup_key(key, HOUR);
    let id = db.publish(&keyed("key")).await.id;
    pause(&db, "lab.task").await;
    let state = MessageState::Delivered;
    for _ in 0..2 {
        kit.drain().await.expect("drains");
        let fate = publish(&db, "repeated", HOUR).await;
        assert_eq!(fate, Fate::Duplicate { id, state });
        let mut tx = db.begin().await;
        let batch = [keyed("key"), keyed("other")];
        let published = db.outbox().publish_all(batch, &mut tx).await;
        let published = published.expect("publishes");
        assert!(published[0].is_duplicate() && !published[1].is_duplicate());
        tx.rollback().await;
        kit.drain().await.expect("drains");
        resume(&db, "lab.task").await;
    }
    assert_eq!(team.starts(), all_got(&["first"]));

    // The period has ended, although `mailer` still has its copy.
    finish(&db, &team).await;
    assert_eq!(publish(&db, "second", HOUR).await, Fate::New);
    kit.drain().await.expect("drains");
    assert_eq!(team.starts(), all_got(&["first", "second"]));
}

async fn the_unnamed_handler_sees_the_published_id(db: Db) {
    let for_handler = db.clone();
    let plain = Recorder::new(move |call| {
        let db = for_handler.clone();
        async move {
            let mut tx = db.begin().await;
            call.delivery.settle_in(&mut tx).await?;
            Ok(tx.try_commit().await?)
        }
    });
    let team = Team {
        plain,
        ..Team::succeeding()
    };
    let relay = relay!(db, ALL, team);
    let id = db
        .publish(&Task::named("first").publication().dedup_key("key", HOUR))
        .await
        .id;
    assert_eq!(drained(&relay).await.delivered, 3);
    let delivery = team.plain.calls().remove(0).delivery;
    assert_eq!((delivery.id(), delivery.message_id()), (id, id));
    assert!(delivery.headers().is_empty());
}

async fn a_key_with_a_period_names_the_copies(db: Db) {
    let relay = relay!(db, ALL, Team::succeeding());
    let outbox = db.outbox();
    pause(&db, "lab.task").await;
    let id = db
        .publish(&Task::named("first").publication().dedup_key("key", HOUR))
        .await
        .id;
    drained(&relay).await;
    let of_mailer = || MessageRef::dedup_key_of("lab.task@mailer", "key");
    for message in [id.into(), MessageRef::dedup_key::<Task>("key"), of_mailer()] {
        let story = each!(db, pool => outbox.story(pool, message).await);
        let story = story.expect("reads").expect("exists");
        assert!(
            matches!(story.standing, Standing::Paused { .. }),
            "{story:?}"
        );
        assert_eq!(
            (
                story.message_id,
                story.dedup_key.as_deref(),
                story.copies.len()
            ),
            (id, Some("key"), 3)
        );
    }
    let contents = each!(db, pool => outbox.contents(pool, id).await).expect("reads");
    assert!(contents.expect("exists").payload.contains("first"));

    let is_delayed = format!(
        "state = 'pending' AND available_at > {}",
        db.ahead(HOUR / 2)
    );
    for (message, delayed) in [(of_mailer(), 1), (id.into(), 3)] {
        let mut tx = db.begin().await;
        let outcome = outbox.reschedule(message, HOUR, &mut tx).await;
        assert_eq!(outcome.expect("answers"), Rescheduling::Rescheduled);
        tx.commit().await;
        assert_eq!(db.count(&is_delayed).await, delayed);
    }
    // Each kind of cancel frees the key.
    for message in [MessageRef::dedup_key::<Task>("key"), of_mailer()] {
        let mut tx = db.begin().await;
        let outcome = outbox.cancel(message, &mut tx).await;
        assert_eq!(outcome.expect("answers"), Cancellation::Cancelled);
        tx.commit().await;
        assert_eq!(db.count("1 = 1").await, 0);
        assert_eq!(publish(&db, "again", HOUR).await, Fate::New);
        drained(&relay).await;
    }
}

async fn a_key_from_plain_sql_applies_to_each_subscriber(db: Db) {
    for member in NAMED_AND_UNNAMED {
        for (error, skips) in [(waits as fn() -> _, true), (dies, false)] {
            let team = team_with(member, error);
            let relay = relay!(db, ALL, team);
            for name in ["first", "second"] {
                insert(&db, name, &[("dedup_key", "'key'")]).await;
                drained(&relay).await;
            }
            let mut expected = all_got(&["first", "second"]);
            if skips {
                expected[member] = once(&["first"]);
            }
            assert_eq!(team.starts(), expected);
            db.execute("DELETE FROM outbox").await;
        }
    }
}

async fn a_replacement_supersedes_the_waiting_copies(db: Db) {
    for member in NAMED_AND_UNNAMED {
        let team = team_with(member, waits);
        let relay = relay!(db, ALL, team);
        pause(&db, "lab.task@search").await;
        for name in ["first", "second"] {
            replace(&db, name, Duration::ZERO).await;
            drained(&relay).await;
        }
        resume(&db, "lab.task@search").await;
        finish(&db, &team).await;
        let mut expected = all_got(&["first", "second"]);
        expected[1] = once(&["second"]);
        assert_eq!(team.starts(), expected);
        assert_eq!(db.count("state <> 'delivered'").await, 0);
    }
}

async fn copies_delivered(db: &Db) {
    eventually(LONG, || db.count("state <> 'delivered'"), |left| *left == 0).await;
}

/// A team whose `mailer` fails on the message `first` once the gate opens.
fn team_with_a_slow_failure() -> (Gate, Team) {
    let gate = Gate::closed();
    let passing = gate.clone();
    let mailer = Mailer(Recorder::new(move |call| {
        let gate = passing.clone();
        async move {
            if (&*call.name, call.delivery.attempt()) != ("first", 1) {
                return Ok(());
            }
            gate.pass().await;
            Err(HandlerError::retry("not now"))
        }
    }));
    let team = Team {
        mailer,
        ..Team::succeeding()
    };
    (gate, team)
}

async fn a_replacement_supersedes_a_copy_that_is_in_flight(db: Db) {
    let (gate, team) = team_with_a_slow_failure();
    let relay = relay!(db, ALL, team).spawn();
    replace(&db, "first", Duration::ZERO).await;
    team.mailer.0.started(1).await;
    replace(&db, "second", Duration::ZERO).await;
    team.search.0.started(2).await;
    gate.open();
    copies_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(names(&team.mailer.0), ["first", "second"]);
}

async fn a_replacement_keeps_the_place_of_a_copy_in_its_backlog(db: Db) {
    let team = Team::succeeding();
    let kit = Kit::new(relay!(db, ALL, team));
    pause(&db, "lab.task").await;
    replace(&db, "first", Duration::ZERO).await;
    kit.drain().await.expect("drains");
    kit.advance(HOUR).await.expect("advances");
    let (task, mut tx) = (Task::named("second"), db.begin().await);
    let publication = task.publication().to(&db.outbox()).expires_in(HOUR / 2);
    publication.replace("key", &mut tx).await.expect("replaces");
    tx.commit().await;
    kit.drain().await.expect("drains");
    let is_old = format!("available_at < {}", db.ago(HOUR / 2));
    assert_eq!(db.count(&is_old).await, 3);
    // The expiry still counts from the replacement.
    resume(&db, "lab.task").await;
    pause(&db, "lab.task@search").await;
    assert_eq!(kit.drain().await.expect("drains").delivered, 2);
    kit.advance(HOUR / 2 + secs(60)).await.expect("advances");
    resume(&db, "lab.task@search").await;
    assert_eq!(kit.drain().await.expect("drains").dead, 1);
    assert_eq!(
        team.starts(),
        [once(&["second"]), once(&[]), once(&["second"])]
    );
}

async fn a_cancel_by_key_removes_the_copies_of_an_earlier_message(db: Db) {
    for member in NAMED_AND_UNNAMED {
        let team = team_with(member, waits);
        let relay = relay!(db, ALL, team);
        replace(&db, "first", Duration::ZERO).await;
        drained(&relay).await;
        replace(&db, "second", HOUR).await;
        assert_eq!(cancel(&db).await, Cancellation::Cancelled);
        assert_eq!(db.count("1 = 1").await, 0);
    }
}

async fn a_cancel_by_key_prevents_the_retry_of_a_copy_in_flight(db: Db) {
    let (gate, team) = team_with_a_slow_failure();
    let relay = relay!(db, ALL, team).spawn();
    replace(&db, "first", Duration::ZERO).await;
    team.mailer.0.started(1).await;
    replace(&db, "second", HOUR).await;
    assert_eq!(cancel(&db).await, Cancellation::Cancelled);
    gate.open();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(names(&team.mailer.0), ["first"]);
}

async fn a_cancel_by_key_removes_the_waiting_copies_of_a_partly_handled_message(db: Db) {
    let relay = relay!(db, ALL, team_with(0, waits));
    replace(&db, "first", Duration::ZERO).await;
    drained(&relay).await;
    assert_eq!(cancel(&db).await, Cancellation::PartlyCancelled);
    assert_eq!(cancel(&db).await, Cancellation::Gone);
}

async fn a_copy_that_its_handler_has_locked_delays_no_other_message(db: Db) {
    let (gate, team) = team_with_a_slow_failure();
    let relay = relay!(db, ALL, team).spawn();
    replace(&db, "first", Duration::ZERO).await;
    let (call, mut tx) = (team.mailer.0.started(1).await.remove(0), db.begin().await);
    call.delivery.settle_in(&mut tx).await.expect("settles");
    replace(&db, "second", Duration::ZERO).await;
    // The first of these can be copied before the fan-out meets the lock.
    for (calls, name) in [(2, "other"), (3, "later")] {
        db.publish(&Task::named(name)).await;
        assert_eq!(team.mailer.0.started(calls).await[calls - 1].name, name);
    }
    if let Db::Postgres(_) = db {
        // A fan-out that waited would keep one of the relay's connections.
        assert_eq!(db.scalar(db.lock_waits()).await, 0);
    }
    // The handler's transaction fails, so its copy still has to be superseded.
    tx.rollback().await;
    team.search.0.started(4).await;
    gate.open();
    copies_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(names(&team.mailer.0), ["first", "later", "other", "second"]);
}

#[outbox::handler(subscriber = "ledger")]
async fn book(
    step: Step,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(step.name, step.number, delivery).await
}

static LEDGER: outbox::Router<Recorder> = outbox::router![book];

async fn a_locked_copy_of_an_ordered_topic_does_not_stop_the_fan_out(db: Db) {
    let (gate, recorder) = Recorder::gated();
    let relay = relay!(db, LEDGER, recorder).spawn();
    let publish = async |number| {
        let name = "account".to_owned();
        let step = Step { name, number };
        let keyed = step.publication().dedup_key("key", Duration::ZERO);
        assert!(!db.publish(&keyed).await.is_duplicate());
    };
    publish(1).await;
    let (call, mut tx) = (recorder.started(1).await.remove(0), db.begin().await);
    call.delivery.settle_in(&mut tx).await.expect("settles");
    publish(2).await;
    rows_at(&db, <Step as outbox::Message>::TOPIC, 0).await;
    tx.commit().await;
    gate.open();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    let numbers = recorder.calls().into_iter().map(|call| call.number);
    assert_eq!(Vec::from_iter(numbers), [1, 2]);
}

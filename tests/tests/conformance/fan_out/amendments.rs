//! A published id or a dedup key reaches all copies of a message.

use std::{assert_matches, time::Duration};

use outbox::{
    Delivery, HandlerError, Publish,
    operator::{Cancellation, MessageRef, Rescheduling},
    publish::Fate,
};
use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::Task,
    relay,
    team::{ALL, MAILER, SEARCH, Team, once},
    wait::secs,
};
use uuid::Uuid;

use crate::support::{drained, unless_snapshot_is_stale};

on_every_database! {
    all: [
        a_cancel_removes_all_copies,
        a_reschedule_moves_all_copies,
        a_message_that_one_subscriber_has_handled_is_running,
        the_failed_copy_of_the_unnamed_handler_is_rescheduled_alone,
        an_id_is_a_duplicate_while_any_copy_exists,
        a_subscriber_gets_the_same_id_for_the_same_message,
        headers_that_a_handler_passes_on_do_not_change_the_identity,
    ],
    servers: [a_cancel_finds_copies_that_are_newer_than_its_snapshot],
}

/// Subscribes `mailer` and `search`.
async fn subscribe(db: &Db) {
    for router in [&MAILER, &SEARCH] {
        drained(&relay!(db, *router, Team::succeeding())).await;
    }
}

/// Makes the copies, which no subscriber may handle yet.
async fn fan_out(db: &Db) {
    outbox_tests::each!(db, pool => db.outbox().pause_all(pool, None).await).expect("pauses");
    drained(&relay!(db, MAILER, Team::succeeding())).await;
    outbox_tests::each!(db, pool => db.outbox().resume_all(pool).await).expect("resumes");
    assert_eq!(db.count("subscriber = ''").await, 0);
}

async fn publish(db: &Db, message: &impl Publish) -> outbox::Published {
    let mut tx = db.begin().await;
    let published = db.outbox().publish(message, &mut tx).await;
    tx.commit().await;
    published.expect("publishes")
}

async fn cancel(db: &Db, message: impl Into<MessageRef>) -> Cancellation {
    let mut tx = db.begin().await;
    let outcome = db.outbox().cancel(message, &mut tx).await;
    tx.commit().await;
    outcome.expect("answers")
}

async fn postpone(db: &Db, message: impl Into<MessageRef>) -> Rescheduling {
    let mut tx = db.begin().await;
    let outcome = db.outbox().reschedule(message, secs(3_600), &mut tx).await;
    tx.commit().await;
    outcome.expect("answers")
}

async fn a_cancel_removes_all_copies(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team);
    let by_id = db.publish(&Task::named("by id")).await;
    publish(
        &db,
        &Task::named("by key")
            .publication()
            .dedup_key("k", Duration::ZERO),
    )
    .await;
    db.publish(&Task::named("stays")).await;
    fan_out(&db).await;
    assert_eq!(cancel(&db, &by_id).await, Cancellation::Cancelled);
    let by_key = || MessageRef::dedup_key::<Task>("k");
    assert_eq!(cancel(&db, by_key()).await, Cancellation::Cancelled);
    assert_eq!(cancel(&db, by_key()).await, Cancellation::Gone);
    drained(&relay).await;
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["stays"])));
}

async fn a_reschedule_moves_all_copies(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team);
    let later = db.publish(&Task::named("later")).await;
    fan_out(&db).await;
    assert_eq!(postpone(&db, &later).await, Rescheduling::Rescheduled);
    assert_eq!(drained(&relay).await.delivered, 0);
    assert_eq!(db.count("state = 'pending'").await, 3);
}

async fn a_message_that_one_subscriber_has_handled_is_running(db: Db) {
    subscribe(&db).await;
    let team = Team::succeeding();
    let published = publish(
        &db,
        &Task::named("one")
            .publication()
            .dedup_key("k", Duration::ZERO),
    )
    .await;
    drained(&relay!(db, MAILER, team)).await;
    assert_eq!(cancel(&db, &published).await, Cancellation::Running);
    for message in [
        MessageRef::from(&published),
        MessageRef::dedup_key::<Task>("k"),
    ] {
        assert_eq!(postpone(&db, message).await, Rescheduling::Running);
    }
    drained(&relay!(db, SEARCH, team)).await;
    assert_eq!(team.starts(), [once(&["one"]), once(&["one"]), once(&[])]);
    assert_eq!(cancel(&db, &published).await, Cancellation::Gone);
}

async fn the_failed_copy_of_the_unnamed_handler_is_rescheduled_alone(db: Db) {
    let plain = Recorder::new(|_| async { Err(HandlerError::retry("not now")) });
    let team = Team {
        plain,
        ..Team::succeeding()
    };
    let relay = relay!(db, ALL, team);
    let published = db.publish(&Task::named("one")).await;
    assert_eq!(drained(&relay).await.delivered, 2);
    assert_eq!(postpone(&db, &published).await, Rescheduling::Rescheduled);
    assert_eq!(cancel(&db, &published).await, Cancellation::Running);
}

async fn an_id_is_a_duplicate_while_any_copy_exists(db: Db) {
    subscribe(&db).await;
    let (team, id, task) = (Team::succeeding(), Uuid::new_v4(), Task::named("one"));
    assert_eq!(
        publish(&db, &task.publication().id(id)).await.fate,
        Fate::New
    );
    drained(&relay!(db, MAILER, team)).await;
    let again = publish(&db, &task.publication().id(id)).await.fate;
    assert_matches!(again, Fate::Duplicate { id: found, .. } if found == id);
    drained(&relay!(db, SEARCH, team)).await;
    drained(&relay!(db, MAILER, team)).await;
    assert_eq!(team.starts(), [once(&["one"]), once(&["one"]), once(&[])]);
}

async fn a_subscriber_gets_the_same_id_for_the_same_message(db: Db) {
    let (team, id, task) = (Team::succeeding(), Uuid::new_v4(), Task::named("one"));
    for router in [&SEARCH, &ALL] {
        let relay = relay!(db, *router, team);
        publish(&db, &task.publication().id(id)).await;
        drained(&relay).await;
    }
    let ids = |recorder: &Recorder| {
        let deliveries = recorder.calls().into_iter().map(|call| call.delivery);
        Vec::from_iter(
            deliveries
                .inspect(|delivery| assert_eq!(delivery.message_id(), id))
                .map(|delivery| Delivery::id(&delivery)),
        )
    };
    let (search, mailer) = (ids(&team.search.0), ids(&team.mailer.0));
    assert_eq!(search, [search[0]; 2]);
    assert!(search[0] != id && mailer[0] != id && search[0] != mailer[0]);
    assert_eq!(ids(&team.plain), [id]);
}

async fn headers_that_a_handler_passes_on_do_not_change_the_identity(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team);
    publish(&db, &Task::named("cause").publication().header("a", "b")).await;
    drained(&relay).await;
    let (cause, effect) = (
        team.search.0.calls().remove(0).delivery,
        Task::named("effect"),
    );
    let headers = cause.headers().iter();
    let effect = headers.fold(effect.publication(), |effect, (name, value)| {
        effect.header(name, value)
    });
    let id = publish(&db, &effect).await.id;
    assert_eq!(
        db.row(id).await.expect("is stored").headers.as_deref(),
        Some(r#"{"a":"b"}"#)
    );
    drained(&relay).await;
    for recorder in [&team.mailer.0, &team.search.0, &team.plain] {
        assert_eq!(recorder.calls()[1].delivery.message_id(), id);
    }
}

async fn a_cancel_finds_copies_that_are_newer_than_its_snapshot(db: Db) {
    subscribe(&db).await;
    let published = db.publish(&Task::named("one")).await;
    let mut transactions = [db.begin().await, db.begin().await];
    for tx in &mut transactions {
        tx.execute("SELECT count(*) FROM outbox").await;
    }
    publish(
        &db,
        &Task::named("newer")
            .publication()
            .dedup_key("k", Duration::ZERO),
    )
    .await;
    fan_out(&db).await;
    let messages = [
        MessageRef::from(&published),
        MessageRef::dedup_key::<Task>("k"),
    ];
    for (message, mut tx) in messages.into_iter().zip(transactions) {
        let outcome = db.outbox().cancel(message.clone(), &mut tx).await;
        tx.commit().await;
        let outcome = match unless_snapshot_is_stale(&db, outcome).await {
            Some(outcome) => outcome,
            None => cancel(&db, message).await,
        };
        assert_eq!(outcome, Cancellation::Cancelled);
    }
    assert_eq!(db.count("1 = 1").await, 0);
}

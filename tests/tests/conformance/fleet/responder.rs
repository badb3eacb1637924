//! One relay answers notifications, and the others step in when it cannot. Most tests turn polling off.

use outbox::{Delivery, HandlerError, RelayHandle, Router, State};
use outbox_tests::{
    Db, Gate, Recorder, eventually, on_every_database,
    recorder::{ALL, OTHER_TASKS, OtherTask, TASKS, Task, run_errand},
    relay,
    wait::{HARDLY_EVER, LONG, millis, secs, within},
    worker::{Settings, Workers},
};
use sqlx::postgres::PgListener;

use crate::{
    relay::{
        scheduling::gated,
        trickles::calls,
        wakes::{armed, channel},
    },
    support::{all_delivered, delivered},
};

on_every_database! {
    direct: [
        others_answer_when_the_responder_stops,
        others_answer_when_the_responder_is_frozen_or_killed,
        a_responder_resigns_when_it_stops,
        two_polls_deliver_what_the_responder_ignores,
        eight_relays_run_eight_slow_handlers,
        others_take_the_messages_beyond_a_handlers_limit,
        relays_with_other_topics_keep_answering,
        a_relay_does_not_wait_for_the_responder_of_other_topics,
    ],
}

#[outbox::handler(rate = "1/h")]
async fn rarely(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

static LIMITED: Router<Recorder> = outbox::router![rarely, run_errand];

fn errand() -> OtherTask {
    OtherTask {
        name: "errand".to_owned(),
        number: 0,
    }
}

async fn start(db: &Db, router: &'static Router<Recorder>, recorder: &Recorder) -> RelayHandle {
    relay!(db, *router, recorder; poll_interval(HARDLY_EVER), listener(db.url())).spawn()
}

/// Publishes until ten messages in a row have cost one claim each and hardly a probe, which shows that only one relay answers.
async fn elect(db: &Db, message: &impl outbox::Publish) {
    let statements =
        async || calls(db, "UPDATE%SKIP LOCKED%").await + calls(db, "WITH clock%").await;
    armed(db).await;
    within(LONG, async {
        loop {
            let before = statements().await;
            for _ in 0..10 {
                delivered(db, db.publish(message).await.id).await;
                tokio::time::sleep(millis(20)).await;
            }
            if statements().await - before < 17 {
                return;
            }
        }
    })
    .await;
}

async fn others_answer_when_the_responder_stops(db: Db) {
    let mut relays = Vec::new();
    for _ in 0..3 {
        let recorder = Recorder::succeeding();
        relays.push((start(&db, &TASKS, &recorder).await, recorder));
    }
    while !relays.is_empty() {
        elect(&db, &Task::named("task")).await;
        let id = db.publish(&Task::named("last")).await.id;
        delivered(&db, id).await;
        let responder = relays
            .iter()
            .position(|(_, recorder)| recorder.starts(id) == 1);
        relays
            .remove(responder.expect("one relay has it"))
            .0
            .shutdown()
            .await
            .expect("stops");
    }
}

async fn others_answer_when_the_responder_is_frozen_or_killed(db: Db) {
    // This relay serves none of the messages. It stays the notify leader, so publishers keep notifying.
    let leader = start(&db, &OTHER_TASKS, &Recorder::succeeding()).await;
    armed(&db).await;
    let workers = Workers::new(env!("CARGO_BIN_EXE_worker"), &db);
    let settings = Settings {
        listener: true,
        poll_interval: HARDLY_EVER,
        ..Settings::default()
    };
    let mut running = Vec::from_iter((0..3).map(|_| workers.relay(&settings)));
    let listeners = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'outbox listener'";
    eventually(LONG, || db.scalar(listeners), |listeners| *listeners == 4).await;
    for is_killed in [false, true] {
        elect(&db, &Task::named("task")).await;
        let last = workers.starts().pop().expect("a handler has run");
        let responder = running
            .iter()
            .position(|worker| worker.process() == last.process);
        let responder = running.remove(responder.expect("it is running"));
        match is_killed {
            true => responder.kill(),
            false => responder.pause(),
        }
        delivered(&db, db.publish(&Task::named("unanswered")).await.id).await;
    }
    leader.shutdown().await.expect("stops");
}

/// Makes the only relay the responder. Returns a listener on the peers' channel, and the note with which it has volunteered.
async fn overhear_election(db: &Db) -> (PgListener, String) {
    armed(db).await;
    let mut listener = PgListener::connect(&db.url()).await.expect("connects");
    listener
        .listen(&(channel(db).await + "_relays"))
        .await
        .expect("listens");
    let trickle = async {
        loop {
            delivered(db, db.publish(&Task::named("task")).await.id).await;
            tokio::time::sleep(millis(200)).await;
        }
    };
    let note = tokio::select! {
        note = next_note(&mut listener, "Answers") => note,
        never = trickle => never,
    };
    (listener, note)
}

async fn next_note(listener: &mut PgListener, duty: &str) -> String {
    within(LONG, async {
        loop {
            let note = listener.recv().await.expect("receives");
            if note.payload().contains(duty) {
                return note.payload().to_owned();
            }
        }
    })
    .await
}

/// Without this notification, the peers would only take over after a timeout.
async fn a_responder_resigns_when_it_stops(db: Db) {
    let relay = start(&db, &TASKS, &Recorder::succeeding()).await;
    let (mut listener, volunteered) = overhear_election(&db).await;
    relay.shutdown().await.expect("stops");
    let resigned = next_note(&mut listener, "Resigns").await;
    assert_eq!(resigned, volunteered.replace("Answers", "Resigns"));
}

/// This is worse than a frozen responder: one that keeps confirming and claims nothing, so that its peer never takes over.
async fn two_polls_deliver_what_the_responder_ignores(db: Db) {
    let (recorder, poll) = (Recorder::succeeding(), secs(3));
    let gone = start(&db, &TASKS, &recorder).await;
    let (mut listener, confirmation) = overhear_election(&db).await;
    let channel = channel(&db).await;
    gone.shutdown().await.expect("stops");

    let peer = relay!(db, TASKS, recorder; poll_interval(poll), listener(db.url())).spawn();
    let confirm = async {
        loop {
            sqlx::query("SELECT pg_notify($1, ''), pg_notify($1 || '_relays', $2)")
                .bind(&channel)
                .bind(&confirmation)
                .execute(&mut listener)
                .await
                .expect("notifies");
            tokio::time::sleep(millis(50)).await;
        }
    };
    let deliver = async {
        armed(&db).await;
        for _ in 0..3 {
            let id = db.publish(&Task::named("ignored")).await.id;
            within(2 * poll, delivered(&db, id)).await;
        }
    };
    tokio::select! {
        () = deliver => {}
        never = confirm => never,
    }
    peer.shutdown().await.expect("stops");
}

async fn eight_relays_run_eight_slow_handlers(db: Db) {
    let (gate, mut relays) = (Gate::closed(), Vec::new());
    let recorder = gated(&gate);
    for _ in 0..8 {
        relays.push(relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), listener(db.url()), concurrency(1), prefetch(3)).spawn());
    }
    elect(&db, &Task::named("quick")).await;
    let quick = recorder.calls().len();
    db.publish_all(&vec![Task::named("slow"); 8 * 3]).await;
    recorder.started(quick + 8).await;
    gate.open();
    all_delivered(&db).await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}

async fn others_take_the_messages_beyond_a_handlers_limit(db: Db) {
    let (recorder, mut relays) = (Recorder::succeeding(), Vec::new());
    for _ in 0..3 {
        relays.push(start(&db, &LIMITED, &recorder).await);
    }
    elect(&db, &errand()).await;
    for _ in &relays {
        delivered(&db, db.publish(&Task::named("limited")).await.id).await;
    }
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}

async fn relays_with_other_topics_keep_answering(db: Db) {
    let recorder = Recorder::succeeding();
    let old = start(&db, &TASKS, &recorder).await;
    elect(&db, &Task::named("task")).await;
    let new = [
        start(&db, &OTHER_TASKS, &recorder).await,
        start(&db, &ALL, &recorder).await,
    ];
    for _ in 0..15 {
        db.publish(&Task::named("task")).await;
        db.publish(&errand()).await;
        all_delivered(&db).await;
    }
    for relay in new.into_iter().chain([old]) {
        relay.shutdown().await.expect("stops");
    }
}

/// Notifications keep the responders confirming, so no timeout can rescue a relay that waits for the wrong one.
async fn a_relay_does_not_wait_for_the_responder_of_other_topics(db: Db) {
    let recorder = Recorder::succeeding();
    let old = start(&db, &TASKS, &recorder).await;
    let (mut listener, _) = overhear_election(&db).await;
    let new = start(&db, &OTHER_TASKS, &recorder).await;
    let notification = format!("SELECT pg_notify('{}', '')", channel(&db).await);
    let notify = async {
        loop {
            db.execute(&notification).await;
            tokio::time::sleep(millis(200)).await;
        }
    };
    let deliver = async {
        for _ in 0..5 {
            next_note(&mut listener, "Answers").await;
            db.publish(&Task::named("task")).await;
            db.publish(&errand()).await;
            all_delivered(&db).await;
        }
    };
    tokio::select! {
        () = deliver => {}
        never = notify => never,
    }
    tokio::try_join!(old.shutdown(), new.shutdown()).expect("both stop");
}

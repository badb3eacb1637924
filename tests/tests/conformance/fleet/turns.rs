//! Relays take turns to answer notifications, and step in for one that cannot. These tests turn polling off.

use outbox::{Delivery, HandlerError, Router, State, relay::RelayHandle};
use outbox_tests::{
    Db, Gate, Recorder, eventually, on_every_database,
    recorder::{ALL, OTHER_TASKS, OtherTask, TASKS, Task, run_errand},
    relay,
    wait::{HARDLY_EVER, LONG, millis, within},
    worker::{Settings, Workers},
};

use crate::{
    relay::{scheduling::gated, trickles::calls, wakes::armed},
    support::{all_delivered, delivered},
};

on_every_database! {
    direct: [
        the_remaining_relays_share_the_turns_after_each_stop,
        others_answer_in_the_turns_of_a_frozen_or_killed_relay,
        eight_relays_run_eight_slow_handlers,
        others_take_the_messages_beyond_a_handlers_limit,
        relays_with_other_topics_keep_answering,
        the_notify_leader_hands_over_when_it_stops,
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

/// Publishes until ten messages in a row have cost hardly more than one claim each, which shows that one relay at a time answers.
async fn settle_turns(db: &Db, message: &impl outbox::Publish) {
    let statements =
        async || calls(db, "UPDATE%SKIP LOCKED%").await + calls(db, "WITH clock%").await;
    let relays = || db.scalar("SELECT count(*) FROM outbox_relays");
    armed(db).await;
    within(LONG, async {
        loop {
            let (began, before) = (std::time::Instant::now(), statements().await);
            for _ in 0..10 {
                delivered(db, db.publish(message).await.id).await;
                tokio::time::sleep(millis(20)).await;
            }
            // Each relay also probes about once a second.
            if statements().await - before
                < 17 + relays().await * (1 + began.elapsed().as_secs() as i64)
            {
                return;
            }
        }
    })
    .await;
}

async fn the_remaining_relays_share_the_turns_after_each_stop(db: Db) {
    let (recorder, mut relays) = (Recorder::succeeding(), Vec::new());
    for _ in 0..3 {
        relays.push(start(&db, &TASKS, &recorder).await);
    }
    while !relays.is_empty() {
        settle_turns(&db, &Task::named("task")).await;
        for relay in &relays {
            let before = relay.counts().claimed;
            let publish = async || {
                db.publish(&Task::named("task")).await;
                relay.counts().claimed
            };
            eventually(LONG, publish, |claimed| *claimed > before + 3).await;
        }
        relays.remove(0).shutdown().await.expect("stops");
    }
}

async fn others_answer_in_the_turns_of_a_frozen_or_killed_relay(db: Db) {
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
    settle_turns(&db, &Task::named("task")).await;
    running.remove(0).kill();
    running[0].pause();
    for _ in 0..8 {
        delivered(&db, db.publish(&Task::named("unanswered")).await.id).await;
    }
    leader.shutdown().await.expect("stops");
}

async fn eight_relays_run_eight_slow_handlers(db: Db) {
    let (gate, mut relays) = (Gate::closed(), Vec::new());
    let recorder = gated(&gate);
    for _ in 0..8 {
        relays.push(relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), listener(db.url()), concurrency(1), prefetch(3)).spawn());
    }
    settle_turns(&db, &Task::named("quick")).await;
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
    settle_turns(&db, &errand()).await;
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
    settle_turns(&db, &Task::named("task")).await;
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

/// A successor would also take over at its next ping, but four of those in a row take longer than this test waits.
async fn the_notify_leader_hands_over_when_it_stops(db: Db) {
    let recorder = Recorder::succeeding();
    let mut leader = start(&db, &TASKS, &recorder).await;
    let listening =
        || db.scalar("SELECT count(*) FROM outbox_relays WHERE routes::text LIKE '%taking_turns%'");
    within(LONG, async {
        for _ in 0..4 {
            armed(&db).await;
            let successor = start(&db, &TASKS, &recorder).await;
            eventually(LONG, listening, |relays| *relays == 2).await;
            std::mem::replace(&mut leader, successor)
                .shutdown()
                .await
                .expect("stops");
            delivered(&db, db.publish(&Task::named("task")).await.id).await;
        }
        armed(&db).await;
    })
    .await;
    leader.shutdown().await.expect("stops");
}

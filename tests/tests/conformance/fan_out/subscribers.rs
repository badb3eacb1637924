//! Several subscribers to one topic: each receives its own copy of every message, and none is lost.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use outbox::{
    Delivery, HandlerError, State,
    operator::Cancellation,
    relay::{DeadLettered, Health},
    testing::{Kit, Outcome},
};
use outbox_tests::{
    Call, Db, Recorder, each, eventually, on_every_database,
    recorder::{TASK, Task},
    relay,
    team::{ALL, MAILER, Mailer, PLAIN, Search, Team, once},
    wait::{LONG, within},
    worker::{Settings, Workers},
};
use uuid::Uuid;

use crate::{
    relay::damaged::{curse, lift_the_curse},
    support::{
        all_delivered, delivered, drained, insert, insert_expired, pause,
        record_an_unnamed_handler, resume, rows_at, rows_left, subscribers,
    },
};

on_every_database! {
    all: [
        each_subscriber_receives_every_message,
        a_failing_subscriber_does_not_affect_the_others,
        an_unnamed_handler_continues_when_a_subscriber_joins,
        an_unnamed_handler_misses_nothing_while_its_relay_is_stopped,
        dead_letters_of_an_unnamed_handler_report_the_plain_topic,
        a_subscriber_that_joins_during_publishing_receives_the_messages,
        a_message_whose_fan_out_fails_does_not_block_others,
        nothing_is_kept_for_an_unnamed_handler_that_never_existed,
        upgraded_tables_keep_copies_for_an_unnamed_handler,
        copies_keep_the_published_id_in_a_table_with_a_custom_name,
        each_version_waits_for_a_subscriber_that_can_read_it,
        a_waiting_message_can_be_cancelled_before_and_after_fan_out,
        expired_leases_and_plain_sql_rows_are_fanned_out,
        no_subscriber_misses_a_message_when_relays_are_killed,
        the_test_kit_delivers_to_all_subscribers,
    ]
}

async fn each_subscriber_receives_every_message(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team).spawn();
    assert_eq!(
        subscribers(&db).await,
        ["lab.task@", "lab.task@mailer", "lab.task@search"]
    );
    let published = db.publish(&Task::named("one")).await.id;
    let headers = [("tenant", "a \"b\" \\ }"), ("empty", "")];
    let two = Task::named("two");
    let publication = two.publication();
    let publication = headers
        .iter()
        .fold(publication, |publication, (name, value)| {
            publication.header(*name, *value)
        });
    let mut tx = db.begin().await;
    let with_headers = publication.to(&db.outbox()).publish(&mut tx).await;
    let with_headers = with_headers.expect("publishes").id;
    tx.commit().await;
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.claimed), (6, 6), "{counts:?}");
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["one", "two"])));
    let mut ids = Vec::new();
    for recorder in [&team.mailer.0, &team.search.0, &team.plain] {
        for Call { name, delivery, .. } in recorder.calls() {
            let (message, headers) = match &*name {
                "one" => (published, &[][..]),
                _ => (with_headers, &headers[..]),
            };
            assert_eq!(delivery.message_id(), message);
            for (name, value) in headers {
                assert_eq!(delivery.header(name), Some(*value));
            }
            ids.push(delivery.id());
        }
    }
    ids.sort();
    ids.dedup();
    assert_eq!(ids.len(), 6, "no two subscribers have the same id");
    assert!(ids.contains(&published));
}

async fn a_failing_subscriber_does_not_affect_the_others(db: Db) {
    let starts = Arc::new(AtomicUsize::new(0));
    let team = Team {
        search: Search(Recorder::new(move |_| {
            let start = starts.fetch_add(1, Ordering::Relaxed);
            async move {
                match start {
                    0 => Err(HandlerError::retry("not now")),
                    1 => Err(HandlerError::dead_letter("never")),
                    _ => Ok(()),
                }
            }
        })),
        ..Team::succeeding()
    };
    let relay = relay!(db, ALL, team).spawn();
    db.publish(&Task::named("one")).await;
    let dead = async || db.count("state = 'dead'").await;
    eventually(LONG, dead, |dead| *dead == 1).await;
    rows_left(&db, 1).await;
    let letters =
        each!(db, pool => db.outbox().dead_letters(pool).topic("lab.task@search").list().await);
    let letters = letters.expect("lists");
    assert_eq!(letters.len(), 1);
    let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive(letters[0].id).await);
    assert!(redriven.expect("redrives"));
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    let [mailer, search, plain] = team.starts();
    assert_eq!((mailer, plain), (once(&["one"]), once(&["one"])));
    assert_eq!(search["one"], 3);
}

async fn an_unnamed_handler_continues_when_a_subscriber_joins(db: Db) {
    let (first, second) = (Team::succeeding(), Team::succeeding());
    let there = relay!(db, PLAIN, first).spawn();
    let before = db.publish(&Task::named("before")).await.id;
    delivered(&db, before).await;
    // Another service subscribes and then stops. Its messages wait, and the first service continues.
    drained(&relay!(db, MAILER, second)).await;
    db.publish(&Task::named("after")).await;
    rows_at(&db, "lab.task@mailer", 1).await;
    rows_left(&db, 1).await;
    there.shutdown().await.expect("stops");
    assert_eq!(first.starts()[2], once(&["before", "after"]));
    // The same holds for a relay that starts later, and for one that drains.
    db.publish(&Task::named("drained")).await;
    assert_eq!(drained(&relay!(db, PLAIN, first)).await.delivered, 1);
    let relay = relay!(db, PLAIN, first);
    for name in ["again", "and again"] {
        db.publish(&Task::named(name)).await;
        assert_eq!(drained(&relay).await.delivered, 1, "{name}");
    }
    drained(&relay!(db, MAILER, second)).await;
    assert_eq!(
        second.starts()[0],
        once(&["after", "again", "and again", "drained"])
    );
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn an_unnamed_handler_misses_nothing_while_its_relay_is_stopped(db: Db) {
    record_an_unnamed_handler(&db).await;
    let (first, second) = (Team::succeeding(), Team::succeeding());
    // This subscriber's relay is not running, so it cannot register itself.
    let other = relay!(db, MAILER, second);
    drained(&other).await;
    db.publish(&Task::named("meanwhile")).await;
    assert_eq!(drained(&other).await.delivered, 1);
    drained(&relay!(db, PLAIN, first)).await;
    assert_eq!(first.starts()[2], once(&["meanwhile"]));
}

async fn nothing_is_kept_for_an_unnamed_handler_that_never_existed(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, MAILER, team);
    assert_eq!(subscribers(&db).await, ["lab.task@mailer"]);
    let published = db.publish(&Task::named("one")).await.id;
    assert_eq!(drained(&relay).await.delivered, 1);
    assert_eq!(db.count("1 = 1").await, 0);
    let delivery = &team.mailer.0.calls()[0].delivery;
    assert_eq!(delivery.message_id(), published);
    assert_ne!(delivery.id(), published);
}

async fn upgraded_tables_keep_copies_for_an_unnamed_handler(db: Db) {
    // The upgrade writes this setting, because older relays did not record their topics.
    db.execute("INSERT INTO outbox_settings (name, value) VALUES ('unnamed handlers', 'unknown')")
        .await;
    drop(relay!(db, MAILER, Team::succeeding()));
    assert_eq!(subscribers(&db).await, ["lab.task@", "lab.task@mailer"]);
}

async fn dead_letters_of_an_unnamed_handler_report_the_plain_topic(db: Db) {
    let never = || Recorder::new(|_| async { Err(HandlerError::dead_letter("never")) });
    let team = Team {
        mailer: Mailer(never()),
        plain: never(),
        ..Team::succeeding()
    };
    let died = Arc::new(Mutex::new(BTreeSet::new()));
    let note = {
        let died = Arc::clone(&died);
        move |letter: &DeadLettered| {
            died.lock().expect("not poisoned").insert(letter.topic);
        }
    };
    let relay = relay!(db, ALL, team; on_dead_letter(note));
    db.publish(&Task::named("one")).await;
    assert_eq!(drained(&relay).await.dead, 2);
    let died = died.lock().expect("not poisoned").clone();
    assert_eq!(died, BTreeSet::from([TASK, "lab.task@mailer"]));
}

async fn a_subscriber_that_joins_during_publishing_receives_the_messages(db: Db) {
    let team = Team::succeeding();
    let (outbox, task) = (db.outbox(), Task::named("one"));
    let mut tx = match &db {
        // SQLite allows one writer at a time, so the relay cannot subscribe concurrently.
        Db::Sqlite(_) => None,
        _ => Some(db.begin().await),
    };
    if let Some(tx) = &mut tx {
        outbox.publish(&task, tx).await.expect("publishes");
    }
    let relay = relay!(db, MAILER, team);
    match tx {
        Some(tx) => tx.commit().await,
        None => assert!(!db.publish(&task).await.is_duplicate()),
    }
    drained(&relay).await;
    assert_eq!(team.starts()[0], once(&["one"]));
}

async fn a_message_whose_fan_out_fails_does_not_block_others(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team);
    curse(&db, 20).await;
    db.publish_all(&Task::numbered(60)).await;
    let relay = relay.spawn();
    rows_left(&db, 1).await;
    let troubled = |health: &Health| *health != Health::Live;
    let health = eventually(LONG, async || relay.health(), troubled).await;
    assert!(format!("{health:?}").contains("cursed"), "{health:?}");
    lift_the_curse(&db).await;
    all_delivered(&db).await;
    eventually(LONG, async || relay.health(), |health| !troubled(health)).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(counts.delivered, 180, "{counts:?}");
}

#[outbox::message(topic = "lab.task", version = 2, from = Task)]
struct TaskV2 {
    name: String,
}

impl From<Task> for TaskV2 {
    fn from(task: Task) -> Self {
        Self { name: task.name }
    }
}

#[outbox::handler(subscriber = "search")]
async fn index_v2(
    task: TaskV2,
    State(Search(recorder)): State<Search>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, 2, delivery).await
}

static SEARCH_V2: outbox::Router<Team> = outbox::router![index_v2];

async fn copies_keep_the_published_id_in_a_table_with_a_custom_name(db: Db) {
    let letters = db.outbox_builder().table("letters").build();
    let letters = letters.expect("an outbox");
    each!(db, pool => letters.migrate(pool).await).expect("migrates");
    let team = Team::succeeding();
    let relay = relay!(db, ALL, team; outbox(&letters));
    drained(&relay).await;
    let published = db.publish_to(&letters, &Task::named("one")).await.id;
    assert_eq!(drained(&relay).await.delivered, 3);
    for recorder in [&team.mailer.0, &team.search.0, &team.plain] {
        assert_eq!(recorder.calls()[0].delivery.message_id(), published);
    }
}

async fn each_version_waits_for_a_subscriber_that_can_read_it(db: Db) {
    let team = Team::succeeding();
    let (old, new) = (relay!(db, MAILER, team), relay!(db, SEARCH_V2, team));
    db.publish(&Task::named("old")).await;
    db.publish(&TaskV2 {
        name: "new".to_owned(),
    })
    .await;
    drained(&old).await;
    drained(&new).await;
    assert_eq!(team.starts()[..2], [once(&["old"]), once(&["old", "new"])]);
    assert_eq!(
        db.count("subscriber = 'mailer' AND version = 2").await,
        1,
        "it waits for a build that reads it"
    );
}

async fn a_waiting_message_can_be_cancelled_before_and_after_fan_out(db: Db) {
    let team = Team::succeeding();
    drop(relay!(db, ALL, team));
    assert!(pause(&db, TASK).await);
    let cancel = async |id: Uuid| {
        let mut tx = db.begin().await;
        let cancelled = db.outbox().cancel(id, &mut tx).await.expect("cancels");
        tx.commit().await;
        cancelled
    };
    let waits = db.publish(&Task::named("waits")).await.id;
    assert_eq!(cancel(waits).await, Cancellation::Cancelled);
    let published = db.publish(&Task::named("handed out")).await.id;
    drained(&relay!(db, ALL, team)).await;
    assert_eq!(db.count("1 = 1").await, 3);
    assert_eq!(cancel(published).await, Cancellation::Cancelled);
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn expired_leases_and_plain_sql_rows_are_fanned_out(db: Db) {
    // A row in the state in which a killed relay leaves it.
    let expired = insert_expired(&db, "expired").await;
    let headers = [("headers", "' { } '")];
    insert(&db, "by hand", &headers).await;
    let team = Team::succeeding();
    drained(&relay!(db, ALL, team)).await;
    assert_eq!(
        team.starts(),
        [(); 3].map(|()| once(&["by hand", "expired"]))
    );
    let calls = team.mailer.0.calls();
    let of_expired = calls.iter().find(|call| call.name == "expired");
    assert_eq!(
        of_expired.map(|call| call.delivery.message_id()),
        Some(expired)
    );
}

async fn no_subscriber_misses_a_message_when_relays_are_killed(db: Db) {
    let team = Team::succeeding();
    drop(relay!(db, ALL, team));
    let workers = Workers::new(env!("CARGO_BIN_EXE_worker"), &db);
    let mut relays: Vec<_> = (0..3)
        .map(|_| workers.relay(&Settings::default()))
        .collect();
    for _ in 0..6 {
        db.publish_all(&Task::numbered(200)).await;
        relays.remove(0).kill();
        relays.push(workers.relay(&Settings::default()));
    }
    // These relays serve the unnamed handler, and fan out for all subscribers.
    rows_at(&db, "lab.task@mailer", 1_200).await;
    rows_at(&db, "lab.task@search", 1_200).await;
    rows_left(&db, 2_400).await;
    let mut plain: Vec<_> = workers.starts().iter().map(|start| start.id).collect();
    plain.sort();
    plain.dedup();
    assert_eq!(plain.len(), 1_200);
}

async fn the_test_kit_delivers_to_all_subscribers(db: Db) {
    let team = Team {
        search: Search(Recorder::new(|call: Call| async move {
            match call.delivery.attempt() {
                1 => Err(HandlerError::retry("not now")),
                _ => Ok(()),
            }
        })),
        ..Team::succeeding()
    };
    let kit = Kit::new(relay!(db, ALL, team));
    let published = db.publish(&Task::named("one")).await.id;
    let error = within(LONG, kit.deliver_one(published)).await;
    let error = error.expect_err("there are three");
    assert!(error.to_string().contains("`drain`"), "{error}");
    let counts = within(LONG, kit.settle()).await.expect("settles");
    assert_eq!((counts.delivered, counts.failed), (3, 1), "{counts:?}");
    let [mailer, search, plain] = team.starts();
    assert_eq!((mailer["one"], search["one"], plain["one"]), (1, 2, 1));
    // A message that has been fanned out can be delivered individually.
    db.publish(&Task::named("two")).await;
    assert!(pause(&db, TASK).await);
    within(LONG, kit.drain()).await.expect("drains");
    assert!(resume(&db, TASK).await);
    let outcome = within(LONG, kit.deliver_one(id_of(&db, "lab.task@mailer").await)).await;
    assert_eq!(outcome.expect("delivers"), Outcome::Delivered);
    assert_eq!(team.mailer.0.calls().len(), 2);
    assert_eq!(db.count("1 = 1").await, 2);
}

/// Returns the id of the only message of this topic.
async fn id_of(db: &Db, topic: &str) -> Uuid {
    let find = async || {
        let found = each!(db, pool => db.outbox().some_messages(pool, topic).await);
        found.expect("finds").messages
    };
    // A search stops after a time limit, whether or not it has found anything.
    let found = eventually(LONG, find, |found| !found.is_empty()).await;
    found[0].id
}

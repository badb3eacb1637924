//! Effects that happen exactly once: handlers that settle their messages in transactions of their own.

use std::time::Duration;

use outbox::{Delivery, HandlerError, State, handle::Committed, relay::Health};
use outbox_tests::{
    Db, Tx, each, eventually, on_every_database,
    recorder::{TASK, Task},
    relay, scaled,
    wait::{HARDLY_EVER, LONG, SAFE_LEASE, SAFE_TIMEOUT, millis, secs},
    worker::{POISON, Settings, Workers},
};
use tokio::sync::mpsc;

on_every_database! {
    all: [
        an_effect_is_applied_once_however_the_handler_ends,
        a_transaction_that_outlasts_several_leases_keeps_its_message,
        a_handler_can_commit_by_returning_its_transaction,
        a_handlers_commit_also_settles_a_retained_message,
        a_commit_is_rejected_after_another_relay_reclaims_the_message,
        the_next_message_of_a_key_waits_for_the_commit,
        a_commit_ends_an_outage,
        messages_that_are_started_twice_have_one_effect,
    ],
    postgres: [
        a_snapshot_from_before_a_renewal_can_be_retried,
        a_commit_that_rolls_back_does_not_count_as_delivered,
    ],
}

/// The handler's own table.
const EFFECTS: &str = "CREATE TABLE effects (what VARCHAR(40) NOT NULL)";

fn effect(name: &str) -> String {
    format!("INSERT INTO effects VALUES ('{name}')")
}

async fn effects(db: &Db, name: &str) -> i64 {
    db.scalar(&format!(
        "SELECT COUNT(*) FROM effects WHERE what = '{name}'"
    ))
    .await
}

/// Holds the database and a channel that reports the number of each attempt, with the previous attempt's error, if any.
#[derive(Clone)]
struct Scene {
    db: Db,
    attempts: mpsc::UnboundedSender<(String, u32)>,
}

impl Scene {
    async fn new(db: &Db) -> (Self, mpsc::UnboundedReceiver<(String, u32)>) {
        db.execute(EFFECTS).await;
        let (attempts, told) = mpsc::unbounded_channel();
        let db = db.clone();
        (Self { db, attempts }, told)
    }
}

#[outbox::handler]
async fn act(
    task: Task,
    State(scene): State<Scene>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    let (name, first) = (&*task.name, delivery.attempt() == 1);
    let _ = scene.attempts.send((task.name.clone(), delivery.attempt()));
    let mut tx = scene.db.begin().await;
    if name == "savepoint" && first {
        tx.execute("SAVEPOINT half").await;
        settled(&mut tx, &delivery).await?;
        tx.execute(&effect(name)).await;
        tx.execute("ROLLBACK TO SAVEPOINT half").await;
        tx.commit().await;
        return Ok(());
    }
    settled(&mut tx, &delivery).await?;
    tx.execute(&effect(name)).await;
    match name {
        "forgets" if first => return Ok(()),
        "panics before" if first => panic!("before the commit"),
        "hangs before" if first => return std::future::pending().await,
        _ => {}
    }
    tx.commit().await;
    match name {
        "fails after" => Err(HandlerError::retry("after the commit")),
        "gives up after" => Err(HandlerError::dead_letter("after the commit")),
        "lacks something after" => Err(HandlerError::unavailable("after the commit")),
        "panics after" => panic!("after the commit"),
        "hangs after" => std::future::pending().await,
        _ => Ok(()),
    }
}

async fn settled(tx: &mut Tx, delivery: &Delivery) -> Result<(), HandlerError> {
    Ok(delivery.settle_in(tx).await?)
}

static ACT: outbox::Router<Scene> = outbox::router![act];

async fn is_empty(db: &Db) {
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
}

async fn an_effect_is_applied_once_however_the_handler_ends(db: Db) {
    /// The name of each task, and how many times its handler is started.
    const ENDS: [(&str, u32); 11] = [
        ("commits", 1),
        ("forgets", 2),
        ("savepoint", 2),
        ("panics before", 2),
        ("hangs before", 2),
        ("fails after", 1),
        ("gives up after", 1),
        ("lacks something after", 1),
        ("panics after", 1),
        ("hangs after", 1),
        ("commits too", 1),
    ];
    let (scene, mut told) = Scene::new(&db).await;
    for (name, _) in ENDS {
        db.publish(&Task::named(name)).await;
    }
    // SQLite has a single writer, so a handler that hangs in its transaction locks the whole file.
    let relay =
        relay!(db, ACT, scene; handler_timeout(SAFE_TIMEOUT), concurrency(1), lease(HARDLY_EVER));
    let relay = relay.spawn();
    is_empty(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    let mut attempts = Vec::new();
    while let Ok(attempt) = told.try_recv() {
        attempts.push(attempt);
    }
    for (name, started) in ENDS {
        let of_name = attempts.iter().filter(|(of, _)| of == name);
        assert_eq!(of_name.count(), started as usize, "{name}: {attempts:?}");
        assert_eq!(effects(&db, name).await, 1, "{name}");
    }
    assert_eq!((counts.delivered, counts.failed), (11, 4), "{counts:?}");
    assert_eq!((counts.dead, counts.lease_lost), (0, 0), "{counts:?}");
}

#[outbox::handler]
async fn linger(
    task: Task,
    State(scene): State<Scene>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    let _ = scene.attempts.send((task.name.clone(), delivery.attempt()));
    let mut tx = scene.db.begin().await;
    settled(&mut tx, &delivery).await?;
    tx.execute(&effect(&task.name)).await;
    tokio::time::sleep(Duration::from_millis(task.number.unsigned_abs())).await;
    tx.commit().await;
    Ok(())
}

static LINGER: outbox::Router<Scene> = outbox::router![linger];

async fn a_transaction_that_outlasts_several_leases_keeps_its_message(db: Db) {
    let (scene, mut told) = Scene::new(&db).await;
    // On SQLite, a lease that cannot be renewed is kept for one more lease period.
    let lasts = if matches!(db, Db::Sqlite(_)) {
        SAFE_LEASE * 3 / 2
    } else {
        SAFE_LEASE * 5 / 2
    };
    let name = "lasts".to_owned();
    db.publish(&Task {
        name,
        number: lasts.as_millis().try_into().expect("a few seconds"),
    })
    .await;
    let relays = [(); 2].map(|()| scene.clone());
    let [one, other] = relays;
    // Build both relays before the handler locks the SQLite file.
    let one = relay!(db, LINGER, one; lease(SAFE_LEASE));
    let other = relay!(db, LINGER, other; lease(SAFE_LEASE));
    let relays = [one.spawn(), other.spawn()];
    is_empty(&db).await;
    for relay in relays {
        assert_eq!(relay.shutdown().await.expect("stops").lease_lost, 0);
    }
    assert_eq!(effects(&db, "lasts").await, 1);
    assert_eq!(told.recv().await, Some(("lasts".to_owned(), 1)));
    assert!(told.try_recv().is_err(), "it was started again");
}

#[outbox::handler]
async fn commit(
    task: Task,
    State(scene): State<Scene>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let _ = scene.attempts.send((task.name.clone(), delivery.attempt()));
    each!(scene.db, pool => {
        let mut tx = delivery.begin(pool).await?;
        let insert = sqlx::query(sqlx::AssertSqlSafe(effect(&task.name))).persistent(false);
        insert.execute(&mut *tx).await?;
        Task { name: "next".to_owned(), ..task.clone() }.publication().delay(secs(600)).publish(&mut tx).await?;
        if delivery.attempt() == 1 {
            return Err(HandlerError::retry("not yet"));
        }
        Ok(tx.commit().await?)
    })
}

static COMMIT: outbox::Router<Scene> = outbox::router![commit];

async fn a_handler_can_commit_by_returning_its_transaction(db: Db) {
    let (scene, _told) = Scene::new(&db).await;
    db.publish(&Task::named("one")).await;
    let relay = relay!(db, COMMIT, scene);
    assert_eq!(relay.drain().await.expect("drains").failed, 1);
    eventually(LONG, || relay_drains(&relay), |delivered| *delivered == 1).await;
    assert_eq!(effects(&db, "one").await, 1);
    // The follow-up message was published in the same commit.
    assert_eq!(db.count("1 = 1").await, 1);
}

async fn relay_drains(relay: &outbox::Relay<Scene>) -> u64 {
    relay.drain().await.expect("drains").delivered
}

async fn a_handlers_commit_also_settles_a_retained_message(db: Db) {
    let (scene, _told) = Scene::new(&db).await;
    db.publish(&Task::named("kept")).await;
    let retention = outbox::relay::Retention::default().delivered(secs(3_600));
    let relay = relay!(db, ACT, scene; retention(retention));
    assert_eq!(relay.drain().await.expect("drains").delivered, 1);
    assert_eq!(
        db.count("state = 'delivered' AND settled_at IS NOT NULL")
            .await,
        1
    );
    assert_eq!(effects(&db, "kept").await, 1);
}

#[outbox::handler]
async fn overtaken(
    task: Task,
    State(scene): State<Scene>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    if delivery.attempt() == 1 {
        // Simulate another relay having reclaimed the message.
        let stolen = match scene.db {
            Db::Sqlite(_) => "UPDATE outbox SET fencing_token = 'another'",
            Db::Postgres(_) => "UPDATE outbox SET fencing_token = gen_random_uuid()",
            Db::Mysql(_) => "UPDATE outbox SET fencing_token = UNHEX(REPLACE(UUID(), '-', ''))",
        };
        scene.db.execute(stolen).await;
    }
    let mut tx = scene.db.begin().await;
    let refused = delivery.settle_in(&mut tx).await.expect_err("is refused");
    assert!(refused.is_lease_lost(), "{refused}");
    // The transaction is still usable.
    tx.execute(&effect(&task.name)).await;
    tx.rollback().await;
    let _ = scene
        .attempts
        .send((refused.to_string(), delivery.attempt()));
    Err(refused.into())
}

static OVERTAKEN: outbox::Router<Scene> = outbox::router![overtaken];

async fn a_commit_is_rejected_after_another_relay_reclaims_the_message(db: Db) {
    let (scene, mut told) = Scene::new(&db).await;
    db.publish(&Task::named("stolen")).await;
    let relay = relay!(db, OVERTAKEN, scene).spawn();
    let (text, _) = told.recv().await.expect("a refusal");
    assert!(text.contains("another relay claimed the message"), "{text}");
    relay.shutdown().await.expect("stops");
    assert_eq!(effects(&db, "stolen").await, 0);
}

/// A message that is delivered in order per key.
#[outbox::message(topic = "scene.step", ordered)]
#[derive(Debug, Clone)]
struct Step {
    #[outbox(key)]
    key: String,
    number: u32,
}

#[outbox::handler]
async fn step(
    step: Step,
    State(scene): State<Scene>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    let _ = scene
        .attempts
        .send((step.number.to_string(), delivery.attempt()));
    let mut tx = scene.db.begin().await;
    settled(&mut tx, &delivery).await?;
    tx.execute(&effect(&step.number.to_string())).await;
    if step.number == 2 && delivery.attempt() == 1 {
        return Ok(());
    }
    tx.commit().await;
    match step.number {
        3 => Err(HandlerError::retry("after the commit")),
        _ => Ok(()),
    }
}

static STEPS: outbox::Router<Scene> = outbox::router![step];

async fn the_next_message_of_a_key_waits_for_the_commit(db: Db) {
    let (scene, mut told) = Scene::new(&db).await;
    let steps = (1..=5).map(|number| Step {
        key: "a".to_owned(),
        number,
    });
    db.publish_all(&steps.collect::<Vec<_>>()).await;
    let relay = relay!(db, STEPS, scene).spawn();
    is_empty(&db).await;
    relay.shutdown().await.expect("stops");
    let mut attempts = Vec::new();
    while let Ok((number, attempt)) = told.try_recv() {
        attempts.push(format!("{number}.{attempt}"));
    }
    assert_eq!(attempts, ["1.1", "2.1", "2.2", "3.1", "4.1", "5.1"]);
    for number in 1..=5 {
        assert_eq!(effects(&db, &number.to_string()).await, 1, "{number}");
    }
}

async fn messages_that_are_started_twice_have_one_effect(db: Db) {
    let messages = scaled(200, 10_000);
    db.execute(EFFECTS).await;
    db.execute("CREATE TABLE starts (what VARCHAR(40) NOT NULL)")
        .await;
    let mut tasks = Task::numbered(messages);
    // Ten of the tasks crash their process on the first attempt, which rolls back the other tasks in flight.
    for task in tasks.iter_mut().step_by(messages / 10) {
        POISON.clone_into(&mut task.name);
    }
    db.publish_all(&tasks).await;
    let workers = Workers::new(env!("CARGO_BIN_EXE_worker"), &db);
    let settings = Settings {
        // This test loses leases on purpose.
        lease: secs(1),
        max_attempts: 100,
        concurrency: 4,
        window: 16,
        ..Settings::default()
    };
    let settings = [serde_json::to_string(&settings).expect("settings are JSON")];
    let start = || workers.start("effects", &settings);
    let mut running = [start(), start()];
    let mut turn = 0;
    while db.count("1 = 1").await > 0 {
        for worker in &mut running {
            if !worker.runs() {
                *worker = start();
            }
        }
        // Suspend a worker for longer than its leases, ten times. The messages that it loses are retried in isolated runs.
        turn += 1;
        if turn <= 10 {
            running[turn % 2].pause();
            tokio::time::sleep(millis(1_200)).await;
            running[turn % 2].resume();
        }
        tokio::time::sleep(millis(500)).await;
    }
    let messages = i64::try_from(messages).expect("few");
    for (sql, expected) in [
        ("SELECT COUNT(*) FROM effects", messages),
        ("SELECT COUNT(DISTINCT what) FROM effects", messages),
        (
            "SELECT COUNT(*) FROM (SELECT what FROM starts GROUP BY what HAVING COUNT(*) > 1) AS twice",
            messages,
        ),
    ] {
        assert_eq!(db.scalar(sql).await, expected, "{sql}");
    }
}

#[outbox::handler]
async fn read_first(
    task: Task,
    State(scene): State<Scene>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    let _ = scene.attempts.send((task.name.clone(), delivery.attempt()));
    let mut tx = scene.db.begin().await;
    tx.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        .await;
    if delivery.attempt() > 1 {
        settled(&mut tx, &delivery).await?;
    }
    tx.scalar("SELECT COUNT(*) FROM effects").await;
    tx.execute(&effect(&task.name)).await;
    if delivery.attempt() == 1 {
        // Wait until the lease has been renewed after the snapshot was taken.
        let leased_until = async || {
            crate::support::row(&scene.db, delivery.id())
                .await
                .leased_until
        };
        let before = leased_until().await;
        while leased_until().await == before {
            tokio::time::sleep(millis(50)).await;
        }
        let refused = delivery.settle_in(&mut tx).await.expect_err("is refused");
        assert!(refused.is_retryable(), "{refused}");
        assert!(
            refused.to_string().contains("before any other statement"),
            "{refused}"
        );
        return Err(refused.into());
    }
    tx.commit().await;
    Ok(())
}

static READ_FIRST: outbox::Router<Scene> = outbox::router![read_first];

async fn a_snapshot_from_before_a_renewal_can_be_retried(db: Db) {
    let (scene, _told) = Scene::new(&db).await;
    db.publish(&Task::named("read")).await;
    let relay = relay!(db, READ_FIRST, scene; lease(SAFE_LEASE)).spawn();
    is_empty(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(effects(&db, "read").await, 1);
    assert_eq!(db.count(&format!("topic = '{TASK}'")).await, 0);
}

#[outbox::handler]
async fn swallow(
    task: Task,
    State(scene): State<Scene>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let Db::Postgres(db) = &scene.db else {
        return Err(HandlerError::dead_letter("a test for Postgres"));
    };
    let mut tx = delivery.begin(&db.pool).await?;
    // Behind a pooler, a prepared statement must not outlive its transaction.
    let insert = sqlx::query(sqlx::AssertSqlSafe(effect(&task.name))).persistent(false);
    insert.execute(&mut *tx).await?;
    if delivery.attempt() == 1 {
        // This statement fails and aborts the transaction, but the handler ignores the error.
        let failing = sqlx::query("SELECT 1 / 0").persistent(false);
        let _ = failing.execute(&mut *tx).await;
    }
    Ok(tx.commit().await?)
}

static SWALLOW: outbox::Router<Scene> = outbox::router![swallow];

async fn a_commit_that_rolls_back_does_not_count_as_delivered(db: Db) {
    let (scene, _told) = Scene::new(&db).await;
    db.publish(&Task::named("swallowed")).await;
    let relay = relay!(db, SWALLOW, scene).spawn();
    is_empty(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.failed, counts.delivered), (1, 1));
    assert_eq!(effects(&db, "swallowed").await, 1);
}

#[outbox::handler]
async fn recover(
    task: Task,
    State(scene): State<Scene>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    let is_first = effects(&scene.db, "asked").await == 0;
    scene.db.execute(&effect("asked")).await;
    if is_first {
        return Err(HandlerError::unavailable("not there yet"));
    }
    let mut tx = scene.db.begin().await;
    settled(&mut tx, &delivery).await?;
    tx.execute(&effect(&task.name)).await;
    tx.commit().await;
    Ok(())
}

static RECOVER: outbox::Router<Scene> = outbox::router![recover];

async fn a_commit_ends_an_outage(db: Db) {
    let (scene, _told) = Scene::new(&db).await;
    db.publish_all(&Task::numbered(20)).await;
    let relay = relay!(db, RECOVER, scene; concurrency(1)).spawn();
    is_empty(&db).await;
    let health = || async { relay.health() };
    eventually(LONG, health, |health| *health == Health::Live).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(effects(&db, "task").await, 20);
}

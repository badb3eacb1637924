//! A stale relay cannot undo the work of a newer one, because each settle checks the fencing token and the state.

use outbox::HandlerError;
use outbox_tests::{
    Db, Gate, Recorder, Row, on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::{LONG, SAFE_LEASE, millis, secs, within},
};
use uuid::Uuid;

use crate::support::{delivered, row};

on_every_database![
    a_settle_after_a_reclaim_is_rejected,
    a_failure_after_a_reclaim_is_rejected,
    a_settle_after_dead_lettering_is_rejected,
    a_failure_after_dead_lettering_is_rejected,
    a_settle_after_a_redrive_is_refused,
    a_stale_settle_does_not_delete_a_newer_claim_with_the_same_attempt,
    a_stale_settle_of_a_vanished_row_is_counted,
    a_stale_settle_among_those_of_other_claims_is_refused,
    tokens_differ_at_every_claim,
    a_renewal_after_a_reclaim_ends_the_handler,
];

type Outcome = fn() -> Result<(), HandlerError>;

/// Tries several messages, and then a single one, for which some databases have another statement. Returns that one's row.
async fn stale(db: &Db, change: &str, outcome: Outcome) -> Option<Row> {
    stale_messages(db, 8, change, outcome).await;
    stale_messages(db, 1, change, outcome).await
}

/// Blocks the handlers, changes their rows with SQL as another relay or an operator would, lets the handlers end with `outcome`, and
/// expects the rows to keep that change. Returns the first row.
async fn stale_messages(db: &Db, count: usize, change: &str, outcome: Outcome) -> Option<Row> {
    db.execute("DELETE FROM outbox").await;
    let gate = Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |_| {
            let gate = gate.clone();
            async move {
                gate.pass().await;
                outcome()
            }
        }
    });
    let id = db.publish_all(&Task::numbered(count)).await[0];
    // The lease is so long that no renewal can notice the change first, so this tests the settle.
    let relay = relay!(db, TASKS, recorder; lease(secs(600)));
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(async move {
        relay
            .run_until(async {
                // An error means that the sender was dropped, which is also a request to stop.
                let _ = stopped.await;
            })
            .await
    });
    recorder.started(count).await;
    db.execute(&format!("UPDATE outbox SET {change}")).await;
    let before = db.rows("1 = 1").await;
    // The relay is asked to stop first, so that it can't claim the row again afterwards.
    stop.send(()).expect("the relay runs");
    gate.open();
    let counts = within(LONG, running)
        .await
        .expect("the task ends")
        .expect("the relay stops");

    assert_eq!(
        counts.lease_lost, count as u64,
        "the loss is counted: {counts:?}"
    );
    assert_eq!(
        (counts.delivered, counts.failed, counts.dead),
        (0, 0, 0),
        "no settle was accepted: {counts:?}"
    );
    assert_eq!(db.rows("1 = 1").await, before, "the rows are untouched");
    db.row(id).await
}

fn success() -> Result<(), HandlerError> {
    Ok(())
}

fn failure() -> Result<(), HandlerError> {
    Err(HandlerError::retry("too late"))
}

fn give_up() -> Result<(), HandlerError> {
    Err(HandlerError::dead_letter("too late"))
}

/// The changes that a newer claim by another relay makes to a row.
fn reclaimed(db: &Db, attempts: u32) -> String {
    format!(
        "fencing_token = {}, attempts = {attempts}, leased_until = {}",
        db.uuid(Uuid::new_v4()),
        db.ahead(secs(3600))
    )
}

async fn a_settle_after_a_reclaim_is_rejected(db: Db) {
    stale(&db, &reclaimed(&db, 2), success).await;
}

async fn a_failure_after_a_reclaim_is_rejected(db: Db) {
    for outcome in [failure, give_up] {
        stale(&db, &reclaimed(&db, 2), outcome).await;
    }
}

async fn a_settle_after_dead_lettering_is_rejected(db: Db) {
    // The token is unchanged, so only the state shows that the claim is stale.
    let dead = format!(
        "state = 'dead', unsettled = 0, leased_until = NULL, settled_at = {}",
        db.now()
    );
    let row = stale(&db, &dead, success).await.expect("it is still there");
    assert_eq!(row.state, "dead");
}

async fn a_failure_after_dead_lettering_is_rejected(db: Db) {
    let dead = format!(
        "state = 'dead', unsettled = 0, leased_until = NULL, settled_at = {}",
        db.now()
    );
    for outcome in [failure, give_up] {
        let row = stale(&db, &dead, outcome).await.expect("it is still there");
        assert_eq!((row.state.as_str(), row.errors.len()), ("dead", 0));
    }
}

async fn a_settle_after_a_redrive_is_refused(db: Db) {
    let redriven = format!(
        "state = 'pending', attempts = 0, unsettled = 0, redrives = 1, leased_until = NULL, available_at = {}",
        db.ahead(secs(3600))
    );
    let row = stale(&db, &redriven, success)
        .await
        .expect("it is still there");
    assert_eq!((row.state.as_str(), row.attempts), ("pending", 0));
}

async fn a_stale_settle_does_not_delete_a_newer_claim_with_the_same_attempt(db: Db) {
    // The row was claimed, expired, dead-lettered, redriven and claimed again, so `attempts` is 1, as it was when the stale handler
    // started. Only a token that never repeats distinguishes the two claims.
    let row = stale(&db, &reclaimed(&db, 1), success)
        .await
        .expect("it is still there");
    assert_eq!((row.state.as_str(), row.attempts), ("processing", 1));
}

async fn a_stale_settle_of_a_vanished_row_is_counted(db: Db) {
    // Purged or delivered by another relay in the meantime; its id is no longer in the table.
    let id = Uuid::now_v7();
    assert!(
        stale_messages(&db, 1, &format!("id = {}", db.uuid(id)), success)
            .await
            .is_none()
    );
    assert_eq!(
        row(&db, id).await.state,
        "processing",
        "whatever is there now is untouched"
    );
}

async fn a_stale_settle_among_those_of_other_claims_is_refused(db: Db) {
    let (first, others) = (Gate::closed(), Gate::closed());
    let recorder = Recorder::new({
        let (first, others) = (first.clone(), others.clone());
        move |call| {
            let gate = match call.name.as_str() {
                "first" => first.clone(),
                _ => others.clone(),
            };
            async move {
                gate.pass().await;
                Ok(())
            }
        }
    });
    let relay = relay!(db, TASKS, recorder; lease(secs(600)), poll_interval(millis(20))).spawn();
    let mut ids = Vec::new();
    for name in ["first", "contested", "undisputed"] {
        ids.push(db.publish(&Task::named(name)).await.id);
        // One at a time, so that each message gets a separate claim.
        recorder.started(ids.len()).await;
    }
    let contested = ids[1];
    let change = reclaimed(&db, 2);
    let id = db.uuid(contested);
    db.execute(&format!("UPDATE outbox SET {change} WHERE id = {id}"))
        .await;
    let before = row(&db, contested).await;

    // While the first message cannot be settled, the others accumulate in one batch.
    let mut tx = db.begin().await;
    let id = db.uuid(ids[0]);
    tx.execute(&format!(
        "UPDATE outbox SET attempts = attempts WHERE id = {id}"
    ))
    .await;
    first.open();
    tokio::time::sleep(millis(20)).await;
    others.open();
    tokio::time::sleep(millis(20)).await;
    tx.commit().await;

    delivered(&db, ids[0]).await;
    delivered(&db, ids[2]).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (2, 1), "{counts:?}");
    assert_eq!(row(&db, contested).await, before);
}

async fn tokens_differ_at_every_claim(db: Db) {
    let (sender, mut tokens) = tokio::sync::mpsc::unbounded_channel();
    let recorder = Recorder::new({
        let db = db.clone();
        move |call| {
            let (db, sender) = (db.clone(), sender.clone());
            async move {
                sender
                    .send(row(&db, call.delivery.id()).await.token)
                    .expect("the test listens");
                Err(HandlerError::retry("again"))
            }
        }
    });
    db.publish(&Task::named("often")).await;
    // A new relay for each attempt, as if the process had been restarted each time.
    let mut seen = Vec::new();
    for _ in 0..4 {
        let running = relay!(db, TASKS, recorder).spawn();
        seen.push(
            within(LONG, tokens.recv())
                .await
                .expect("a claim")
                .expect("a claimed row has a token"),
        );
        running.shutdown().await.expect("stops");
    }
    let distinct: std::collections::HashSet<_> = seen.iter().collect();
    assert_eq!(distinct.len(), seen.len(), "{seen:?}");
}

async fn a_renewal_after_a_reclaim_ends_the_handler(db: Db) {
    let recorder = Recorder::new(|call| async move {
        call.delivery.cancellation().cancelled().await;
        std::future::pending().await
    });
    let id = db.publish(&Task::named("contested")).await.id;
    let running = relay!(db, TASKS, recorder; lease(SAFE_LEASE)).spawn();
    let calls = recorder.started(1).await;
    db.execute(&format!(
        "UPDATE outbox SET {} WHERE id = {}",
        reclaimed(&db, 2),
        db.uuid(id)
    ))
    .await;
    let before = row(&db, id).await;

    within(LONG, calls[0].delivery.cancellation().cancelled()).await;
    outbox_tests::eventually(
        LONG,
        || async { recorder.ends(id).len() },
        |ends| *ends == 1,
    )
    .await;
    let counts = running.shutdown().await.expect("stops");
    assert_eq!((counts.lease_lost, counts.delivered), (1, 0), "{counts:?}");
    assert_eq!(row(&db, id).await, before, "the row is untouched");
}

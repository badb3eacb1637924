//! In-flight messages of an ordered topic. On Postgres, their rows stay pending until they are settled.

use std::{
    sync::{Arc, Mutex},
    time::Instant,
};

use outbox::{Delivery, State};
use outbox_tests::{
    Db, Gate,
    accounts::{ACCOUNTS, AccountChanged, Judge, change},
    each, eventually, on_every_database, relay,
    wait::{LONG, secs},
};
use tokio::sync::mpsc;
use uuid::Uuid;

on_every_database! {
    all: [ordered_messages_in_flight_are_not_erased],
    servers: [a_row_that_a_frozen_handler_has_locked_stops_only_its_lane],
    postgres: [
        a_claim_does_not_return_messages_erased_concurrently,
        a_claim_from_two_lanes_leaves_out_the_one_that_was_erased_from,
        a_claim_with_a_released_row_leaves_out_the_lane_that_was_erased_from,
        a_late_commit_does_not_wait_for_other_keys_in_flight,
        the_table_can_be_rewritten_while_messages_are_in_flight,
        a_settle_does_not_delete_another_row_at_the_same_address,
    ],
    mariadb: [a_locked_waiting_row_stops_only_its_lane_in_a_fleet],
}

#[derive(Debug, Clone)]
struct Held {
    started: mpsc::UnboundedSender<Uuid>,
    /// The gate at which newly started handlers wait.
    gate: Arc<Mutex<Arc<Gate>>>,
}

impl Held {
    fn gate(&self) -> Arc<Gate> {
        Arc::clone(&self.gate.lock().expect("not poisoned"))
    }

    /// Lets the handlers that have started continue, and blocks the next ones.
    fn let_go(&self) {
        let next = Arc::new(Gate::closed());
        std::mem::replace(&mut *self.gate.lock().expect("not poisoned"), next).open();
    }
}

#[outbox::handler]
async fn hold(_: AccountChanged, State(held): State<Held>, delivery: Delivery) {
    let gate = held.gate();
    held.started.send(delivery.id()).expect("the test waits");
    gate.pass().await;
}

static HELD: outbox::Router<Held> = outbox::router![hold];

fn held() -> (Held, mpsc::UnboundedReceiver<Uuid>) {
    let (started, starts) = mpsc::unbounded_channel();
    let gate = Arc::new(Mutex::new(Arc::new(Gate::closed())));
    (Held { started, gate }, starts)
}

async fn ordered_messages_in_flight_are_not_erased(db: Db) {
    let (held, mut starts) = held();
    let relay = relay!(db, HELD, held).spawn();
    change(&db, &["a"], 1..=1).await;
    let id = starts.recv().await.expect("its handler starts");
    // The pause keeps the next message waiting.
    each!(db, pool => db.outbox().pause(pool, "lab.account", None).await).expect("pauses");
    change(&db, &["b"], 1..=1).await;
    let erase = async |key| {
        each!(db, pool => db.outbox().erase(pool, "lab.account", key).waiting(true).await)
            .expect("erases")
    };
    assert_eq!(erase("a").await.left, [id]);
    assert_eq!(erase("b").await.discarded, 1);
    each!(db, pool => db.outbox().resume(pool, "lab.account").await).expect("resumes");
    held.let_go();
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    assert_eq!(relay.shutdown().await.expect("stops").delivered, 1);
    assert!(starts.try_recv().is_err(), "what was erased was handled");
}

async fn a_row_that_a_frozen_handler_has_locked_stops_only_its_lane(db: Db) {
    change(&db, &["a"], 1..=1).await;
    let (id, expired) = (db.uuid(db.rows("1 = 1").await[0].id), db.ago(secs(1)));
    db.execute(&format!("UPDATE outbox SET state = 'processing', attempts = 1, unsettled = 1, leased_until = {expired}")).await;
    change(&db, &["a"], 2..=2).await;
    change(&db, &["b"], 1..=1).await;
    let mut frozen = db.begin().await;
    frozen
        .execute(&format!("DELETE FROM outbox WHERE id = {id}"))
        .await;

    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    let done = eventually(LONG, async || judge.done(), |done| !done.is_empty()).await;
    assert_eq!(Vec::from_iter(done.keys()), ["b"]);
    frozen.rollback().await;
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    assert_eq!(judge.done()["a"], [1, 2]);
    relay.shutdown().await.expect("stops");
}

/// A claim covers all lanes of its relay, and waits for a locked row.
async fn a_locked_waiting_row_stops_only_its_lane_in_a_fleet(db: Db) {
    let judge = Judge::content();
    let relays = [(); 3].map(|()| async { relay!(db, ACCOUNTS, judge).spawn() });
    let relays = futures_util::future::join_all(relays).await;
    let holders = format!(
        "SELECT count(DISTINCT holder) FROM outbox_lanes WHERE held_until > {}",
        db.now()
    );
    eventually(LONG, || db.scalar(&holders), |relays| *relays == 3).await;
    each!(db, pool => db.outbox().pause(pool, "lab.account", None).await).expect("pauses");
    let accounts: Vec<_> = (0..100).map(|n| n.to_string()).collect();
    change(
        &db,
        &Vec::from_iter(accounts.iter().map(String::as_str)),
        1..=3,
    )
    .await;
    let id = db.uuid(db.rows("1 = 1").await[0].id);
    let lane = db
        .scalar(&format!(
            "SELECT {} FROM outbox WHERE id = {id}",
            db.as_number("lane")
        ))
        .await;
    let mut application = db.begin().await;
    application
        .scalar(&format!("SELECT 1 FROM outbox WHERE id = {id} FOR UPDATE"))
        .await;

    each!(db, pool => db.outbox().resume(pool, "lab.account").await).expect("resumes");
    let in_other_lanes = format!("lane <> {lane}");
    eventually(LONG, || db.count(&in_other_lanes), |left| *left == 0).await;
    application.rollback().await;
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    assert_eq!(Vec::from_iter(judge.done().into_values()), [[1, 2, 3]; 100]);
    for relay in relays {
        assert_eq!(relay.shutdown().await.expect("stops").lease_lost, 0);
    }
}

/// The late message sorts before the messages in flight, whose handlers are slow.
async fn a_late_commit_does_not_wait_for_other_keys_in_flight(db: Db) {
    let accounts: Vec<_> = (0..400).map(|n| n.to_string()).collect();
    let accounts: Vec<_> = accounts.iter().map(String::as_str).collect();
    change(&db, &accounts, 1..=1).await;
    let of_one_lane = "SELECT key::bigint FROM outbox WHERE lane = (SELECT min(lane) FROM outbox)";
    let accounts = db.scalars(of_one_lane).await;
    db.execute("DELETE FROM outbox").await;

    let (held, mut starts) = held();
    let relay = relay!(db, HELD, held; poll_interval(secs(600)), listener(db.url())).spawn();
    let mut took = Vec::new();
    for pair in accounts.as_chunks::<2>().0.iter().take(9) {
        let mut tx = db.begin().await;
        let late = AccountChanged {
            account: pair[0].to_string(),
            number: 1,
        };
        db.outbox()
            .publish(&late, &mut tx)
            .await
            .expect("is published");
        change(&db, &[&pair[1].to_string()], 1..=1).await;
        starts.recv().await.expect("its handler starts");
        let began = Instant::now();
        tx.commit().await;
        starts.recv().await.expect("its handler starts");
        took.push(began.elapsed());
        held.let_go();
        eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    }
    relay.shutdown().await.expect("stops");
    // Polling alone would take up to 3.3 s. Allow for one or two slow runs on a busy machine.
    took.sort();
    assert!(took.len() == 9 && took[6] < secs(1), "{took:?}");
}

/// The claim statement starts before the rows are deleted, so its snapshot still contains them.
async fn a_claim_does_not_return_messages_erased_concurrently(db: Db) {
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    change(&db, &["a"], 1..=1).await;
    eventually(LONG, async || judge.count(), |count| *count == 1).await;
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    // Otherwise the statement that waits for the lock below may be the one that recovers a lane, instead of the claim. The
    // router has two ordered topics.
    let recovered = "SELECT count(fencing_token) FROM outbox_lanes";
    eventually(LONG, || db.scalar(recovered), |lanes| *lanes == 2 * 16).await;
    let mut erases = db.begin().await;
    // Do what an operator's erase does.
    erases
        .execute("UPDATE outbox_lanes SET held_until = held_until + interval '1 microsecond'")
        .await;
    change(&db, &["a"], 2..=2).await;
    assert_eq!(erases.execute("DELETE FROM outbox").await, 1);
    eventually(LONG, || db.scalar(db.lock_waits()), |waits| *waits > 0).await;
    erases.commit().await;
    change(&db, &["a"], 3..=3).await;
    eventually(LONG, async || judge.count(), |count| *count == 2).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [1, 3]);
}

async fn a_claim_from_two_lanes_leaves_out_the_one_that_was_erased_from(db: Db) {
    erase_from_one_of_two_lanes(db, "false").await;
}

async fn a_claim_with_a_released_row_leaves_out_the_lane_that_was_erased_from(db: Db) {
    erase_from_one_of_two_lanes(db, "key = '42'").await;
}

/// The keys `a` and `42` are in different lanes. The rows that match `released` are published as if a relay had released them.
async fn erase_from_one_of_two_lanes(db: Db, released: &str) {
    change(&db, &["a"], 1..=1).await;
    let lane = db.scalar("SELECT lane::bigint FROM outbox").await;
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    let recovered = "SELECT count(fencing_token) FROM outbox_lanes";
    eventually(LONG, || db.scalar(recovered), |lanes| *lanes == 2 * 16).await;
    let mut erases = db.begin().await;
    erases
        .execute(&format!(
            "UPDATE outbox_lanes SET held_until = held_until + interval '1 microsecond' WHERE lane = {lane}"
        ))
        .await;
    let mut tx = db.begin().await;
    for account in ["a", "42"].map(str::to_owned) {
        let message = AccountChanged { account, number: 2 };
        let published = db.outbox().publish(&message, &mut tx).await;
        published.expect("publishes");
    }
    tx.execute(&format!(
        "UPDATE outbox SET fencing_token = NULL WHERE {released}"
    ))
    .await;
    tx.commit().await;
    let erased = erases.execute("DELETE FROM outbox WHERE key = 'a'").await;
    assert_eq!(erased, 1);
    eventually(LONG, || db.scalar(db.lock_waits()), |waits| *waits > 0).await;
    erases.commit().await;
    change(&db, &["a"], 3..=3).await;
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [1, 3]);
    assert_eq!(judge.done()["42"], [2]);
}

/// A fingerprint of the rows' positions within their pages.
const PLACES: &str = "SELECT sum((ctid::text::point)[1])::bigint FROM outbox";

/// `VACUUM FULL` rewrites a table, and so do tools that work without a lock.
async fn the_table_can_be_rewritten_while_messages_are_in_flight(db: Db) {
    let (held, mut starts) = held();
    change(&db, &["none"], 1..=1).await;
    db.execute("DELETE FROM outbox").await;
    let accounts = ["a", "b", "c"];
    change(&db, &accounts, 1..=1).await;
    let relay = relay!(db, HELD, held).spawn();
    for _ in accounts {
        starts.recv().await.expect("its handler starts");
    }
    let before = db.scalar(PLACES).await;
    // The deleted row is copied too, as long as a snapshot may see it. Any open transaction on the server can cause that.
    let rewritten = async || {
        db.execute("VACUUM FULL outbox").await;
        db.scalar(PLACES).await
    };
    eventually(LONG, rewritten, |places| *places != before).await;
    held.let_go();
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (3, 0), "{counts:?}");
}

async fn a_settle_does_not_delete_another_row_at_the_same_address(db: Db) {
    let (held, mut starts) = held();
    // Only a settle of several rows uses their addresses.
    let accounts = ["a", "b", "c", "d"];
    change(&db, &accounts, 1..=1).await;
    let relay = relay!(db, HELD, held).spawn();
    for _ in accounts {
        starts.recv().await.expect("its handler starts");
    }
    let place = db.scalar(PLACES).await;
    each!(db, pool => db.outbox().pause(pool, "lab.account", None).await).expect("pauses");
    db.execute("DELETE FROM outbox").await;
    // A statement of the relay may keep the deleted row visible for a moment.
    let vacuumed = async || {
        db.execute("VACUUM outbox").await;
        db.scalar("SELECT pg_relation_size('outbox')").await
    };
    eventually(LONG, vacuumed, |bytes| *bytes == 0).await;
    change(&db, &["w", "x", "y", "z"], 1..=1).await;
    assert_eq!(db.scalar(PLACES).await, place);
    held.let_go();
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (0, 4), "{counts:?}");
    assert_eq!(db.count("key >= 'w'").await, 4);
}

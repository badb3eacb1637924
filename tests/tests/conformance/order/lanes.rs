//! Which relay holds the lanes of an ordered topic.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Instant,
};

use outbox::{HandlerError, Relay, sink::Forwards};
use outbox_tests::{
    Db, Server,
    accounts::{ACCOUNTS, ACCOUNTS_10, AccountChanged, Judge, change},
    broker::Broker,
    each, eventually, on_every_database, relay,
    wait::{HARDLY_EVER, LONG, millis, secs, within},
};
use uuid::Uuid;

use crate::support::troubled;

on_every_database! {
    all: [
        two_relays_share_the_lanes,
        lanes_and_blocked_keys_are_checked_between_infrequent_polls,
    ],
    servers: [
        a_new_lane_holder_waits_for_the_previous_holders_leases,
        a_lane_in_which_a_lease_is_renewed_is_not_restored,
        lanes_are_kept_while_many_topics_are_restored,
    ],
    postgres: [lanes_of_a_relay_that_stops_are_taken_at_once, a_message_committed_late_keeps_its_order],
    direct: [a_message_of_the_newest_open_transaction_keeps_its_order, slow_renewals_leave_time_for_claims],
    mariadb: [lanes_are_kept_during_a_slow_round_of_claims],
}

async fn two_relays_share_the_lanes(db: Db) {
    let judge = Judge::new(millis(2), |_, _, _| Ok(()));
    let first = relay!(db, ACCOUNTS, judge).spawn();
    let second = relay!(db, ACCOUNTS, judge).spawn();
    let held = format!(
        "SELECT count(DISTINCT holder) FROM outbox_lanes WHERE topic = 'lab.account' AND held_until > {}",
        db.now()
    );
    let mut number = 0;
    while db.scalar(&held).await < 2 {
        number += 1;
        assert!(number < 3_000, "one relay has all lanes");
        change(&db, &ACCOUNTS_10, number..=number).await;
        tokio::time::sleep(millis(10)).await;
    }
    first.shutdown().await.expect("stops");
    change(&db, &ACCOUNTS_10, number + 1..=number + 1).await;
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    second.shutdown().await.expect("stops");
    let all: Vec<_> = (1..=number + 1).collect();
    for (account, done) in judge.done() {
        assert_eq!(done, all, "{account}");
    }
    assert_eq!(judge.violations(), Vec::<String>::new());
}

macro_rules! ordered_topics {
    ($($name:ident $handler:ident $topic:literal;)*) => {
        $(
            #[outbox::message(topic = $topic, ordered)]
            struct $name {
                #[outbox(key)]
                key: u32,
            }

            #[outbox::handler]
            async fn $handler(_: $name) {}
        )*
        static MANY_TOPICS: outbox::Router = outbox::router![$($handler),*];
    };
}

ordered_topics! {
    First first "far.first";
    Second second "far.second";
    Third third "far.third";
    Fourth fourth "far.fourth";
    Fifth fifth "far.fifth";
    Sixth sixth "far.sixth";
    Seventh seventh "far.seventh";
    Eighth eighth "far.eighth";
}

/// Recovering 128 lanes across this distance takes more than twice as long as a hold lasts.
async fn lanes_are_kept_while_many_topics_are_restored(db: Db) {
    let (distant, proxy) = db.behind_a_proxy().await;
    let relay = relay!(distant, MANY_TOPICS, (); lease(secs(4)));
    proxy.delay(millis(30));
    let relay = relay.spawn();
    let held = format!(
        "SELECT count(*) FROM outbox_lanes WHERE held_until > {}",
        db.now()
    );
    eventually(LONG * 4, || db.scalar(&held), |held| *held == 128).await;
    proxy.delay(millis(0));
    db.publish(&First { key: 1 }).await;
    db.publish(&Eighth { key: 1 }).await;
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    assert_eq!(relay.shutdown().await.expect("stops").delivered, 2);
    assert_eq!(db.scalar(&held).await, 0);
}

/// After a failed claim, the relay claims from one lane at a time, and across this distance all 16 take longer than a hold lasts.
async fn lanes_are_kept_during_a_slow_round_of_claims(db: Db) {
    let (distant, proxy) = db.behind_a_proxy().await;
    let relay = relay!(distant, MANY_TOPICS, (); lease(secs(5))).spawn();
    let lanes = |compared| {
        format!(
            "SELECT count(*) FROM outbox_lanes WHERE held_until {compared} {}",
            db.now()
        )
    };
    let (held, expired) = (lanes(">"), lanes("<="));
    eventually(LONG, || db.scalar(&held), |held| *held == 128).await;
    db.execute("CREATE TRIGGER refuse BEFORE UPDATE ON outbox FOR EACH ROW SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'refused'")
        .await;
    proxy.delay(millis(60));
    db.publish_all(&Vec::from_iter((0..200).map(|key| First { key })))
        .await;
    troubled(&relay, "refused").await;
    db.execute("DROP TRIGGER refuse").await;
    within(4 * LONG, async {
        while db.count("1 = 1").await > 0 {
            assert_eq!(db.scalar(&expired).await, 0);
            tokio::time::sleep(millis(100)).await;
        }
    })
    .await;
    proxy.delay(millis(0));
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (200, 0));
}

/// Each renewal takes seven of the ten seconds that a hold lasts by default, as on an overloaded server.
async fn slow_renewals_leave_time_for_claims(db: Db) {
    const TOPICS: u64 = 20;
    let forwards = (1..=TOPICS).try_fold(Forwards::new(), |forwards, n| {
        forwards.ordered(&format!("lab.t{n}"), 1..=1, Broker::willing(1))
    });
    let builder = each!(db, pool => Relay::forwarding("lab", pool, forwards.expect("new topics")));
    let relay = builder.outbox(&db.outbox()).build().await;
    let relay = relay.expect("starts").spawn();
    let deliver_to_each_topic = async || {
        db.execute(&format!(
            "INSERT INTO outbox (topic, key, payload) SELECT 'lab.t' || n, 'k', '1' FROM generate_series(1, {TOPICS}) AS n"
        ))
        .await;
        eventually(2 * LONG, || db.count("1 = 1"), |left| *left == 0).await;
    };
    deliver_to_each_topic().await;
    db.execute(
        "CREATE FUNCTION linger() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(7); RETURN NEW; END $$; \
         CREATE TRIGGER linger BEFORE UPDATE ON outbox_lanes FOR EACH ROW \
         WHEN (NEW.topic = 'lab.t1' AND NEW.lane = 1 AND NEW.held_until > OLD.held_until) EXECUTE FUNCTION linger()",
    )
    .await;
    let sleeping = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'";
    eventually(LONG, || db.scalar(sleeping), |sessions| *sessions == 1).await;
    deliver_to_each_topic().await;
    assert_eq!(relay.shutdown().await.expect("stops").delivered, 2 * TOPICS);
}

async fn lanes_and_blocked_keys_are_checked_between_infrequent_polls(db: Db) {
    let fails = AtomicBool::new(true);
    let judge = Judge::new(millis(0), move |account, _, _| {
        if account == "a" && fails.swap(false, Relaxed) {
            Err(HandlerError::dead_letter("not now"))
        } else {
            Ok(())
        }
    });
    let first = relay!(db, ACCOUNTS, judge; poll_interval(HARDLY_EVER)).spawn();
    change(&db, &["a", "b"], 1..=1).await;
    eventually(LONG, || db.count("state = 'dead'"), |dead| *dead == 1).await;
    let dead = each!(db, pool => db.outbox().dead_letters(pool).list().await).expect("lists");
    let redriven = each!(db, pool => db.outbox().dead_letters(pool).redrive(dead[0].id).await);
    assert!(redriven.expect("redrives"));
    eventually(LONG, async || judge.count(), |count| *count == 2).await;

    let second = relay!(db, ACCOUNTS, judge; poll_interval(HARDLY_EVER)).spawn();
    // Wait until the relay has checked for lanes once and found none.
    eventually(
        LONG,
        || db.scalar("SELECT count(*) FROM outbox_relays"),
        |relays| *relays == 2,
    )
    .await;
    first.shutdown().await.expect("stops");
    change(&db, &["b"], 2..=2).await;
    eventually(LONG, async || judge.count(), |count| *count == 3).await;
    second.shutdown().await.expect("stops");
}

async fn lanes_of_a_relay_that_stops_are_taken_at_once(db: Db) {
    let judge = Judge::content();
    let started = async || {
        relay!(db, ACCOUNTS, judge; poll_interval(HARDLY_EVER), listener(db.url())).spawn()
    };
    let listening = "SELECT count(*) FROM pg_stat_activity \
                     WHERE application_name = 'outbox listener' AND datname = current_database() \
                     AND query NOT LIKE 'UNLISTEN%'";
    let held = "SELECT count(*) FROM outbox_lanes \
                WHERE topic = 'lab.account' AND held_until > clock_timestamp()";
    let all_held = || eventually(LONG, || db.scalar(held), |held| *held == 16);
    let mut relay = started().await;
    let mut taken = Vec::new();
    for number in 1..=9 {
        all_held().await;
        let next = started().await;
        eventually(LONG, || db.scalar(listening), |relays| *relays >= 2).await;
        change(&db, &["a"], number..=number).await;
        eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
        let stopped = std::mem::replace(&mut relay, next).shutdown().await;
        stopped.expect("stops");
        let began = Instant::now();
        all_held().await;
        taken.push(began.elapsed());
    }
    relay.shutdown().await.expect("stops");
    // Polling alone would take up to 3.3 s. Allow for one or two slow runs on a busy machine.
    taken.sort();
    assert!(taken[6] < secs(1), "{taken:?}");
}

/// Claims skip the rows that they have already scanned, except where a late commit may still appear.
async fn a_message_committed_late_keeps_its_order(db: Db) {
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge; poll_interval(HARDLY_EVER), listener(db.url())).spawn();
    let mut tx = db.begin().await;
    let late = AccountChanged {
        account: "late".to_owned(),
        number: 1,
    };
    db.outbox()
        .publish(&late, &mut tx)
        .await
        .expect("is published");
    // Some of these keys share the late message's lane.
    let others: Vec<_> = (0..100).map(|n| format!("other {n}")).collect();
    let others: Vec<_> = others.iter().map(String::as_str).collect();
    for number in 1..=4 {
        change(&db, &others, number..=number).await;
        let all = 100 * number as usize;
        eventually(LONG, async || judge.count(), |count| *count == all).await;
    }
    tx.commit().await;
    change(&db, &["late"], 2..=2).await;
    eventually(LONG, async || judge.count(), |count| *count == 402).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["late"], [1, 2]);
}

/// A snapshot does not list an open transaction that is newer than every finished one. The test uses a private server, so that no
/// other test finishes a transaction.
async fn a_message_of_the_newest_open_transaction_keeps_its_order(_: Db) {
    let server = Server::started_with(&["autovacuum=off"]);
    let db = Db::on(&server).await;
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge; poll_interval(HARDLY_EVER), listener(db.url())).spawn();
    let first = |account: &str| AccountChanged {
        account: account.to_owned(),
        number: 1,
    };
    let handled = async || eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    // A lane is rescanned from the start every few seconds, which could hide a bug in a single round.
    for round in 0..5 {
        let late = format!("late {round}");
        // Some of these keys share the late message's lane.
        let others: Vec<_> = (0..64).map(|n| format!("other {round} {n}")).collect();
        let others: Vec<_> = others.iter().map(String::as_str).collect();
        let (mut older, mut youngest) = (db.begin().await, db.begin().await);
        older.execute("SELECT pg_current_xact_id()").await;
        first(&late)
            .publish(&mut youngest)
            .await
            .expect("is published");
        let theirs = others.iter().copied().map(first);
        db.outbox()
            .publish_all(theirs, &mut older)
            .await
            .expect("are published");
        older.commit().await;
        handled().await;
        change(&db, &others, 2..=2).await;
        handled().await;
        youngest.commit().await;
        change(&db, &[&late], 2..=2).await;
        handled().await;
        assert_eq!(judge.done()[&late], [1, 2]);
    }
    relay.shutdown().await.expect("stops");
}

/// Leaves two messages in flight, leased until `until` to a relay that has lost their lane. Returns their fencing token.
async fn left_in_hand(db: &Db, until: &str) -> String {
    change(db, &["a"], 1..=2).await;
    let over = db.ago(secs(1));
    let token = db.uuid(Uuid::from_u128(1));
    // On Postgres, the rows stay pending, and the lane holds the lease for all its messages in flight.
    let claimed = match db {
        Db::Postgres(_) => format!(
            "UPDATE outbox SET fencing_token = {token}; \
             INSERT INTO outbox_lanes (topic, subscriber, lane, holder, held_until, fencing_token, in_flight, leased_until) \
             SELECT topic, '', lane, gen_random_uuid(), {over}, gen_random_uuid(), array_agg(id), {until} \
             FROM outbox GROUP BY topic, lane"
        ),
        _ => format!(
            "UPDATE outbox SET state = 'processing', attempts = 1, unsettled = 1, fencing_token = {token}, leased_until = {until}"
        ),
    };
    db.execute(&claimed).await;
    token
}

async fn a_new_lane_holder_waits_for_the_previous_holders_leases(db: Db) {
    let began = Instant::now();
    left_in_hand(&db, &db.ahead(secs(5))).await;
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    eventually(LONG, async || judge.count(), |count| *count > 0).await;
    assert!(began.elapsed() > secs(4), "{:?}", began.elapsed());
    relay.shutdown().await.expect("stops");
}

/// Otherwise a slow relay could still settle its last messages, and the earlier ones would be handled again after them.
async fn a_lane_in_which_a_lease_is_renewed_is_not_restored(db: Db) {
    let token = left_in_hand(&db, &db.ago(secs(1))).await;
    let (ahead, by_lane) = (db.ahead(secs(60)), matches!(db, Db::Postgres(_)));
    let mut renewal = db.begin().await;
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge; lease(secs(60)));
    let relay = if by_lane {
        // Renew after the relay has taken the lane, but before it recovers the lane. An earlier renewal would block taking the lane.
        let mut barrier = db.begin().await;
        barrier.execute("LOCK outbox IN SHARE MODE").await;
        let relay = relay.spawn();
        let taken =
            "SELECT count(*) FROM outbox_lanes WHERE in_flight IS NOT NULL AND held_until > now()";
        eventually(LONG, || db.scalar(taken), |lanes| *lanes == 1).await;
        let renewed =
            format!("UPDATE outbox_lanes SET leased_until = {ahead} WHERE in_flight IS NOT NULL");
        assert_eq!(renewal.execute(&renewed).await, 1);
        barrier.rollback().await;
        let waits = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'transactionid'";
        eventually(LONG, || db.scalar(waits), |waits| *waits > 0).await;
        relay
    } else {
        let last = db.rows("1 = 1").await.iter().map(|row| row.id).max();
        let last = db.uuid(last.expect("has rows"));
        change(&db, &["b"], 1..=1).await;
        let renewed = format!("UPDATE outbox SET leased_until = {ahead} WHERE id = {last}");
        assert_eq!(renewal.execute(&renewed).await, 1);
        let relay = relay.spawn();
        // The relay delivers from another lane only after it has tried to recover this one.
        eventually(LONG, async || judge.count(), |count| *count > 0).await;
        relay
    };
    renewal.commit().await;
    let settled = format!("DELETE FROM outbox WHERE fencing_token = {token}");
    assert_eq!(db.execute(&settled).await, 2);
    relay.shutdown().await.expect("stops");
}

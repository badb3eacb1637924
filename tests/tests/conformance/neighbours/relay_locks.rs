//! The relay gives way to publishers that meet a taken dedup key, and still delivers.

use std::time::Duration;

use outbox::publish::Fate;
use outbox_tests::{
    Db, Gate, Recorder, Tx, eventually, on_every_database,
    recorder::{MIXED, OrderedTask, Task},
    relay,
    team::{ALL, Team},
    wait::{LONG, millis},
};

on_every_database! {
    snapshots: [
        an_ordered_claim_holds_no_row_while_it_waits_for_an_importer,
        a_request_that_meets_a_fan_out_is_not_aborted,
        a_message_is_delivered_under_constant_repeats,
    ]
}

const HOUR: Duration = Duration::from_hours(1);

async fn an_ordered_claim_holds_no_row_while_it_waits_for_an_importer(db: Db) {
    let import = async |number: i64, tx: &mut Tx| {
        let entry = OrderedTask {
            name: "account".to_owned(),
            number,
        };
        let keyed = entry.publication().dedup_key(number.to_string(), HOUR);
        db.outbox()
            .publish(&keyed, tx)
            .await
            .expect("publishes")
            .fate
    };
    let mut tx = db.begin().await;
    for number in 1..=3 {
        assert_eq!(import(number, &mut tx).await, Fate::New);
    }
    tx.commit().await;

    let (gate, recorder) = Recorder::gated();
    let mut importer = db.begin().await;
    assert_ne!(import(2, &mut importer).await, Fate::New);
    let relay = relay!(db, MIXED, recorder).spawn();
    recorder.started(1).await;
    for number in [3, 1] {
        assert_ne!(import(number, &mut importer).await, Fate::New);
    }
    importer.commit().await;
    gate.open();
    let calls = recorder.started(3).await;
    assert_eq!(
        Vec::from_iter(calls.iter().map(|call| call.number)),
        [1, 2, 3]
    );
    relay.shutdown().await.expect("stops");
}

/// Publishes under a key with this period, or replaces the key.
async fn request(db: &Db, period: Option<Duration>, tx: &mut Tx) -> Result<(), outbox::Error> {
    let task = Task::named("task");
    let publication = task.publication().to(&db.outbox());
    match period {
        Some(period) => publication
            .dedup_key("key", period)
            .publish(tx)
            .await
            .map(drop),
        None => publication.replace("key", tx).await.map(drop),
    }
}

async fn a_request_that_meets_a_fan_out_is_not_aborted(db: Db) {
    for period in [Some(HOUR), Some(Duration::ZERO), None] {
        let team = Team::succeeding();
        let relay = relay!(db, ALL, team).spawn();
        db.publish(&Task::named("registered")).await;
        team.mailer.0.started(1).await;
        // A fan-out locks its messages, and then the subscribers.
        let mut barrier = db.begin().await;
        barrier
            .execute("SELECT 1 FROM outbox_subscribers FOR UPDATE")
            .await;
        let mut tx = db.begin().await;
        request(&db, period, &mut tx).await.expect("publishes");
        tx.commit().await;
        let waits = || db.scalar(db.lock_waits());
        eventually(LONG, waits, |waits| *waits >= 1).await;
        let is_answered = Gate::closed();
        let repeat = async {
            let mut tx = db.begin().await;
            let repeated = request(&db, period, &mut tx).await;
            is_answered.open();
            repeated.expect("is not aborted");
            tx.commit().await;
        };
        let release = async {
            // The fan-out's wait may time out first, which lets the request pass.
            tokio::select! {
                _ = eventually(LONG, waits, |waits| *waits >= 2) => {}
                () = is_answered.pass() => {}
            }
            barrier.rollback().await;
        };
        tokio::join!(repeat, release);
        team.mailer.0.started(2).await;
        relay.shutdown().await.expect("stops");
        db.execute("DELETE FROM outbox").await;
    }
}

async fn a_message_is_delivered_under_constant_repeats(db: Db) {
    for period in [HOUR, Duration::ZERO] {
        let (team, stop) = (Team::succeeding(), Gate::closed());
        let relay = relay!(db, ALL, team);
        let client = async || {
            while futures_util::poll!(std::pin::pin!(stop.pass())).is_pending() {
                let mut tx = db.begin().await;
                match request(&db, Some(period), &mut tx).await {
                    Err(error) if error.is_retryable() => tx.rollback().await,
                    repeated => {
                        repeated.expect("publishes");
                        tokio::time::sleep(millis(20)).await;
                        tx.commit().await;
                    }
                }
            }
        };
        let delivered = async {
            eventually(LONG, || db.count("1 = 1"), |rows| *rows > 0).await;
            let relay = relay.spawn();
            for recorder in [&team.mailer.0, &team.search.0, &team.plain] {
                recorder.started(1).await;
            }
            stop.open();
            relay
        };
        let (relay, ..) = tokio::join!(delivered, client(), client(), client());
        relay.shutdown().await.expect("stops");
        db.execute("DELETE FROM outbox").await;
    }
}

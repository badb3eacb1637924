//! A relay that shuts down leaves its work to the others.

use outbox_tests::{Db, Recorder, eventually, on_every_database, relay, wait::LONG};

use super::service::{LANES, ROUTER, ordered_0};

on_every_database! {
    all: [every_shutdown_during_a_call_releases_all_lanes],
}

async fn held_lanes(db: &Db) -> i64 {
    db.scalar(&format!(
        "SELECT count(*) FROM outbox_lanes WHERE held_until > {}",
        db.now()
    ))
    .await
}

/// The call ends while the relay is releasing the lanes of its other topics.
async fn every_shutdown_during_a_call_releases_all_lanes(db: Db) {
    for round in 0..5 {
        let (gate, recorder) = Recorder::gated();
        let relay = relay!(db, ROUTER, recorder).spawn();
        eventually(LONG, || held_lanes(&db), |held| *held == LANES).await;
        db.publish(&ordered_0::Message {
            key: "a".to_owned(),
        })
        .await;
        recorder.started(1).await;
        let end_call = async {
            while held_lanes(&db).await == LANES {}
            gate.open();
        };
        tokio::join!(relay.shutdown(), end_call).0.expect("stops");
        assert_eq!(held_lanes(&db).await, 0, "round {round}");
    }
}

//! Replicas that read different versions of an ordered topic.

use outbox::{Delivery, HandlerError, Router, State, relay::Health};
use outbox_tests::{
    Db, Recorder, each, eventually, on_every_database,
    recorder::{MIXED, OrderedTask},
    relay,
    wait::LONG,
};

use super::{broken_replicas::lanes_have_holders, cost::stop};
use crate::support::{all_delivered, troubled};

on_every_database! {
    all: [
        lanes_move_to_the_replica_that_reads_their_version,
        a_lane_alternates_between_replicas_without_a_common_version,
        a_version_that_no_replica_reads_is_reported,
        a_drain_and_a_relay_of_many_outboxes_report_an_unread_version,
    ],
}

const TOPIC: &str = "lab.ordered-task";

macro_rules! second_version {
    ($name:ident($($from:tt)*), $handler:ident, $router:ident) => {
        #[outbox::message(topic = "lab.ordered-task", version = 2, ordered, $($from)*)]
        struct $name {
            #[outbox(key)]
            name: String,
            number: i64,
        }

        #[outbox::handler]
        async fn $handler(task: $name, State(recorder): State<Recorder>, delivery: Delivery) -> Result<(), HandlerError> {
            recorder.run(task.name, task.number, delivery).await
        }

        static $router: Router<Recorder> = outbox::router![$handler];
    };
}

second_version!(Newer(from = OrderedTask), read_both, BOTH);
second_version!(Unrelated(from = none), read_second, ONLY_SECOND);

impl From<OrderedTask> for Newer {
    fn from(OrderedTask { name, number }: OrderedTask) -> Self {
        Self { name, number }
    }
}

fn task(key: i64, number: i64) -> OrderedTask {
    OrderedTask {
        name: key.to_string(),
        number,
    }
}

async fn lanes_move_to_the_replica_that_reads_their_version(db: Db) {
    let (recorder, mut relays) = (Recorder::succeeding(), Vec::new());
    for router in [&MIXED, &MIXED, &MIXED, &BOTH] {
        relays.push(relay!(db, *router, recorder, "shop").spawn());
    }
    lanes_have_holders(&db, 4).await;
    db.publish_all(&Vec::from_iter(
        (0..16).map(|key| Newer::from(task(key, 0))),
    ))
    .await;
    db.publish_all(&Vec::from_iter((16..80).map(|key| task(key, 0))))
        .await;
    all_delivered(&db).await;
    assert_eq!(recorder.calls().len(), 80);

    // The canary is rolled back.
    stop(relays.split_off(3)).await;
    db.publish_all(&Vec::from_iter((0..80).map(|key| task(key, 1))))
        .await;
    all_delivered(&db).await;
    for relay in &relays {
        eventually(
            LONG,
            async || relay.health(),
            |health| *health == Health::Live,
        )
        .await;
    }
    stop(relays).await;
}

async fn a_lane_alternates_between_replicas_without_a_common_version(db: Db) {
    let recorder = Recorder::succeeding();
    db.publish(&task(0, 1)).await;
    db.publish(&Newer::from(task(0, 2))).await;
    db.publish(&task(0, 3)).await;
    let relays = vec![
        relay!(db, MIXED, recorder).spawn(),
        relay!(db, ONLY_SECOND, recorder).spawn(),
    ];
    all_delivered(&db).await;
    assert_eq!(
        Vec::from_iter(recorder.calls().iter().map(|call| call.number)),
        [1, 2, 3]
    );
    stop(relays).await;
}

async fn a_version_that_no_replica_reads_is_reported(db: Db) {
    let (outbox, relay) = (
        db.outbox(),
        relay!(db, MIXED, Recorder::succeeding()).spawn(),
    );
    let is_live = || {
        eventually(
            LONG,
            async || relay.health(),
            |health| *health == Health::Live,
        )
    };
    db.publish(&Newer::from(task(0, 0))).await;
    db.publish_all(&vec![task(0, 1); 200]).await;
    troubled(&relay, "version 2").await;
    assert!(relay.is_ready());
    let stats = each!(db, pool => outbox.stats(pool).await).expect("counts");
    assert_eq!(stats.topics()[0].unrouted, [2]);

    each!(db, pool => outbox.pause(pool, TOPIC, None).await).expect("pauses");
    is_live().await;
    each!(db, pool => outbox.resume(pool, TOPIC).await).expect("resumes");
    troubled(&relay, "version 2").await;
    db.execute("DELETE FROM outbox WHERE version = 2").await;
    all_delivered(&db).await;
    is_live().await;
    relay.shutdown().await.expect("stops");
}

async fn a_drain_and_a_relay_of_many_outboxes_report_an_unread_version(db: Db) {
    db.publish(&Newer::from(task(0, 0))).await;
    db.publish(&task(0, 1)).await;
    let counts = relay!(db, MIXED, Recorder::succeeding())
        .drain()
        .await
        .expect("drains");
    assert_eq!((counts.delivered, counts.remaining), (0, 2));
    let relay = relay!(db, MIXED, Recorder::succeeding(); outboxes(vec![outbox::relay::Outboxes::table("outbox")])).spawn();
    troubled(&relay, "version 2").await;
    db.execute("DELETE FROM outbox WHERE version = 2").await;
    all_delivered(&db).await;
    eventually(
        LONG,
        async || relay.health(),
        |health| *health == Health::Live,
    )
    .await;
    relay.shutdown().await.expect("stops");
}

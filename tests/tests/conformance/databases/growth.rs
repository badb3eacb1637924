//! The statements and pages of an operation do not grow with rows that it has no business with, nor with the number of lanes and topics.

use std::sync::Arc;

use outbox::{Router, State};
use outbox_tests::{
    Db, Gate, Recorder, Server, each, eventually, on_every_database,
    recorder::{TASK, TASKS},
    relay,
    wait::{LONG, secs},
};

on_every_database! {
    unpooled: [a_topic_has_the_same_dead_letters_whether_they_are_few_or_many],
    direct: [the_dead_letters_of_a_quiet_topic_cost_the_same_behind_a_flood],
    mariadb: [
        the_dead_letters_of_a_quiet_topic_cost_the_same_behind_a_flood,
        a_claim_does_not_read_the_rows_that_a_snapshot_keeps,
        one_claim_covers_all_lanes_and_all_variants_of_an_enum,
        statistics_need_no_statement_for_each_small_topic,
        a_purge_of_one_topic_does_not_visit_the_others,
    ],
    sqlite: [one_claim_covers_all_lanes_and_all_variants_of_an_enum],
}

/// MariaDB counts only for a whole server.
async fn counted(db: Db) -> (Db, Option<Server>) {
    match db {
        Db::Mysql(_) => {
            let server = Server::like(&db);
            (Db::on(&server).await, Some(server))
        }
        _ => (db, None),
    }
}

async fn the_dead_letters_of_a_quiet_topic_cost_the_same_behind_a_flood(db: Db) {
    let (db, _server) = counted(db).await;
    let mut pages = Vec::new();
    for others in [1_000, 29_000] {
        db.fill_topics("flood", 1, "dead", others).await;
        db.fill_topics("quiet", 1, "dead", 20).await;
        let letters = || each!(db, pool => db.outbox().dead_letters(pool).topic("quiet-0"));
        let (work, ()) = db
            .work_of(async {
                assert_eq!(letters().list().await.expect("lists").len(), 20);
                assert_eq!(letters().reasons().await.expect("groups")[0].count, 20);
                assert_eq!(letters().discard_all("test").await.expect("discards"), 20);
            })
            .await;
        pages.push(work.pages);
    }
    assert!(pages[1] < 2 * pages[0], "{pages:?}");
}

async fn a_topic_has_the_same_dead_letters_whether_they_are_few_or_many(db: Db) {
    db.fill_topics("other", 3, "dead", 30).await;
    for (topic, rows) in [("few", 2_000), ("many", 2_001)] {
        db.fill_topics(topic, 1, "dead", rows).await;
        let topic = format!("{topic}-0");
        let letters = || each!(db, pool => db.outbox().dead_letters(pool).topic(&*topic));
        let page = letters().limit(10).list().await.expect("lists");
        assert_eq!(
            Vec::from_iter(page.iter().map(|letter| &*letter.topic)),
            [&*topic; 10]
        );
        assert_eq!(
            letters().redrive_all().await.expect("redrives"),
            rows as u64
        );
    }
    assert_eq!(db.count("state = 'dead'").await, 30);
}

async fn a_claim_does_not_read_the_rows_that_a_snapshot_keeps(db: Db) {
    let (db, _server) = counted(db).await;
    let relay = relay!(db, TASKS, Recorder::succeeding());
    let pages_of_one_message = async || {
        db.insert_tasks(TASK, 1).await;
        let (work, counts) = db.work_of(relay.drain()).await;
        assert_eq!(counts.expect("drains").delivered, 1);
        work.pages
    };
    let fresh = pages_of_one_message().await;
    let mut dump = db.begin().await;
    dump.scalar("SELECT count(*) FROM outbox").await;
    let rows = 10_000;
    db.insert_tasks(TASK, rows).await;
    relay.drain().await.expect("drains");
    let during_dump = pages_of_one_message().await;
    dump.rollback().await;
    // MySQL reads a page for many deleted entries, where MariaDB's locking scan reads several pages for each.
    assert!(
        during_dump < rows as i64,
        "{fresh} pages, and {during_dump} during a dump"
    );
}

#[outbox::event(prefix = "lab", ordered)]
enum Shipment {
    Booked(#[outbox(key)] u32),
    Packed(#[outbox(key)] u32),
    Shipped(#[outbox(key)] u32),
    Arrived(#[outbox(key)] u32),
}

#[outbox::message(topic = "lab.parcel", ordered)]
struct Parcel {
    #[outbox(key)]
    number: u32,
}

#[outbox::handler]
async fn track(_: Shipment, State(gate): State<Arc<Gate>>) {
    gate.pass().await;
}

#[outbox::handler]
async fn weigh(_: Parcel, State(gate): State<Arc<Gate>>) {
    gate.pass().await;
}

static SHIPMENTS: Router<Arc<Gate>> = outbox::router![track];
static PARCELS: Router<Arc<Gate>> = outbox::router![weigh];

async fn one_claim_covers_all_lanes_and_all_variants_of_an_enum(db: Db) {
    let variants = [
        Shipment::Booked,
        Shipment::Packed,
        Shipment::Shipped,
        Shipment::Arrived,
    ];
    let shipments = (0..24).map(|key| variants[key as usize % 4](key));
    db.publish_all(&Vec::from_iter(shipments)).await;
    db.publish_all(&Vec::from_iter((0..24).map(|number| Parcel { number })))
        .await;
    for router in [&SHIPMENTS, &PARCELS] {
        let gate = Arc::new(Gate::closed());
        let relay = relay!(db, *router, gate).spawn();
        eventually(
            LONG,
            || db.count("state = 'processing'"),
            |rows| *rows == 24,
        )
        .await;
        // Each claim has a token of its own.
        let claims = db
            .scalar("SELECT count(DISTINCT fencing_token) FROM outbox")
            .await;
        gate.open();
        eventually(LONG, async || relay.counts().delivered, |rows| *rows == 24).await;
        relay.shutdown().await.expect("stops");
        assert_eq!(claims, 1);
    }
}

async fn statistics_need_no_statement_for_each_small_topic(db: Db) {
    let (db, _server) = counted(db).await;
    db.fill_topics("topic", 60, "pending", 60 * 400).await;
    for is_quick in [false, true] {
        let stats = each!(db, pool => db.outbox().stats(pool));
        let stats = if is_quick { stats.quick() } else { stats };
        let (work, stats) = db.work_of(stats.into_future()).await;
        let due = stats
            .expect("counts")
            .routes
            .into_iter()
            .map(|route| route.due);
        assert_eq!(Vec::from_iter(due), [400; 60]);
        assert!(work.statements < 30, "{work:?}");
    }
    let stats = each!(db, pool => db.outbox().stats(pool).up_to(7).await).expect("counts");
    assert_eq!(
        Vec::from_iter(stats.routes.iter().map(|route| route.due)),
        [7; 60]
    );
}

async fn a_purge_of_one_topic_does_not_visit_the_others(db: Db) {
    let (db, _server) = counted(db).await;
    db.fill_topics("topic", 100, "delivered", 100 * 50).await;
    let purge = each!(db, pool => db.outbox().purge(pool));
    let purge = purge.delivered(secs(60)).topic("topic-7").run();
    let (work, purged) = db.work_of(purge.into_future()).await;
    assert_eq!(purged.expect("purges"), 50);
    assert!(work.statements < 50, "{work:?}");
}

//! The inventory lists the running relays with their service files, and the stored versions.

use outbox::{Router, operator::Inventory, relay::Outboxes};
use outbox_tests::{
    Db, Gate, Recorder,
    broker::{Broker, Forwarding},
    each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay, try_relay,
    wait::{LONG, secs},
};

use crate::support::insert;

on_every_database! {
    all: [live_relays_are_listed_with_their_files_and_routes],
    unpooled: [
        undelivered_rows_are_counted_by_version,
        a_heartbeat_sends_the_file_only_if_the_row_lacks_it,
    ],
    sqlite: [
        a_relay_of_many_outboxes_registers_its_file,
        a_text_that_is_no_service_file_is_refused,
    ],
}

const FILE: &str = "\u{feff}{\r\n\"x-outbox-service\": \"📦 \\u0000\"}";

async fn inventory(db: &Db) -> Inventory {
    each!(db, pool => db.outbox().inventory(pool).await).expect("lists")
}

async fn with_relays(db: &Db, relays: usize) -> Inventory {
    eventually(
        LONG + secs(20),
        || inventory(db),
        |found| found.relays.len() == relays,
    )
    .await
}

fn file_of_size(bytes: usize) -> String {
    FILE.to_owned() + &" ".repeat(bytes - FILE.len())
}

async fn live_relays_are_listed_with_their_files_and_routes(db: Db) {
    static MIXED: Router<Forwarding> =
        outbox::router![Task => Broker, "lab.task" => Broker(subscriber = "raw")];
    let state = Broker::willing(1).state();
    let relay =
        relay!(db, MIXED, state, "billing"; service_file(FILE), tenants("lab.task")).spawn();
    let build = with_relays(&db, 1).await.relays.remove(0);
    assert_eq!(build.name.as_deref(), Some("billing"));
    assert_eq!(build.service_file.as_deref(), Some(FILE));
    let routes = build.routes.iter().map(|route| {
        (
            &*route.topic,
            route.subscriber.as_deref(),
            route.version,
            route.is_typed,
        )
    });
    assert_eq!(
        Vec::from_iter(routes),
        [
            ("lab.task", None, 1, true),
            ("lab.task", Some("raw"), 1, false)
        ]
    );
    relay.shutdown().await.expect("stops");

    // A relay of an earlier format has no file, and does not say which routes are typed.
    let routes = r#"[{"topic":"a","subscriber":"","version":1,"sealed":false,"share":0}]"#;
    db.execute(&format!(
        "INSERT INTO outbox_relays (id, routes) VALUES ({}, '{routes}')",
        db.uuid(uuid::Uuid::max())
    ))
    .await;
    let earlier = inventory(&db).await.relays.pop().expect("is listed");
    assert!(earlier.service_file.is_none() && earlier.routes[0].is_typed);
    db.execute(&format!(
        "UPDATE outbox_relays SET seen_at = {}",
        db.ago(secs(60))
    ))
    .await;
    assert_eq!(inventory(&db).await.relays, []);
}

async fn undelivered_rows_are_counted_by_version(db: Db) {
    let later = db.ahead(secs(3_600));
    let dead = insert(&db, "a", &[("version", "2"), ("state", "'dead'")]).await;
    let scheduled = insert(&db, "b", &[("version", "2"), ("available_at", &later)]).await;
    insert(&db, "c", &[("version", "3"), ("state", "'delivered'")]).await;
    insert(&db, "d", &[("subscriber", "'(unnamed)'")]).await;
    insert(&db, "e", &[("subscriber", "'mailer'")]).await;
    // More rows than one statement passes over.
    db.insert_tasks("lab.task", 5_010).await;

    let stored = inventory(&db).await.stored;
    let groups = stored.iter().map(|group| {
        (
            group.subscriber.as_deref(),
            group.version,
            group.count,
            group.ids.len(),
        )
    });
    assert_eq!(
        Vec::from_iter(groups),
        [
            (None, 1, 5_010, 5),
            (None, 2, 2, 2),
            (Some(""), 1, 1, 1),
            (Some("mailer"), 1, 1, 1)
        ]
    );
    assert_eq!(stored[1].ids, [dead, scheduled]);
    let report = each!(db, pool => TASKS.rehearse(pool))
        .await
        .expect("rehearses");
    assert_eq!((report.passed, report.failed, report.unread), (5_011, 2, 1));
}

async fn a_heartbeat_sends_the_file_only_if_the_row_lacks_it(db: Db) {
    let (largest, recorder) = (file_of_size(8 << 20), Recorder::succeeding());
    let mut relays = Vec::new();
    for (name, file) in [("kept", FILE), ("forgotten", &largest)] {
        relays.push(
            relay!(db, TASKS, recorder, name; shares_with("kept", "*"), service_file(file)).spawn(),
        );
    }
    with_relays(&db, 2).await;
    db.execute("DELETE FROM outbox_relays WHERE name = 'forgotten'")
        .await;
    db.execute(
        "UPDATE outbox_relays SET service_file = 'untouched', host = 'stale' WHERE name = 'kept'",
    )
    .await;
    let without_heartbeat = "SELECT count(*) FROM outbox_relays WHERE host = 'stale'";
    eventually(LONG, || db.scalar(without_heartbeat), |rows| *rows == 0).await;
    for build in with_relays(&db, 2).await.relays {
        let expected = match build.name.as_deref() {
            Some("kept") => "untouched",
            _ => &largest,
        };
        assert!(
            build.service_file.as_deref() == Some(expected),
            "{:?}",
            build.name
        );
    }
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}

async fn a_relay_of_many_outboxes_registers_its_file(db: Db) {
    let gate = Gate::closed();
    let held = gate.clone();
    let recorder = Recorder::forgetful(move |_| {
        let held = held.clone();
        async move {
            held.pass().await;
            Ok(())
        }
    });
    db.publish(&Task::named("keeps the outbox busy")).await;
    let relay =
        relay!(db, TASKS, recorder; outboxes([Outboxes::table("outbox")]), service_file(FILE))
            .spawn();
    let build = with_relays(&db, 1).await.relays.remove(0);
    assert_eq!(build.service_file.as_deref(), Some(FILE));
    gate.open();
    relay.shutdown().await.expect("stops");
}

async fn a_text_that_is_no_service_file_is_refused(db: Db) {
    for (text, problem) in [
        ("schemas/service.json", "is not valid JSON"),
        (r#"{"x-outbox-service":1} {}"#, "is not valid JSON"),
        (r#"["x-outbox-service"]"#, "is not a JSON object"),
        (r#"{"a":{"x-outbox-service":1}}"#, "lacks the member"),
        (&file_of_size((8 << 20) + 1), "the maximum is 8 MiB"),
    ] {
        let built = try_relay!(db, TASKS, Recorder::succeeding(); service_file(text));
        let error = built.expect_err("is refused");
        assert!(
            error.is_config() && error.to_string().contains(problem),
            "{error}"
        );
    }
}

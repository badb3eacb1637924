//! Outboxes that the relay finds by the prefix of their schemas.

use std::time::Instant;

use outbox::relay::{Health, Outboxes};
use outbox_tests::{
    Db, Recorder, Server, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    team::{self, Team, once},
    wait::{LONG, millis, secs},
};

use super::migrated;
use crate::support::{drained, names};

on_every_database! {
    servers: [
        schemas_can_be_added_and_removed_while_the_relay_runs,
        the_first_message_of_a_new_schema_reaches_every_service,
    ],
    // This test relies on the server's counters.
    direct: [a_thousand_idle_schemas_cost_little],
}

async fn the_first_message_of_a_new_schema_reaches_every_service(db: Db) {
    let prefix = format!("c{}_", uuid::Uuid::new_v4().simple());
    let customer = async |name: &str| {
        db.execute(&format!("CREATE SCHEMA {prefix}{name}")).await;
        let outbox = migrated(&db, &format!("{prefix}{name}.outbox")).await;
        db.publish_to(&outbox, &Task::named(name)).await;
    };
    let subscribers = async |name: &str, at_least: i64| {
        let count = format!(
            "SELECT count(*) FROM {prefix}{name}.outbox_subscribers WHERE subscriber <> '(unnamed)'"
        );
        eventually(LONG, || db.scalar(&count), |now| *now >= at_least).await;
    };
    let (team, all) = (Team::succeeding(), || [Outboxes::schemas(&prefix)]);
    let mailer = relay!(db, team::MAILER, team; outboxes([Outboxes::table("outbox")]), outboxes(all()), poll_interval(millis(250))).spawn();
    let search = relay!(db, team::SEARCH, team; outboxes(all()));
    // The mailer has finished its first listing when it has registered in the other outbox.
    eventually(
        LONG,
        || db.scalar("SELECT count(*) FROM outbox_subscribers"),
        |now| *now > 0,
    )
    .await;

    // There is no other schema to learn from, and the second service finds this one after the first.
    customer("first").await;
    subscribers("first", 1).await;
    let running = search.clone().spawn();
    team.mailer.0.started(1).await;
    subscribers("first", 2).await;
    team.search.0.started(1).await;
    running.shutdown().await.expect("stops");

    // The second service is down.
    customer("second").await;
    team.mailer.0.started(2).await;
    mailer.shutdown().await.expect("stops");
    drained(&search).await;
    let both = once(&["first", "second"]);
    assert_eq!(team.starts()[..2], [both.clone(), both]);
    for name in ["first", "second"] {
        let cascade = db.pick("CASCADE", "", "");
        db.execute(&format!("DROP SCHEMA {prefix}{name} {cascade}"))
            .await;
    }
}

async fn schemas_can_be_added_and_removed_while_the_relay_runs(db: Db) {
    // On MySQL, schemas are databases on a server that all tests share.
    let prefix = format!("c{}_", uuid::Uuid::new_v4().simple());
    let schemas = [
        format!("no_{prefix}"),
        format!("{prefix}1"),
        format!("{prefix}2"),
    ];
    let remove = async |schema| {
        db.execute(&format!(
            "DROP SCHEMA {schema} {}",
            db.pick("CASCADE", "", "")
        ))
        .await
    };
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder; outboxes([Outboxes::schemas(&prefix)])).spawn();
    for (delivered, schema) in (0..).zip(&schemas) {
        db.execute(&format!("CREATE SCHEMA {schema}")).await;
        db.publish_to(
            &migrated(&db, &format!("{schema}.outbox")).await,
            &Task::named(schema),
        )
        .await;
        eventually(
            LONG,
            async || relay.counts().delivered,
            |now| *now == delivered,
        )
        .await;
        if delivered == 1 {
            // The DROP could be the victim of a deadlock with a running relay.
            let runs = format!("SELECT count(*) FROM {schema}.outbox_relays");
            eventually(LONG, || db.scalar(&runs), |runs| *runs == 0).await;
            remove(schema).await;
        }
    }
    eventually(
        LONG,
        async || relay.health(),
        |health| *health == Health::Live,
    )
    .await;
    relay.shutdown().await.expect("stops");
    assert_eq!(names(&recorder), schemas[1..]);
    for call in recorder.calls() {
        assert_eq!(
            call.delivery.origin().and_then(|origin| origin.schema()),
            Some(&*call.name)
        );
    }
    remove(&schemas[0]).await;
    remove(&schemas[2]).await;
}

async fn a_thousand_idle_schemas_cost_little(_: Db) {
    let server = Server::started();
    let db = Db::on(&server).await;
    // The copies of this outbox look as if the relay had served them before.
    drop(relay!(db, TASKS, Recorder::succeeding()));
    // An outbox also counts as idle if its messages are delayed or belong to another service.
    db.execute(
        "DO $$ BEGIN FOR n IN 1..999 LOOP EXECUTE format('CREATE SCHEMA customer_%1$s;
            CREATE FUNCTION customer_%1$s.outbox_queue_hash(text, text) RETURNS bigint LANGUAGE sql IMMUTABLE
                RETURN public.outbox_queue_hash($1, $2);
            CREATE TABLE customer_%1$s.outbox (LIKE public.outbox INCLUDING ALL);
            CREATE TABLE customer_%1$s.outbox_topics AS TABLE public.outbox_topics;
            INSERT INTO customer_%1$s.outbox (topic, payload, available_at)
            VALUES (''lab.task'', ''{}'', now() + interval ''1 day''), (''other'', ''{}'', now())', n); COMMIT; END LOOP; END $$",
    )
    .await;
    db.execute("CREATE SCHEMA customer_last; CREATE EXTENSION pg_stat_statements")
        .await;
    let last = migrated(&db, "customer_last.outbox").await;
    db.publish_to(&last, &Task::named("task")).await;
    let ((of_relay, proxy), recorder) = (db.behind_a_proxy().await, Recorder::succeeding());
    let relay = relay!(of_relay, TASKS, recorder; outboxes([Outboxes::schemas("customer_")]), poll_interval(secs(1))).spawn();
    eventually(
        4 * LONG,
        async || relay.counts().delivered,
        |delivered| *delivered == 1,
    )
    .await;

    let began = Instant::now();
    db.execute("SELECT pg_stat_statements_reset()").await;
    for _ in 0..50 {
        // The pool keeps the connections of the eight turns in which the relay has visited the outboxes at its start.
        assert!(proxy.open() <= 10, "{} connections", proxy.open());
        tokio::time::sleep(millis(100)).await;
    }
    let statements = db
        .scalar("SELECT sum(calls)::bigint FROM pg_stat_statements")
        .await;
    let each_second = statements as f64 / began.elapsed().as_secs_f64();
    let busy = db
        .scalar("SELECT sum(total_exec_time)::bigint FROM pg_stat_statements")
        .await;
    println!(
        "{each_second:.1} statements a second on {} connections; {busy} ms in {:?}",
        proxy.open(),
        began.elapsed()
    );
    assert!(each_second <= 50.0, "{each_second}");
    assert_eq!(relay.health(), Health::Live);
    db.publish_to(&last, &Task::named("task")).await;
    recorder.started(2).await;
    relay.shutdown().await.expect("stops");
}

//! The database moves, becomes read-only or gets new credentials. The command's tests cover more cases, in `relay_managed`.

use std::sync::{Arc, Mutex};

use outbox::{
    Relay,
    relay::{Credentials, Health, RelayHandle},
};
use outbox_tests::{
    Db, Gate, Recorder, Server,
    accounts::change,
    each, eventually, on_every_database,
    readers::{self, Readers},
    recorder::{TASKS, Task},
    relay,
    switchover::{Switchover, set_read_only},
    wait::{HARDLY_EVER, LONG, secs},
};

use crate::support::{all_delivered, names, troubled};

on_every_database! {
    // These tests use dedicated servers, or roles that the pooler would replace.
    direct: [
        a_read_only_host_gives_way_to_a_writable_one,
        a_relay_that_starts_on_a_read_only_database_checks_row_security_later,
        old_connections_are_replaced,
        an_outcome_from_the_old_server_changes_no_row_on_the_new_one,
        a_relay_with_many_outboxes_follows_its_database,
        a_brief_visit_to_a_replica_does_not_stop_ordered_topics,
        old_connections_are_kept_if_new_ones_are_refused,
        the_listener_follows_the_options_of_a_pool,
        a_failing_credentials_function_is_retried,
        credentials_that_hang_for_one_host_do_not_block_another,
    ],
    mariadb: [old_connections_are_replaced],
}

async fn ready(relay: &RelayHandle) {
    eventually(
        LONG,
        async || (relay.is_ready(), relay.health()),
        |now| *now == (true, Health::Live),
    )
    .await;
}

async fn old_connections_are_replaced(db: Db) {
    let servers = Switchover::to(&db).await;
    let relay =
        relay!(servers.current, TASKS, Recorder::succeeding(); max_connection_age(secs(2))).spawn();
    servers.old.publish(&Task::named("old")).await;
    all_delivered(&servers.old).await;
    // The old server still accepts writes.
    servers.change_address();
    db.publish(&Task::named("new")).await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn an_outcome_from_the_old_server_changes_no_row_on_the_new_one(db: Db) {
    let (servers, gate) = (Switchover::to(&db).await, Gate::closed());
    let waits = gate.clone();
    let recorder = Recorder::new(move |_| {
        let gate = waits.clone();
        async move {
            gate.pass().await;
            Ok(())
        }
    });
    // Another relay's claim gives this row the same physical address as the one that is in flight.
    let other = db.publish(&Task::named("other")).await.id;
    db.execute("UPDATE outbox SET state = 'processing', fencing_token = gen_random_uuid(), leased_until = now() + '1h'").await;
    db.publish(&Task::named("new")).await;
    servers.old.publish(&Task::named("old")).await;
    let relay = relay!(servers.current, TASKS, recorder).spawn();
    recorder.started(1).await;
    ready(&relay).await;
    // Only the connections for claims and settles are replaced, and the one for renewals has to follow them.
    servers.change_address();
    let probing = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'WITH clock%'";
    eventually(LONG, || servers.old.scalar(probing), |ended| *ended > 0).await;
    gate.open();
    eventually(
        LONG,
        || db.rows("1 = 1"),
        |rows| rows.len() == 1 && rows[0].id == other,
    )
    .await;
    assert_eq!(names(&recorder), ["new", "old"]);
    relay.shutdown().await.expect("stops");
}

async fn a_relay_with_many_outboxes_follows_its_database(db: Db) {
    let servers = Switchover::to(&db).await;
    let outboxes = [outbox::relay::Outboxes::table("public.outbox")];
    let relay = relay!(servers.current, TASKS, Recorder::succeeding(); outboxes(outboxes)).spawn();
    ready(&relay).await;
    set_read_only(&servers.old, true).await;
    servers.change_address();
    db.publish(&Task::named("new")).await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn a_brief_visit_to_a_replica_does_not_stop_ordered_topics(_: Db) {
    let primary = Server::started();
    let db = Db::on(&primary).await;
    let replica = Server::replica_of(primary.port());
    let ((proxied, address), readers) = (db.behind_a_proxy().await, Readers::content());
    let relay = relay!(proxied, readers::ALL, readers).spawn();
    let pause = async || each!(proxied, pool => db.outbox().pause(pool, "other.topic", None).await);
    ready(&relay).await;
    address.move_to(replica.port());
    troubled(&relay, "read-only replica").await;
    pause().await.expect_err("the pool is on the replica too");
    address.redirect(primary.port());
    change(&db, &["a", "b"], 1..=5).await;
    all_delivered(&db).await;
    assert_eq!((readers.counts(), readers.violations()), ([10; 3], vec![]));
    // The pool uses its connections in rotation.
    for _ in 0..2 * outbox_tests::db::POOL {
        pause().await.expect("the pool has left the replica");
    }
    relay.shutdown().await.expect("stops");
}

async fn old_connections_are_kept_if_new_ones_are_refused(db: Db) {
    let (proxied, address) = db.behind_a_proxy().await;
    let relay = relay!(proxied, TASKS, Recorder::succeeding(); max_connection_age(secs(1))).spawn();
    db.publish(&Task::named("before")).await;
    all_delivered(&db).await;
    address.refuse_new();
    let tried = address.accepted();
    eventually(LONG, async || address.accepted(), |now| *now > tried).await;
    db.publish(&Task::named("after")).await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn listens(db: &Db) {
    let listeners = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'outbox lookout'";
    eventually(LONG, || db.scalar(listeners), |count| *count == 1).await;
}

async fn the_listener_follows_the_options_of_a_pool(db: Db) {
    let options: sqlx::postgres::PgConnectOptions = db.url().parse().expect("a URL");
    let pool = sqlx::PgPool::connect_lazy_with(options.clone().username("retired"));
    let relay = relay!(db, TASKS, Recorder::succeeding(); listener(&pool)).spawn();
    troubled(&relay, "retired").await;
    eventually(LONG, async || relay.is_ready(), |is_ready| *is_ready).await;
    pool.set_connect_options(options);
    listens(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn a_failing_credentials_function_is_retried(db: Db) {
    let url = db.url().replace("postgres@", "retired@");
    let answer = Arc::new(Mutex::new(Err("the vault is sealed")));
    let current = Arc::clone(&answer);
    let database = outbox::with_credentials(&outbox::connect(&url).expect("a URL"), move |login| {
        assert_eq!(login.user, "retired");
        std::future::ready(
            current
                .lock()
                .expect("not poisoned")
                .clone()
                .map_err(Into::into),
        )
    });
    let builder = Relay::builder("lab", &database, &TASKS)
        .state(Recorder::succeeding())
        .listener(url);
    let relay = builder.build().await.expect("builds").spawn();
    troubled(&relay, "the vault is sealed").await;
    assert!(!relay.is_ready());

    let credentials = Credentials::password("hunter2").user("postgres");
    *answer.lock().expect("not poisoned") = Ok(credentials.clone().cleartext());
    troubled(&relay, "sslmode=verify-full").await;
    *answer.lock().expect("not poisoned") = Ok(credentials.clone());
    listens(&db).await;
    ready(&relay).await;
    assert!(!format!("{credentials:?} {database:?}").contains("hunter2"));
    relay.shutdown().await.expect("stops");
}

async fn credentials_that_hang_for_one_host_do_not_block_another(db: Db) {
    let (_, other) = db.behind_a_proxy().await;
    let hanging = other.port();
    let url = db.url().replace('@', &format!("@127.0.0.1:{hanging},"));
    let database = outbox::with_credentials(
        &outbox::connect(&url).expect("a URL"),
        move |login| async move {
            // Both calls count as slow.
            tokio::time::sleep(if login.port == hanging {
                HARDLY_EVER
            } else {
                secs(1)
            })
            .await;
            Ok(Credentials::default())
        },
    );
    let builder = Relay::builder("lab", &database, &TASKS).state(Recorder::succeeding());
    let relay = builder.build().await.expect("builds").spawn();
    db.publish(&Task::named("task")).await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn a_read_only_host_gives_way_to_a_writable_one(db: Db) {
    let servers = Switchover::to(&db).await;
    let (_, to_new) = db.behind_a_proxy().await;
    to_new.refuse();
    let url = servers
        .old
        .url()
        .replace('@', &format!("@127.0.0.1:{},", to_new.port()));
    let builder = Relay::builder("lab", &outbox::connect(&url).expect("a URL"), &TASKS);
    let relay = builder
        .state(Recorder::succeeding())
        .build()
        .await
        .expect("builds")
        .spawn();
    ready(&relay).await;
    set_read_only(&servers.old, true).await;
    to_new.admit();
    db.publish(&Task::named("new")).await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn a_relay_that_starts_on_a_read_only_database_checks_row_security_later(db: Db) {
    let role = format!("r{}", uuid::Uuid::new_v4().simple());
    db.execute(&format!("CREATE USER {role}; GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}; ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")).await;
    set_read_only(&db, true).await;
    let restricted = db.as_role(&role);
    let relay = relay!(restricted, TASKS, Recorder::succeeding());
    assert!(
        relay
            .drain()
            .await
            .expect_err("it may not write")
            .is_read_only()
    );
    set_read_only(&db, false).await;
    let relay = relay.spawn();
    troubled(&relay, "POLICY").await;
    assert!(!relay.is_ready());
    relay.shutdown().await.expect("stops");
}

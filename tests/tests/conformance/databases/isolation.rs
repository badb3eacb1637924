//! A relay must not depend on the defaults of a role or a database, and it uses its own connections.

use outbox_tests::{
    Call, Db, Gate, Recorder, each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay, try_relay,
    wait::{LONG, SAFE_LEASE, secs, within},
};

use crate::support::{all_delivered, delivered, in_state, insert};

on_every_database! {
    all: [handlers_can_use_the_whole_pool_without_starving_the_relay, the_relay_holds_none_of_the_pools_connections],
    servers: [handlers_run_outside_the_relays_transactions],
    // The pooler connects with a single role, and the publishers and the relay share its sessions.
    direct: [
        database_defaults_do_not_affect_the_relay,
        role_timeouts_do_not_affect_the_relay,
        no_statement_is_compiled,
        a_relay_needs_no_ddl_privileges,
    ]
}

async fn handlers_can_use_the_whole_pool_without_starving_the_relay(db: Db) {
    db.execute("CREATE TABLE effects (id integer PRIMARY KEY)")
        .await;
    let small = db.another_pool(2).await;
    let recorder = Recorder::new({
        let small = small.clone();
        move |call: Call| {
            let small = small.clone();
            async move {
                small
                    .execute(&format!("INSERT INTO effects VALUES ({})", call.number))
                    .await;
                Ok(())
            }
        }
    });
    db.publish_all(&Task::numbered(100)).await;
    let running = relay!(small, TASKS, recorder; concurrency(50)).spawn();
    all_delivered(&db).await;
    let counts = running.shutdown().await.expect("stops");
    assert_eq!(db.scalar("SELECT count(*) FROM effects").await, 100);
    assert_eq!((counts.delivered, counts.lease_lost), (100, 0));
}

async fn the_relay_holds_none_of_the_pools_connections(db: Db) {
    let small = db.another_pool(2).await;
    let recorder = Recorder::succeeding();
    let running = relay!(small, TASKS, recorder).spawn();
    each!(small, pool => {
        // The application exhausts its own pool, and the relay keeps working.
        let one = within(LONG, pool.acquire()).await.expect("a connection");
        let two = within(LONG, pool.acquire()).await.expect("another one");
        let id = db.publish(&Task::named("meanwhile")).await.id;
        delivered(&db, id).await;
        drop((one, two));
    });
    running.shutdown().await.expect("stops");
}

/// Sets defaults for all sessions that connect from now on.
async fn set_defaults(db: &Db, settings: &[(&str, &str)]) {
    let Db::Postgres(inner) = db else {
        unreachable!("this test is for Postgres")
    };
    for (name, value) in settings {
        db.execute(&format!(
            "ALTER DATABASE {} SET {name} = '{value}'",
            inner.name()
        ))
        .await;
    }
}

/// Delivers, retries, dead-letters and reclaims messages on a database whose sessions have these defaults.
async fn all_steps_work(db: &Db) {
    let recorder = Recorder::new(|call: Call| async move {
        match (call.name.as_str(), call.delivery.attempt()) {
            ("retried", 1) => Err(outbox::HandlerError::retry("again")),
            ("dead", _) => Err(outbox::HandlerError::dead_letter("no")),
            ("long", _) => {
                tokio::time::sleep(SAFE_LEASE * 3 / 2).await;
                Ok(())
            }
            _ => Ok(()),
        }
    });
    // The test's own sessions keep the old defaults, while those that the relay opens get the new ones.
    let fresh = db.another_pool(3).await;
    let ids = db
        .publish_all(&["delivered", "retried", "dead", "long"].map(Task::named))
        .await;
    let columns = [
        ("state", "'processing'"),
        ("unsettled", "1"),
        ("attempts", "1"),
        ("leased_until", "now()"),
    ];
    let expired = insert(db, "expired", &columns).await;
    // The startup checks run on the pool, where a short default timeout does apply. On a busy machine they can exceed it.
    let build =
        async || try_relay!(fresh, TASKS, recorder; lease(SAFE_LEASE), store_timeout(secs(20)));
    let running = within(LONG, async {
        loop {
            match build().await {
                Err(error) if error.to_string().contains("canceling statement") => {}
                built => break built.expect("starts").spawn(),
            }
        }
    })
    .await;
    in_state(db, ids[2], "dead").await;
    for id in [ids[0], ids[1], ids[3], expired] {
        delivered(db, id).await;
    }
    let counts = running.shutdown().await.expect("stops");
    assert_eq!(
        (
            counts.delivered,
            counts.failed,
            counts.dead,
            counts.lease_lost
        ),
        (4, 1, 1, 0),
        "{counts:?}"
    );
    assert_eq!(recorder.starts(ids[3]), 1, "its lease was renewed");
}

/// Opens the test's own connections, so that defaults set later do not apply to them.
async fn warm(db: &Db) {
    each!(db, pool => {
        let mut held = Vec::new();
        for _ in 0..outbox_tests::db::POOL {
            held.push(pool.acquire().await.expect("a connection"));
        }
    });
}

async fn database_defaults_do_not_affect_the_relay(db: Db) {
    warm(&db).await;
    db.refuse_updates("current_setting('transaction_isolation') <> 'read committed'")
        .await;
    for isolation in ["repeatable read", "serializable"] {
        set_defaults(
            &db,
            &[
                ("default_transaction_isolation", isolation),
                ("default_transaction_deferrable", "on"),
                ("search_path", ""),
                ("timezone", "Asia/Kathmandu"),
                ("datestyle", "SQL, DMY"),
                ("intervalstyle", "sql_standard"),
            ],
        )
        .await;
        all_steps_work(&db).await;
    }
}

async fn role_timeouts_do_not_affect_the_relay(db: Db) {
    warm(&db).await;
    // Make every row change take longer than the role's timeout allows.
    db.execute(
        "CREATE FUNCTION linger() RETURNS trigger LANGUAGE plpgsql AS \
         $$ BEGIN PERFORM pg_sleep(0.5); RETURN coalesce(NEW, OLD); END $$; \
         CREATE TRIGGER linger BEFORE UPDATE OR DELETE ON outbox FOR EACH STATEMENT EXECUTE FUNCTION linger()",
    )
    .await;
    set_defaults(
        &db,
        &[
            ("statement_timeout", "400ms"),
            ("idle_in_transaction_session_timeout", "400ms"),
        ],
    )
    .await;
    all_steps_work(&db).await;
}

/// JIT compilation of a costly plan takes hundreds of milliseconds. This test configures the server to compile every plan.
async fn no_statement_is_compiled(db: Db) {
    db.execute("CREATE EXTENSION pg_stat_statements").await;
    set_defaults(&db, &[("jit_above_cost", "0")]).await;
    let costly = db.reopened().await;
    let compiled = "SELECT CAST(coalesce(sum(jit_functions), 0) AS bigint) FROM pg_stat_statements \
                    WHERE dbid = (SELECT oid FROM pg_database WHERE datname = current_database()) \
                    AND query LIKE '%\"outbox%'";
    let sum = "SELECT CAST(sum(attempts) AS bigint) FROM public.\"outbox\"";
    db.publish_all(&Task::numbered(5)).await;
    costly.scalar(sum).await;
    let by_the_test = db.scalar(compiled).await;
    assert!(by_the_test > 0, "this server can compile");
    within(LONG, relay!(costly, TASKS, Recorder::succeeding()).drain())
        .await
        .expect("drains");
    each!(costly, pool => {
        let outbox = db.outbox().operated_by("ann");
        outbox.stats(pool).await.expect("counts");
        outbox.dead_letters(pool).list().await.expect("lists");
        outbox.dead_letters(pool).redrive_all().await.expect("redrives");
        outbox.purge(pool).dead(secs(1)).run().await.expect("purges");
    });
    assert_eq!(db.scalar(compiled).await, by_the_test);
}

async fn handlers_run_outside_the_relays_transactions(db: Db) {
    let gate = Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |_| {
            let gate = gate.clone();
            async move {
                gate.pass().await;
                Ok(())
            }
        }
    });
    let id = db.publish(&Task::named("slow")).await.id;
    let running = relay!(db, TASKS, recorder; poll_interval(secs(60)), lease(secs(600))).spawn();
    recorder.started(1).await;
    let open = db.open_transactions();
    // On the other databases, every lock belongs to an open transaction, so counting transactions is enough.
    let locks = db.pick(
        "SELECT count(*) FROM pg_locks WHERE relation = 'public.outbox'::regclass AND pid <> pg_backend_pid()",
        open,
        open,
    );
    // The relay may still check for more messages before it waits for its next poll.
    eventually(
        LONG,
        || async { (db.scalar(open).await, db.scalar(locks).await) },
        |held| *held == (0, 0),
    )
    .await;
    gate.open();
    delivered(&db, id).await;
    running.shutdown().await.expect("stops");
}

async fn a_relay_needs_no_ddl_privileges(db: Db) {
    let Db::Postgres(inner) = &db else {
        unreachable!("this test is for Postgres")
    };
    let role = format!("{}_app", inner.name());
    db.execute(&format!(
        "CREATE ROLE {role} LOGIN; GRANT SELECT, INSERT, UPDATE ON outbox, outbox_relays, outbox_topics TO {role}; \
         GRANT SELECT ON outbox_history, outbox_outages, outbox_settings, outbox_subscribers, outbox_lanes TO {role}"
    ))
    .await;
    let limited = db.as_role(&role);
    let error =
        try_relay!(limited, TASKS, Recorder::succeeding()).expect_err("it could never settle");
    assert!(error.is_config(), "{error}");
    let text = error.to_string();
    let (says, grants) = text.split_once("run: ").expect("what to do");
    assert!(
        says.contains(&format!(
            "\"{role}\" lacks privileges: DELETE on \"public\".\"outbox\", DELETE on \
             \"public\".\"outbox_relays\", SELECT on \"public\".\"outbox_pauses\";"
        )),
        "{says}"
    );
    db.execute(grants).await;
    let id = limited.publish(&Task::named("by the role")).await.id;
    let recorder = Recorder::succeeding();
    let running = relay!(limited, TASKS, recorder).spawn();
    delivered(&db, id).await;
    running.shutdown().await.expect("stops");
    each!(limited, pool => outbox::check(pool).await)
        .expect("the check needs no more rights either");
    db.execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

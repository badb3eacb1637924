//! Row-level security on the tables, and an inaccessible schema. A role whose rows are all hidden gets no error from the server.

use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{TASKS, Task},
    relay, trace, try_relay,
    wait::{LONG, within},
};

use crate::support::delivered;

on_every_database! {
    all: [],
    direct: [
        tables_that_are_hidden_from_the_relay_are_an_error,
        a_policy_with_a_condition_is_a_warning,
        a_pause_that_is_hidden_from_the_relay_is_an_error,
        an_upgrade_keeps_privileges_and_policies,
        the_error_names_a_schema_that_the_relay_cannot_access,
    ]
}

/// A role with the privileges of a relay and a publisher. Remove it with [`gone`].
async fn role(db: &Db) -> String {
    let Db::Postgres(inner) = db else {
        unreachable!("these tests are for Postgres")
    };
    let role = format!("{}_relay", inner.name());
    db.execute(&format!(
        "CREATE ROLE {role} LOGIN; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO {role}"
    ))
    .await;
    role
}

async fn gone(db: &Db, role: &str) {
    db.execute(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

async fn works(db: &Db, limited: &Db) {
    let id = db.publish(&Task::named("seen")).await.id;
    within(LONG, relay!(limited, TASKS, Recorder::succeeding()).drain())
        .await
        .expect("drains");
    delivered(db, id).await;
}

async fn tables_that_are_hidden_from_the_relay_are_an_error(db: Db) {
    let role = role(&db).await;
    let limited = db.as_role(&role);
    db.execute("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
        .await;
    // Add the usual policy for publishers, which lets them publish.
    db.execute("CREATE POLICY publish ON outbox FOR INSERT WITH CHECK (true)")
        .await;
    let error =
        try_relay!(limited, TASKS, Recorder::succeeding()).expect_err("it would see no message");
    assert!(error.is_config(), "{error}");
    let text = error.to_string();
    let (says, remedy) = text.split_once("run: ").expect("what to do");
    assert!(
        says.contains("row-level security")
            && says.contains(&role)
            && says.contains("SELECT, UPDATE, DELETE on \"public\".\"outbox\""),
        "{says}"
    );
    let error = each!(limited, pool => outbox::check(pool).await).expect_err("nor does the check");
    assert!(error.to_string().contains("row-level security"), "{error}");
    each!(db, pool => outbox::check(pool).await).expect("the owner sees everything");

    db.execute(remedy).await;
    each!(limited, pool => outbox::check(pool).await).expect("the remedy is one");
    works(&db, &limited).await;
    gone(&db, &role).await;
}

async fn a_policy_with_a_condition_is_a_warning(db: Db) {
    let role = role(&db).await;
    let limited = db.as_role(&role);
    db.execute(&format!(
        "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY; \
         CREATE POLICY tenant ON outbox TO {role} USING (topic <> 'of.others')"
    ))
    .await;
    let both = (db.clone(), limited);
    let ((), said) = trace::listened(move || async move {
        works(&both.0.reopened().await, &both.1.reopened().await).await;
    })
    .await;
    let told = |line: &String| line.contains("row-level security") && line.contains(&role);
    assert!(said.iter().any(told), "{said:?}");
    gone(&db, &role).await;
}

async fn a_pause_that_is_hidden_from_the_relay_is_an_error(db: Db) {
    let role = role(&db).await;
    db.execute("ALTER TABLE outbox_pauses ENABLE ROW LEVEL SECURITY")
        .await;
    let error = try_relay!(db.as_role(&role), TASKS, Recorder::succeeding())
        .expect_err("it would deliver from a paused topic");
    assert!(
        error
            .to_string()
            .contains("SELECT on \"public\".\"outbox_pauses\""),
        "{error}"
    );
    gone(&db, &role).await;
}

async fn an_upgrade_keeps_privileges_and_policies(db: Db) {
    let db = db.empty().await;
    let scripts = outbox_tests::tables::scripts(&db, "outbox");
    for script in &scripts[..6] {
        db.execute(&format!("BEGIN; {} COMMIT", script.sql)).await;
    }
    let role = role(&db).await;
    for table in ["outbox_paused", "outbox_duties", "outbox_relays"] {
        db.execute(&format!(
            "ALTER TABLE {table} ENABLE ROW LEVEL SECURITY; CREATE POLICY relay ON {table} TO {role} USING (true)"
        ))
        .await;
    }
    each!(db, pool => outbox::migrate(pool).await).expect("upgrades");
    works(&db, &db.as_role(&role)).await;
    let protected = "SELECT count(*) FROM pg_class WHERE relrowsecurity AND relname IN ('outbox_pauses', 'outbox_outages', \
                     'outbox_settings', 'outbox_topics', 'outbox_lanes', 'outbox_schedules', 'outbox_locks')";
    assert_eq!(db.scalar(protected).await, 7, "other roles stay locked out");
    gone(&db, &role).await;
    db.remove().await;
}

async fn the_error_names_a_schema_that_the_relay_cannot_access(db: Db) {
    let role = role(&db).await;
    let outbox = db
        .outbox_builder()
        .table("msg.outbox")
        .build()
        .expect("a name");
    each!(db, pool => outbox.migrate(pool).await).expect("migrates");
    let limited = db.as_role(&role);
    let error = try_relay!(limited, TASKS, Recorder::succeeding(); outbox(&outbox))
        .expect_err("it can't name the tables");
    assert!(error.is_config(), "{error}");
    let text = error.to_string();
    let (says, grants) = text.split_once("run: ").expect("what to do");
    assert!(says.contains("USAGE on schema \"msg\""), "{says}");
    let error = each!(limited, pool => outbox.check(pool).await).expect_err("nor can the check");
    assert!(error.to_string().contains("GRANT USAGE"), "{error}");

    db.execute(grants).await;
    let relay = try_relay!(limited, TASKS, Recorder::succeeding(); outbox(&outbox));
    let _ = relay.expect("it has all that it needs");
    gone(&db, &role).await;
}

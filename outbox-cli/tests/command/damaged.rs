//! Installations that a dump and a restore have damaged. The tests follow the printed advice.

use std::time::Duration;

use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{TASKS, Task},
    relay,
    roles::TestRole,
    trace::listened,
};

use crate::outbox;

on_every_database! {
    unpooled: [an_empty_history_is_named_and_can_be_repaired, a_missing_index_is_reported_and_can_be_repaired],
    direct: [missing_functions_can_be_repaired, a_publish_without_privileges_names_the_command_for_grants],
    mariadb: [a_publish_without_privileges_names_the_command_for_grants],
}

async fn assert_works(db: &Db) {
    outbox(db, &["migrate", "--check"]).await.ok();
    let task = Task::named("once");
    for is_duplicate in [false, true] {
        assert_eq!(
            db.publish(&task.publication().dedup_key("key", Duration::ZERO))
                .await
                .is_duplicate(),
            is_duplicate
        );
    }
    let counts = relay!(db, TASKS, Recorder::succeeding())
        .drain()
        .await
        .expect("drains");
    assert_eq!(counts.delivered, 1);
}

async fn an_empty_history_is_named_and_can_be_repaired(db: Db) {
    db.execute("DELETE FROM outbox_history").await;
    const CAUSE: &str = "`outbox_history` is empty";
    let checked = outbox(&db, &["migrate", "--check"]).await;
    assert!(checked.fails(1).contains(CAUSE), "{}", checked.shown());
    let examined = outbox(&db, &["doctor", "--json"]).await;
    assert!(
        examined.code == 4 && examined.out.contains(CAUSE),
        "{}",
        examined.shown()
    );
    let migrated = outbox(&db, &["migrate"]).await;
    if !matches!(db, Db::Mysql(_)) {
        let (_, repair) = migrated
            .fails(1)
            .split_once(", run: ")
            .expect("a statement");
        db.execute(repair).await;
    }
    assert_works(&db).await;
}

async fn run_the_doctors_statements(db: &Db, table: &str) {
    let examined = outbox(db, &["doctor", "--json", "--table", table]).await;
    assert_eq!(examined.code, 4, "{}", examined.shown());
    let findings: serde_json::Value = serde_json::from_str(&examined.out).expect("JSON");
    for statement in findings["findings"][0]["sql"]
        .as_array()
        .expect("statements")
    {
        db.execute(statement.as_str().expect("a statement")).await;
    }
}

async fn a_missing_index_is_reported_and_can_be_repaired(db: Db) {
    db.execute(match db {
        Db::Mysql(_) => "ALTER TABLE outbox DROP KEY dedup",
        _ => "DROP INDEX outbox_dedup_keys",
    })
    .await;
    const CAUSE: &str = "lacks indexes";
    assert!(
        outbox(&db, &["migrate", "--check"])
            .await
            .fails(1)
            .contains(CAUSE)
    );
    assert!(
        outbox(&db, &["migrate"])
            .await
            .has("up to date")
            .err
            .contains(CAUSE)
    );
    let same = db.clone();
    let ((), log) = listened(move || async move {
        let db = same.reopened().await;
        drop(relay!(db, TASKS, Recorder::succeeding()));
    })
    .await;
    assert!(log.iter().any(|line| line.contains(CAUSE)), "{log:?}");
    run_the_doctors_statements(&db, "outbox").await;
    assert_works(&db).await;
}

/// This is what a restore of `pg_dump --table 'outbox*'` leaves.
async fn missing_functions_can_be_repaired(db: Db) {
    let parts = || {
        db.scalar(
            "SELECT (SELECT count(*) FROM pg_proc WHERE proname LIKE 'outbox%') + (SELECT count(*) FROM pg_trigger WHERE tgname LIKE 'outbox%') \
             + (SELECT count(*) FROM pg_indexes WHERE tablename = 'outbox')",
        )
    };
    let complete = parts().await;
    db.execute(
        "DROP FUNCTION outbox_queue_hash, outbox_check, outbox_has_copies, outbox_publish CASCADE",
    )
    .await;
    run_the_doctors_statements(&db, "outbox").await;
    assert_eq!(parts().await, complete);

    // The functions of another table notify on a channel of its own.
    outbox(&db, &["migrate", "--table", "other"]).await.ok();
    let source = || {
        db.scalar("SELECT hashtext(regexp_replace(regexp_replace(prosrc, '--[^\\n]*', '', 'g'), '\\s', '', 'g'))::bigint FROM pg_proc WHERE proname = 'other_publish'")
    };
    let installed = source().await;
    db.execute("DROP FUNCTION other_queue_hash, other_publish CASCADE")
        .await;
    run_the_doctors_statements(&db, "other").await;
    assert_eq!(source().await, installed);
    assert_works(&db).await;
}

async fn a_publish_without_privileges_names_the_command_for_grants(db: Db) {
    let role: TestRole = crate::grants::granted(&db, "auditor").await;
    let task = Task::named("refused");
    let error = each!(role.db, pool => {
        let mut tx = pool.begin().await.expect("begins");
        task.publish(&mut tx).await.expect_err("lacks a privilege")
    });
    assert!(
        error
            .to_string()
            .contains("`outbox grants application --to ROLE`"),
        "{error}"
    );
    db.execute(
        outbox(&db, &["grants", "application", "--to", &role.name])
            .await
            .ok(),
    )
    .await;
    role.db.publish(&task).await;
}

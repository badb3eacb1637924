//! The transition after an upgrade, in which the database decodes the rows of older publishers, and the way back.

use outbox::Outbox;
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{TASKS, Task},
    relay,
};

use super::upgrades::{go_down, run, run_by_client, scripts, versions};
use crate::support::{drained, names};

on_every_database! {
    all: [
        encoded_inserts_are_decoded_until_the_transition_ends,
        values_that_no_release_wrote_are_not_decoded,
        an_older_replace_frees_the_dedup_key_at_the_limit,
        moving_all_times_is_not_a_reschedule,
        expiry_columns_override_the_header,
        a_row_inserted_as_delivered_has_no_lane_or_share,
        a_new_database_has_no_transition,
        the_transition_does_not_end_while_an_older_relay_runs,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        the_way_back_names_data_that_format_6_cannot_hold,
    ],
    mariadb: [
        the_creation_scripts_refuse_older_tables_in_use,
        the_transition_does_not_end_before_migration_9,
        only_an_upgrade_needs_the_trigger_privilege,
        a_table_in_another_schema_is_upgraded_and_taken_back,
    ],
}

async fn format_6(db: &Db) -> Db {
    let old = db.empty().await;
    run(&old, &scripts(&old, &old.outbox())[..6]).await;
    old
}

async fn in_transition(db: &Db) -> Db {
    let db = format_6(db).await;
    each!(db, pool => db.outbox().migrate(pool).await).expect("upgrades");
    db
}

async fn has_transition(db: &Db) -> bool {
    let rows = "SELECT count(*) FROM outbox_settings WHERE name = 'transition'";
    db.scalar(rows).await == 1
}

/// Inserts a row, and checks that it is stored as the condition says.
async fn is_stored(db: &Db, (topic, version, headers): (&str, i32, &str), condition: &str) {
    let headers = match headers {
        "" => "NULL".to_owned(),
        headers => format!("'{{{headers}}}'"),
    };
    db.execute(&format!(
        "INSERT INTO outbox (topic, version, payload, headers) VALUES ('{topic}', {version}, '{{}}', {headers})"
    ))
    .await;
    assert_eq!(db.count(condition).await, 1, "{topic} {version} {headers}");
    db.execute("DELETE FROM outbox").await;
}

async fn encoded_inserts_are_decoded_until_the_transition_ends(db: Db) {
    let db = in_transition(&db).await;
    assert!(has_transition(&db).await);
    for (row, condition) in [
        (("a/07", 1, ""), "topic = 'a' AND lane = 8"),
        (
            ("a@b/15kffffffffffffffff", 1, ""),
            "topic = 'a' AND subscriber = 'b' AND lane = 16 AND blocked_key = -1",
        ),
        (
            ("a@", 1, ""),
            "topic = 'a' AND subscriber = '(unnamed)' AND message_id = id",
        ),
        (
            ("a", 2_141_050_002, ""),
            "version = 2 AND sealed AND share = 5",
        ),
        (
            ("a", 1, r#""outbox-expires":"3600+0.5 delete""#),
            "expires_from IS NOT NULL AND expires_after_ms = 500 AND on_expiry = 'delete' AND headers IS NULL",
        ),
        (
            ("a", 1, r#""outbox-expires":"never""#),
            "on_expiry = 'deliver' AND headers IS NULL",
        ),
        (
            ("a", 1, r#""outbox-replaces":"3","shop":"a""#),
            "late_replacements = 3 AND headers IS NOT NULL",
        ),
    ] {
        is_stored(&db, row, condition).await;
    }

    db.publish(&Task::named("before the end")).await;
    each!(db, pool => db.outbox().end_transition(pool).await).expect("ends");
    assert!(!has_transition(&db).await);
    db.publish(&Task::named("after the end")).await;
    let recorder = Recorder::succeeding();
    drained(&relay!(db, TASKS, recorder)).await;
    assert_eq!(names(&recorder), ["after the end", "before the end"]);
    is_stored(&db, ("a/07", 1, ""), "topic = 'a/07' AND lane = 0").await;
    is_stored(&db, ("a", 2_141_050_002, ""), "version = 2141050002").await;
    db.remove().await;
}

async fn the_transition_does_not_end_while_an_older_relay_runs(db: Db) {
    let db = in_transition(&db).await;
    let relay = db.uuid(uuid::Uuid::new_v4());
    db.execute(&format!(
        "INSERT INTO outbox_relays (id, routes) VALUES ({relay}, '[]')"
    ))
    .await;
    let end = async || each!(db, pool => db.outbox().end_transition(pool).await);
    let refused = end().await.expect_err("a relay runs");
    assert!(
        refused.to_string().contains("older table format"),
        "{refused}"
    );
    assert!(has_transition(&db).await);
    let long_ago = db.ago(outbox_tests::wait::secs(60));
    db.execute(&format!("UPDATE outbox_relays SET seen_at = {long_ago}"))
        .await;
    assert!(end().await.expect("ends"));
    db.remove().await;
}

async fn values_that_no_release_wrote_are_not_decoded(db: Db) {
    let db = in_transition(&db).await;
    for topic in ["py.OrderPlaced", "py.Order@b", "a/16", "a/07k12", "a@b@c"] {
        let unchanged = format!("topic = '{topic}' AND subscriber = '' AND lane = 0");
        is_stored(&db, (topic, 1, ""), &unchanged).await;
    }
    is_stored(&db, ("a", 20_261_225, ""), "version = 20261225").await;
    for headers in [
        r#""outbox-expires":"10m""#,
        r#""outbox-message-id":"01a2b12f-1117-712b-971b-cca699527abf""#,
    ] {
        let unchanged = "headers IS NOT NULL AND on_expiry IS NULL AND message_id IS NULL";
        is_stored(&db, ("a", 1, headers), unchanged).await;
    }
    db.remove().await;
}

async fn an_older_replace_frees_the_dedup_key_at_the_limit(db: Db) {
    let db = in_transition(&db).await;
    db.execute(
        "INSERT INTO outbox (topic, payload, dedup_key, late_replacements) VALUES ('a', '{}', 'k', 99)",
    )
    .await;
    for condition in [
        "late_replacements = 100 AND dedup_key IS NOT NULL",
        "late_replacements = 101 AND dedup_key IS NULL",
    ] {
        db.execute(r#"UPDATE outbox SET headers = '{"outbox-replaces":"1"}'"#)
            .await;
        assert_eq!(db.count(condition).await, 1, "{condition}");
    }
    db.remove().await;
}

/// The test kit's `advance` does this.
async fn moving_all_times_is_not_a_reschedule(db: Db) {
    let db = in_transition(&db).await;
    db.execute("INSERT INTO outbox (topic, payload) VALUES ('a/07', '{}')")
        .await;
    let earlier = db.ago(outbox_tests::wait::secs(60));
    db.execute(&format!(
        "UPDATE outbox SET available_at = {earlier}, created_at = {earlier}"
    ))
    .await;
    let now = db.ago(outbox_tests::wait::secs(1));
    let moved = format!("lane = 8 AND available_at < {now}");
    assert_eq!(db.count(&moved).await, 1);
    db.remove().await;
}

async fn expiry_columns_override_the_header(db: Db) {
    let db = in_transition(&db).await;
    db.execute(
        r#"INSERT INTO outbox (topic, payload, headers, expires_after_ms, on_expiry)
           VALUES ('a', '{}', '{"outbox-expires":"600"}', 7, 'delete')"#,
    )
    .await;
    let stored = "expires_after_ms = 7 AND on_expiry = 'delete' AND headers IS NULL";
    assert_eq!(db.count(stored).await, 1);
    db.remove().await;
}

async fn a_row_inserted_as_delivered_has_no_lane_or_share(db: Db) {
    let db = in_transition(&db).await;
    db.execute(
        "INSERT INTO outbox (topic, version, payload, state) \
         VALUES ('a/07', 1, '{}', 'delivered'), ('a', 2140050001, '{}', 'delivered')",
    )
    .await;
    let stored = "topic = 'a' AND version = 1 AND lane = 0 AND share = 0";
    assert_eq!(db.count(stored).await, 2);
    db.remove().await;
}

async fn the_creation_scripts_refuse_older_tables_in_use(db: Db) {
    let db = format_6(&db).await;
    let creation = each!(db, pool => db.outbox().creation_scripts(pool)).expect("the scripts");
    let creation: String = creation.iter().map(|script| script.sql.as_str()).collect();
    let relay = db.uuid(uuid::Uuid::new_v4());
    for sql in [
        "INSERT INTO outbox (topic, payload) VALUES ('a/07', '{}')".to_owned(),
        format!(
            "DELETE FROM outbox; INSERT INTO outbox_relays (id, routes) VALUES ({relay}, '[]')"
        ),
    ] {
        db.execute(&sql).await;
        let refusal = run_by_client(&db, &creation).expect_err("the tables are in use");
        assert!(refusal.contains("are for a new database but"), "{refusal}");
        assert_eq!(versions(&db).await, [1, 2, 3, 4, 5, 6]);
    }
    db.remove().await;
}

async fn the_transition_does_not_end_before_migration_9(db: Db) {
    let db = db.empty().await;
    run(&db, &scripts(&db, &db.outbox())[..8]).await;
    let end = each!(db, pool => db.outbox().transition_end_script(pool)).expect("a script");
    let refusal = run_by_client(&db, &end).expect_err("the rows are not decoded");
    assert!(refusal.contains("before migration 9"), "{refusal}");
    assert!(has_transition(&db).await);
    db.remove().await;
}

async fn a_new_database_has_no_transition(db: Db) {
    assert!(!has_transition(&db).await);
    is_stored(&db, ("a/07", 1, ""), "topic = 'a/07' AND lane = 0").await;
}

async fn the_way_back_names_data_that_format_6_cannot_hold(db: Db) {
    let db = db.empty().await;
    each!(db, pool => db.outbox().migrate(pool).await).expect("migrates");
    let all = versions(&db).await;
    db.execute(
        "INSERT INTO outbox (topic, version, share, payload) VALUES ('lab.large', 10000, 1, '{}')",
    )
    .await;
    let refusal = go_down(&db).expect_err("a tag has no room");
    assert!(refusal.contains("lab.large"), "{refusal}");
    assert_eq!(versions(&db).await, all);
    assert_eq!(db.count("version = 10000 AND share = 1").await, 1);

    db.execute("UPDATE outbox SET version = 9999").await;
    go_down(&db).expect("goes back");
    assert_eq!(db.count("version = 2140019999").await, 1);
    db.remove().await;
}

async fn only_an_upgrade_needs_the_trigger_privilege(db: Db) {
    let user = format!("u{}", &uuid::Uuid::new_v4().simple().to_string()[..12]);
    let account = format!("{user}@'127.0.0.1'");
    db.execute(&format!("CREATE USER {account}")).await;
    let migrate = async |db: &Db, privileges: &str| {
        db.execute(&format!("GRANT {privileges} ON * TO {account}"))
            .await;
        let url = db.url().replace("root@", &format!("{user}@"));
        let pool = sqlx::MySqlPool::connect(&url).await.expect("connects");
        db.outbox().migrate(&pool).await
    };
    let others = "SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, REFERENCES, CREATE VIEW";

    let new = db.empty().await;
    migrate(&new, others).await.expect("creates the tables");
    new.remove().await;

    let old = format_6(&db).await;
    let error = migrate(&old, others).await.expect_err("lacks TRIGGER");
    let text = error.to_string();
    assert!(error.is_config(), "{text}");
    assert!(
        text.contains("GRANT") && text.contains("TRIGGER ON"),
        "{text}"
    );
    // Older relays still work.
    old.scalar("SELECT count(*) FROM outbox FORCE INDEX (phase), outbox_paused")
        .await;
    migrate(&old, "TRIGGER").await.expect("upgrades");
    old.remove().await;
    db.execute(&format!("DROP USER {account}")).await;
}

/// The scripts look up the table's name in the catalog, where it is not in backticks.
async fn a_table_in_another_schema_is_upgraded_and_taken_back(db: Db) {
    let schema = format!("My-{}", uuid::Uuid::new_v4().simple());
    let outbox = Outbox::builder().table(format!("{schema}.order"));
    let outbox = outbox.build().expect("a name");
    let table = format!("`{schema}`.`order`");
    run(&db, &scripts(&db, &outbox)[..6]).await;
    db.execute(&format!(
        "INSERT INTO {table} (topic, payload) VALUES ('a/07', '{{}}')"
    ))
    .await;
    let count = async |condition: &str| {
        let rows = format!("SELECT count(*) FROM {table} WHERE {condition}");
        db.scalar(&rows).await
    };
    each!(db, pool => outbox.migrate(pool).await).expect("upgrades");
    assert_eq!(count("topic = 'a' AND lane = 8").await, 1);
    let down = each!(db, pool => outbox.down_script(pool)).expect("a script");
    // The second run stands for one after an interruption.
    for _ in 0..2 {
        db.execute(&down).await;
        assert_eq!(count("topic = 'a/07'").await, 1);
    }
    db.execute(&format!("DROP DATABASE `{schema}`")).await;
}

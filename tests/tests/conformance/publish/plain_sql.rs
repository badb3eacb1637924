//! Publishing with plain SQL from each database's command-line client, as a program in any language could.

use std::process::Command;

use outbox_tests::{
    Call, Db, Recorder, each, eventually, on_every_database,
    recorder::{ALL, TASKS, Task},
    relay,
    wait::{LONG, within},
};

use crate::support::all_delivered;

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        the_documented_statements_publish,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        optional_columns_reach_the_handler,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        table_constraints_reject_invalid_plain_sql_rows,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        a_rollback_undoes_a_plain_sql_publish,
    ],
    direct: [
        the_documented_statements_notify_a_relay,
        the_function_wakes_the_relays_of_its_own_table,
        the_function_stores_its_options_and_skips_duplicates,
        the_function_rejects_invalid_messages,
        plain_sql_omits_notify_when_notifications_are_disabled,
    ],
}

/// The manual page that documents the statements.
const PAGE: &str = include_str!("../../../../outbox/docs/publish/plain-sql.md");

/// Runs SQL with the database's command-line client. Returns the client's error output if it fails.
pub(crate) fn run(db: &Db, sql: &str) -> Result<(), String> {
    let mut program = match db {
        Db::Postgres(_) => {
            let mut psql = Command::new("psql");
            psql.args(["--no-psqlrc", "--quiet", "--set", "ON_ERROR_STOP=1"])
                .args(["--command", sql, &db.url()]);
            psql
        }
        Db::Mysql(db) => {
            let options = db.pool.connect_options();
            let mut mariadb = Command::new("mariadb");
            mariadb
                .args([
                    "--no-defaults",
                    "--protocol=tcp",
                    "--default-character-set=utf8mb4",
                ])
                .arg(format!("--host={}", options.get_host()))
                .arg(format!("--port={}", options.get_port()))
                .arg(format!("--user={}", options.get_username()))
                .args([
                    "--execute",
                    sql,
                    options.get_database().expect("a database"),
                ]);
            mariadb
        }
        Db::Sqlite(_) => {
            let address = db.address();
            let file = address.strip_prefix("sqlite://").expect("a file");
            let mut sqlite = Command::new("sqlite3");
            sqlite.args(["-bail", "-cmd", ".timeout 5000", file, sql]);
            sqlite
        }
    };
    let ran = program.output().expect("scripts/setup has installed it");
    if ran.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8_lossy(&ran.stderr).into_owned())
    }
}

/// The statements that the library generates for this outbox.
fn told(db: &Db) -> String {
    each!(db, pool => db.outbox().plain_sql(pool)).expect("the statements")
}

async fn the_documented_statements_publish(db: Db) {
    let told = told(&db);
    assert!(
        PAGE.contains(&told),
        "outbox/docs/publish/plain-sql.md does not have:\n{told}"
    );
    let business = "CREATE TABLE orders (id integer)";
    db.execute(business).await;
    let begin = db.pick("BEGIN", "BEGIN", "BEGIN IMMEDIATE");
    let sql = format!("{begin};\nINSERT INTO orders VALUES (42);\n{told}COMMIT;");
    run(&db, &sql).expect("runs");
    let rows = db.rows("state = 'pending'").await;
    let [row] = rows.as_slice() else {
        panic!("one row: {rows:?}");
    };
    assert_eq!(
        (row.topic.as_str(), row.version, row.attempts),
        ("orders.placed", 1, 0)
    );
    assert_eq!(row.payload.replace(' ', ""), r#"{"order":42}"#);
}

async fn optional_columns_reach_the_handler(db: Db) {
    let table = db.pick(r#""public"."outbox""#, "`outbox`", r#""main"."outbox""#);
    let id = "01890a5d-ac96-774b-bcce-b302099a8057";
    let (key, written, unless_there) = (
        db.pick("key", "`key`", "key"),
        db.uuid(id.parse().expect("a UUID")),
        db.pick(
            "ON CONFLICT DO NOTHING",
            "ON DUPLICATE KEY UPDATE attempts = attempts",
            "ON CONFLICT DO NOTHING",
        ),
    );
    let insert = format!(
        "INSERT INTO {table} (id, topic, version, {key}, payload, headers, dedup_key) \
         VALUES ({written}, 'lab.task', 1, 'k', \
         '{{\"name\": \"by hand\", \"number\": 7}}', '{{\"tenant\": \"a\"}}', 'once') {unless_there};"
    );
    run(&db, &insert).expect("the first time");
    run(&db, &insert).expect("and nothing happens the second time");
    assert_eq!(db.count("1 = 1").await, 1);

    let recorder = Recorder::succeeding();
    let relay = relay!(db, ALL, recorder);
    within(LONG, relay.drain()).await.expect("drains");
    let calls = recorder.calls();
    let [call] = calls.as_slice() else {
        panic!("one call: {calls:?}");
    };
    let delivery = &call.delivery;
    assert_eq!((call.name.as_str(), call.number), ("by hand", 7));
    assert_eq!(delivery.id().to_string(), id);
    assert_eq!(delivery.key(), Some("k"));
    assert_eq!(
        delivery.headers().get("tenant").map(String::as_str),
        Some("a")
    );
    all_delivered(&db).await;
}

async fn table_constraints_reject_invalid_plain_sql_rows(db: Db) {
    let table = db.pick(r#""public"."outbox""#, "`outbox`", r#""main"."outbox""#);
    for (columns, values) in [
        ("topic, payload", "'lab.task', 'no json'"),
        ("topic, payload, headers", "'lab.task', '{}', '[1]'"),
        ("topic, payload, version", "'lab.task', '{}', 0"),
        (
            "topic, payload, id",
            "'lab.task', '{}', 'no uuid, and too long'",
        ),
        ("payload", "'{}'"),
        ("topic", "'lab.task'"),
    ] {
        let refused = run(
            &db,
            &format!("INSERT INTO {table} ({columns}) VALUES ({values})"),
        );
        assert!(refused.is_err(), "{columns}: {values}");
    }
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn a_rollback_undoes_a_plain_sql_publish(db: Db) {
    let begin = db.pick("BEGIN", "BEGIN", "BEGIN IMMEDIATE");
    run(&db, &format!("{begin};\n{}ROLLBACK;", told(&db))).expect("runs");
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn the_documented_statements_notify_a_relay(db: Db) {
    let recorder = Recorder::new(|_: Call| async { Ok(()) });
    // The poll interval is so long that the test would time out before a poll found the message.
    let relay =
        relay!(db, TASKS, recorder; poll_interval(LONG * 10), listener(db.url().as_str())).spawn();
    // Once this message is handled without a poll, the relay is known to be listening.
    db.publish(&Task::named("first")).await;
    recorder.started(1).await;
    let sql = told(&db)
        .replace("orders.placed", "lab.task")
        .replace(r#"{"order": 42}"#, r#"{"name": "by hand", "number": 1}"#);
    for n in 2..5 {
        run(&db, &format!("BEGIN;\n{sql}COMMIT;")).expect("runs");
        recorder.started(n).await;
    }
    relay.shutdown().await.expect("stops");
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
}

async fn plain_sql_omits_notify_when_notifications_are_disabled(db: Db) {
    let silent = db.outbox_builder().wake(false).build().expect("an outbox");
    let told = each!(db, pool => silent.plain_sql(pool)).expect("the statements");
    assert!(!told.contains("notify"), "{told}");
    let other = db
        .outbox_builder()
        .table("msg.letters")
        .build()
        .expect("an outbox");
    let told = each!(db, pool => other.plain_sql(pool)).expect("the statements");
    assert!(told.contains(r#"INTO "msg"."letters""#), "{told}");
    assert!(!told.contains("1823455867"), "its own lock: {told}");
}

async fn the_function_wakes_the_relays_of_its_own_table(db: Db) {
    let builder = db.outbox_builder().table("msg.letters");
    let letters = builder.build().expect("an outbox");
    each!(db, pool => letters.migrate(pool).await).expect("migrates");
    let told = each!(db, pool => letters.plain_sql(pool)).expect("the statements");
    assert!(told.contains(r#""msg"."letters_publish"("#), "{told}");

    let recorder = Recorder::succeeding();
    let url = db.url();
    let relay =
        relay!(db, TASKS, recorder; outbox(&letters), poll_interval(LONG * 10), listener(url.as_str())).spawn();
    // Once this message is handled without a poll, the relay is known to be listening.
    db.publish_to(&letters, &Task::named("first")).await;
    recorder.started(1).await;
    for n in 2..5 {
        let publish = r#"SET search_path = ''; SELECT msg.letters_publish('lab.task', '{"name": "by hand", "number": 1}')"#;
        run(&db, publish).expect("runs");
        recorder.started(n).await;
    }
    relay.shutdown().await.expect("stops");
}

async fn the_function_stores_its_options_and_skips_duplicates(db: Db) {
    async fn returns(db: &Db, options: &str, answer: &str) {
        let call = format!(
            "SELECT count(*) FROM outbox_publish('lab.task', '{{}}', {options}) AS id WHERE id {answer}"
        );
        assert_eq!(db.scalar(&call).await, 1, "{options}");
    }
    let id = "01890a5d-ac96-774b-bcce-b302099a8057";
    let options = format!(
        "id => '{id}', key => 'k', version => 2, headers => '{{\"tenant\": \"a\"}}', dedup_key => 'once', \
         delay => '1 hour', expires_after => '10 minutes', on_expiry => 'delete'"
    );
    returns(&db, &options, &format!("= '{id}'")).await;
    let stored = "key = 'k' AND version = 2 AND headers->>'tenant' = 'a' AND dedup_key = 'once' AND lane = 0 \
                  AND available_at > now() + interval '50 minutes' AND expires_from = available_at \
                  AND expires_after_ms = 600000 AND on_expiry = 'delete'";
    assert_eq!(db.count(stored).await, 1);
    returns(&db, "dedup_key => 'once'", "IS NULL").await;
    returns(&db, &format!("id => '{id}'"), "IS NULL").await;
    // After the fan-out, only the copies have the id.
    db.execute("UPDATE outbox SET id = gen_random_uuid(), message_id = id, subscriber = 'audit'")
        .await;
    returns(&db, &format!("id => '{id}'"), "IS NULL").await;
    assert_eq!(db.count("1 = 1").await, 1);
}

async fn the_function_rejects_invalid_messages(db: Db) {
    for (arguments, named) in [
        ("'py.OrderPlaced', '{}'", "topic must"),
        ("'lab.task@audit', '{}'", "topic must"),
        ("'', '{}'", "topic must"),
        ("repeat('a', 256), '{}'", "topic must"),
        ("'lab.task', NULL", "payload must"),
        ("'lab.task', '{}', version => 0", "version must"),
        ("'lab.task', '{}', key => repeat('k', 1025)", "key must"),
        ("'lab.task', '{}', headers => '[]'", "headers must"),
        (r#"'lab.task', '{}', headers => '{"n": 1}'"#, "strings"),
        (
            r#"'lab.task', '{}', headers => '{"outbox-replaces": "0"}'"#,
            "reserved",
        ),
        ("'lab.task', '{}', delay => '-1 s'", "delay must"),
        (
            "'lab.task', '{}', expires_after => '0'",
            "expires_after must",
        ),
        ("'lab.task', '{}', on_expiry => 'drop'", "on_expiry must"),
    ] {
        let error = run(&db, &format!("SELECT outbox_publish({arguments})")).expect_err(arguments);
        assert!(error.contains(named), "{error}");
    }
    assert_eq!(db.count("1 = 1").await, 0);
}

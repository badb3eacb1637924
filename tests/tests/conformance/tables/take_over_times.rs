//! The take-over keeps the meaning of each time, whatever the time zones of the script's session and of the old programs' sessions.

use outbox_tests::{Db, on_every_database};

use super::{
    take_over::TAKE_OVER,
    take_over_shapes::{counts, error_of},
    upgrades::{run_by_client, script},
};

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        a_time_is_not_taken_for_utc_if_the_table_says_otherwise,
    ],
    servers: [
        times_with_a_zone_are_kept_in_any_session,
        times_without_a_zone_are_refused_until_the_script_names_it,
        a_column_with_a_zone_and_one_without_are_both_kept,
    ],
}

/// 2024-01-01 00:00:00.25 and 2036-01-01 00:00:00 UTC, in milliseconds.
const CREATED: i64 = 1_704_067_200_250;
const DUE: i64 = 2_082_758_400_000;

const MYSQL_ZONES: &str = "'TIMESTAMP' AS created_zone, NULL AS due_zone";

/// The statement that moves a session to the zone that is this many hours east of Greenwich.
fn in_zone(db: &Db, hours: i32) -> String {
    match db {
        Db::Postgres(_) => format!("SET LOCAL TIME ZONE {hours};"),
        _ => format!("SET time_zone = '{hours:+03}:00';"),
    }
}

fn with_zone(db: &Db) -> &'static str {
    db.pick("timestamptz", "TIMESTAMP(6) NULL", "")
}

fn without_zone(db: &Db) -> &'static str {
    db.pick("timestamp", "DATETIME(6)", "")
}

async fn create(db: &Db, created: &str, due: &str) {
    db.execute(&format!(
        "CREATE TABLE events (id bigint PRIMARY KEY, topic text, \"key\" text, payload text, created_at {created}, due {due}, \
         published_at {created})"
    ))
    .await;
}

fn write(db: &Db, hours: i32, id: u32, created: &str, due: &str) {
    let insert = format!(
        "INSERT INTO events (id, topic, payload, created_at, due) VALUES ({id}, 'a', '{{}}', '{created}', '{due}');"
    );
    run_by_client(db, &(in_zone(db, hours) + &insert)).expect("writes");
}

/// The script with `due` mapped, for a session in Tokyo. Its last statement fails unless the session is still there.
fn in_tokyo(db: &Db, mysql_zones: &str, postgres_zone: &str) -> String {
    let edits = [
        ("payload, created_at'", "payload, created_at, due'"),
        ("created_at}'", "created_at, due}'"),
        ("NULL::timestamptz", "unsent.due::timestamptz"),
        ("NULL AS `due_at`", "unsent.due AS `due_at`"),
        ("due_at = CONVERT(NULL", "due_at = CONVERT(NEW.due"),
        (MYSQL_ZONES, mysql_zones),
        (
            "zone text := NULL",
            &format!("zone text := {postgres_zone}"),
        ),
    ];
    let sql = (edits.iter()).fold(script(db, TAKE_OVER), |sql, (old, new)| {
        sql.replace(old, new)
    });
    let unchanged = db.pick(
        "SELECT 1 / (extract(timezone_hour FROM now()) = 9)::int;",
        "SET sql_mode = IF(@@time_zone = '+09:00', @@sql_mode, 'the zone has changed');",
        "",
    );
    in_zone(db, 9) + &sql + unchanged
}

async fn times(db: &Db, column: &str) -> Vec<i64> {
    let millis = match db {
        Db::Postgres(_) => format!("(extract(epoch FROM {column}) * 1000)::bigint"),
        Db::Mysql(_) => format!("TIMESTAMPDIFF(MICROSECOND, '1970-01-01', {column}) DIV 1000"),
        Db::Sqlite(_) => column.to_owned(),
    };
    db.scalars(&format!("SELECT {millis} FROM outbox ORDER BY 1"))
        .await
}

async fn is_refused(db: &Db, sql: &str, text: &str) {
    let before = counts(db).await;
    let refusal = run_by_client(db, sql).expect_err(text);
    assert!(error_of(&refusal).contains(text), "{refusal}");
    assert_eq!(counts(db).await, before);
}

async fn times_with_a_zone_are_kept_in_any_session(db: Db) {
    create(&db, with_zone(&db), with_zone(&db)).await;
    write(&db, 0, 1, "2024-01-01 00:00:00.25", "2036-01-01 00:00:00");
    let zones = "'TIMESTAMP' AS created_zone, 'TIMESTAMP' AS due_zone";
    run_by_client(&db, &in_tokyo(&db, zones, "NULL")).expect("takes over");
    write(&db, -5, 2, "2023-12-31 19:00:00.25", "2035-12-31 19:00:00");
    assert_eq!(times(&db, "created_at").await, [CREATED; 2]);
    assert_eq!(times(&db, "available_at").await, [DUE; 2]);
    let marked_now = "SELECT count(*) FROM events WHERE published_at BETWEEN now() - INTERVAL '1' HOUR AND now() + INTERVAL '1' HOUR";
    assert_eq!(db.scalar(marked_now).await, 1);
}

async fn times_without_a_zone_are_refused_until_the_script_names_it(db: Db) {
    create(&db, without_zone(&db), without_zone(&db)).await;
    let refusal = db.pick("created_at, due", "created_at datetime; due datetime", "");
    is_refused(&db, &in_tokyo(&db, MYSQL_ZONES, "NULL"), refusal).await;
    write(&db, 0, 1, "2024-01-01 05:30:00.25", "2036-01-01 05:30:00");
    let unknown = "'Nowhere' AS created_zone, 'Nowhere' AS due_zone";
    is_refused(&db, &in_tokyo(&db, unknown, "'+05:30'"), "time zone").await;

    let zones = "'+05:30' AS created_zone, '+05:30' AS due_zone";
    let sql = in_tokyo(&db, zones, "'Asia/Kolkata'");
    if matches!(db, Db::Mysql(_)) {
        let (before, after) = sql.rsplit_once(zones).expect("the trigger's zones");
        let refusal = run_by_client(&db, &format!("{before}{MYSQL_ZONES}{after}"));
        let refusal = refusal.expect_err("the trigger is not adapted");
        assert!(error_of(&refusal).contains("other time zones"), "{refusal}");
    }
    // MariaDB converts no time after 2038.
    write(&db, 0, 2, "2024-01-01 05:30:00.25", "2100-01-01 05:30:00");
    run_by_client(&db, &sql).expect("takes over");
    write(&db, -5, 3, "2024-01-01 05:30:00.25", "2036-01-01 05:30:00");
    write(&db, -5, 4, "2024-01-01 05:30:00.25", "2100-01-01 05:30:00");
    assert_eq!(times(&db, "created_at").await, [CREATED; 4]);
    let far = 4_102_444_800_000;
    assert_eq!(times(&db, "available_at").await, [DUE, DUE, far, far]);
}

async fn a_column_with_a_zone_and_one_without_are_both_kept(db: Db) {
    create(&db, with_zone(&db), without_zone(&db)).await;
    write(&db, 0, 1, "2024-01-01 00:00:00.25", "2036-01-01 00:00:00");
    is_refused(&db, &in_tokyo(&db, MYSQL_ZONES, "NULL"), "due").await;
    let zones = "'TIMESTAMP' AS created_zone, '+00:00' AS due_zone";
    run_by_client(&db, &in_tokyo(&db, zones, "'UTC'")).expect("takes over");
    write(&db, -5, 2, "2023-12-31 19:00:00.25", "2036-01-01 00:00:00");
    assert_eq!(times(&db, "created_at").await, [CREATED; 2]);
    assert_eq!(times(&db, "available_at").await, [DUE; 2]);
}

async fn a_time_is_not_taken_for_utc_if_the_table_says_otherwise(db: Db) {
    let text = db.pick(
        "text",
        "text",
        "text DEFAULT (datetime('now', 'localtime'))",
    );
    let time = db.pick("timestamptz", "DATETIME(6)", "text");
    db.execute(&format!(
        "CREATE TABLE events (id bigint PRIMARY KEY, topic text, \"key\" text, payload text, created_at {text}, published_at {time}); \
         INSERT INTO events (id, topic, payload, created_at) VALUES (1, 'a', '{{}}', '2024-01-01T09:00:00.25+09:00')"
    ))
    .await;
    let sql = script(&db, TAKE_OVER);
    is_refused(
        &db,
        &sql,
        db.pick("no time zone", "created_zone", "local time"),
    )
    .await;
    let sql = sql
        .replace("zone text := NULL", "zone text := 'UTC'")
        .replace("'TIMESTAMP' AS created_zone", "'+00:00' AS created_zone")
        .replace(
            "unsent.created_at AS \"",
            "strftime('%Y-%m-%d %H:%M:%f', unsent.created_at, 'utc') AS \"",
        );
    // MariaDB cannot read an offset, and MySQL would convert the time to the session's zone.
    if matches!(db, Db::Mysql(_)) {
        return is_refused(&db, &sql, "a time cannot be read").await;
    }
    run_by_client(&db, &sql).expect("takes over");
    assert_eq!(times(&db, "created_at").await, [CREATED]);
}

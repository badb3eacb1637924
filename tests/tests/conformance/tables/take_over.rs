//! Moving over from a hand-written outbox table.

use outbox::{HandlerError, operator::TableChange};
use outbox_tests::{
    Db,
    accounts::{ACCOUNTS, Judge, change},
    each, eventually, on_every_database, relay,
    tables::Owned,
    wait::{LONG, secs},
};

use super::upgrades::{run_by_client, script, upgrade};

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        rows_keep_their_keys_and_their_order,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        a_table_named_outbox_is_taken_over,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        the_script_fails_if_any_column_is_left_unadapted,
    ],
    // The pooler uses one role for all connections.
    direct: [the_script_names_the_grant_that_the_old_writers_need, rows_of_one_transaction_keep_their_order_despite_random_ids],
}

pub(super) const TAKE_OVER: TableChange<'_> = TableChange::TakeOver { table: "events" };

/// Adapts the script to the DATETIME columns that the tables have on MySQL.
pub(super) fn in_utc(sql: &str) -> String {
    sql.replace("'TIMESTAMP' AS created_zone", "'+00:00' AS created_zone")
}

async fn with_old_table(db: &Db, table: &str) -> Owned {
    let mut owned = Owned::like(db).await;
    owned.grant_on_mysql("LOCK TABLES").await;
    let time = db.pick("timestamptz", "DATETIME(6)", "TEXT");
    owned.db.execute(&format!(
        "CREATE TABLE {table} (id bigint PRIMARY KEY, topic text, \"key\" text, payload text, created_at {time}, published_at {time})"
    ))
    .await;
    owned
}

/// The times are often equal, and contradict the ids, as the start times of transactions do.
fn insert(table: &str, id: u32, account: &str, number: u32) -> String {
    format!(
        r#"INSERT INTO {table} (id, topic, "key", payload, created_at) VALUES
           ({id}, 'lab.account', '{account}', '{{"account":"{account}","number":{number}}}', '2024-01-01 00:00:0{}');"#,
        number % 3
    )
}

async fn rows_keep_their_keys_and_their_order(db: Db) {
    let owned = with_old_table(&db, "events").await;
    let db = &owned.db;
    upgrade(db).await;
    let judge = Judge::new(secs(0), |account, _, _| match account {
        "bad" => Err(HandlerError::dead_letter("refused")),
        _ => Ok(()),
    });
    // The relay has already passed the old rows' times in their lane.
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    change(db, &["a"], 1..=1).await;
    eventually(LONG, || async { judge.count() }, |count| *count == 1).await;
    let rows: String = (2..=30)
        .rev()
        .map(|n| insert("events", n, "a", n))
        .collect();
    db.execute(&(rows + &insert("events", 1, "bad", 1))).await;

    run_by_client(db, &in_utc(&script(db, TAKE_OVER))).expect("takes over");
    db.execute(&insert("events", 31, "a", 31)).await;
    let skipped = db.pick(
        " ON CONFLICT DO NOTHING",
        " ON DUPLICATE KEY UPDATE id = id",
        " ON CONFLICT DO NOTHING",
    );
    db.execute(&insert("events", 31, "a", 31).replace(';', skipped))
        .await;
    run_by_client(db, &in_utc(&script(db, TAKE_OVER))).expect("runs again");
    change(db, &["a"], 32..=32).await;
    eventually(LONG, || async { judge.count() }, |count| *count >= 32).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], Vec::from_iter(1..=32));
    owned.remove().await;
}

async fn the_script_fails_if_any_column_is_left_unadapted(db: Db) {
    let owned = with_old_table(&db, "events").await;
    let db = &owned.db;
    upgrade(db).await;
    let time = db.pick("timestamptz", "DATETIME(6)", "TEXT");
    db.execute(&format!(
        "DROP TABLE events; \
         CREATE TABLE events (id bigint PRIMARY KEY, kind text, \"key\" text, payload text, created_at {time}, sent_at {time})"
    ))
    .await;
    let write = |id| insert("events", id, "a", id).replace("topic", "kind");
    let template = in_utc(&script(db, TAKE_OVER));
    let renames = [
        (".topic", ".kind"),
        ("topic, key", "kind, key"),
        ("published_at", "sent_at"),
    ];
    let adapt = |sql: &str| {
        let rename = |sql: String, (old, new)| sql.replace(old, new);
        renames.into_iter().fold(sql.to_owned(), rename)
    };
    let mut rows = 0;
    for (at, column) in renames
        .iter()
        .flat_map(|rename| template.match_indices(rename.0))
    {
        let (before, after) = (&template[..at], &template[at + column.len()..]);
        let line = before.rsplit('\n').next().expect("a line").trim_start();
        if !line.starts_with("--") {
            let sql = adapt(before) + column + &adapt(after);
            assert!(run_by_client(db, &sql).is_err(), "{line}{column}");
            rows += 1;
            db.execute(&write(rows)).await;
        }
    }
    run_by_client(db, &adapt(&template)).expect("takes over");
    db.execute(&write(rows + 1)).await;
    assert_eq!(db.count("topic = 'lab.account'").await, i64::from(rows + 1));
    db.execute("DROP TABLE events").await;
    owned.remove().await;
}

async fn a_table_named_outbox_is_taken_over(db: Db) {
    let owned = with_old_table(&db, "outbox").await;
    let db = &owned.db;
    db.execute(&insert("outbox", 1, "a", 1)).await;
    let change = TableChange::TakeOver { table: "outbox" };
    for error in [
        each!(db, pool => outbox::migrate(pool).await).expect_err("the name is taken"),
        each!(db, pool => db.outbox().script(pool, change)).expect_err("the names are equal"),
    ] {
        assert!(
            error.is_config() && error.to_string().contains("--table"),
            "{error}"
        );
    }

    // The template uses these two names the other way round.
    let outbox = db
        .outbox_builder()
        .table("my_outbox")
        .build()
        .expect("a name");
    each!(db, pool => outbox.migrate(pool).await).expect("installs");
    let sql = in_utc(&each!(db, pool => outbox.script(pool, change)).expect("a script"));
    run_by_client(db, &sql).expect("takes over");
    db.execute(&insert("outbox", 2, "a", 2)).await;
    assert_eq!(
        db.scalar("SELECT count(*) FROM my_outbox WHERE \"key\" = 'a'")
            .await,
        2
    );
    assert_eq!(db.count("published_at IS NULL").await, 0);
    let injected = TableChange::TakeOver { table: "a\"; --" };
    assert!(
        each!(db, pool => outbox.script(pool, injected))
            .expect_err("no name")
            .is_config()
    );
    owned.remove().await;
}

async fn the_script_names_the_grant_that_the_old_writers_need(db: Db) {
    let owned = with_old_table(&db, "events").await;
    let Owned { admin, db, role } = &owned;
    upgrade(db).await;
    let writer = format!("\"{role} Writer\"");
    admin
        .execute(&format!(
            "CREATE ROLE {writer}; GRANT INSERT ON events TO {writer}"
        ))
        .await;
    let write = |n| {
        format!(
            "BEGIN; SET LOCAL ROLE {writer}; {} COMMIT",
            insert("events", n, "a", n)
        )
    };
    let sql = in_utc(&script(db, TAKE_OVER));
    assert!(!sql.contains("SECURITY DEFINER"));
    let refusal = run_by_client(db, &sql).expect_err("would break the writer");
    admin.execute(&write(1)).await;

    let (_, grants) = refusal.split_once("run: ").expect("the statements");
    db.execute(grants.lines().next().expect("a line")).await;
    run_by_client(db, &sql).expect("takes over");
    admin.execute(&write(2)).await;
    assert_eq!(db.count("key = 'a'").await, 2);
    owned.remove().await;
}

async fn rows_of_one_transaction_keep_their_order_despite_random_ids(db: Db) {
    db.execute(
        "CREATE TABLE events AS SELECT gen_random_uuid() AS id, 'a' AS topic, 'a' AS key, n::text AS payload, now() AS created_at, \
         NULL::timestamp AS published_at FROM generate_series(1, 20) AS n",
    ).await;
    let sql = in_utc(&script(&db, TAKE_OVER));
    let refusal = run_by_client(
        &db,
        &format!("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; {sql}"),
    );
    assert!(
        refusal
            .expect_err("could miss rows")
            .contains("READ COMMITTED")
    );
    run_by_client(&db, &sql).expect("takes over");
    let order = db
        .scalars("SELECT payload::text::bigint FROM outbox ORDER BY available_at")
        .await;
    assert_eq!(order, Vec::from_iter(1..=20));
}

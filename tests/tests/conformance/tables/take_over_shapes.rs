//! The take-over moves every unsent row of a table with its meaning, or refuses the table and changes nothing.

use outbox::operator::TableChange;
use outbox_tests::{Db, each, on_every_database};
use uuid::Uuid;

use super::{
    take_over::{TAKE_OVER, in_utc},
    upgrades::{run_by_client, script},
};

on_every_database! {
    unpooled: [
        #[ignore = "needs the program sqlite3; run scripts/test"]
        a_text_id_is_kept_only_if_it_is_a_uuid,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        further_columns_must_be_mapped_or_ignored,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        a_table_is_refused_if_the_mark_could_fail_an_insert,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        a_later_row_that_is_no_message_stays_unsent_and_prevents_the_drop,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        a_sent_row_reveals_that_later_rows_would_not_convert,
        #[ignore = "needs the program sqlite3; run scripts/test"]
        two_unsent_rows_with_one_id_are_refused,
    ],
    servers: [a_table_in_another_schema_is_checked_and_taken_over],
    direct: [row_security_never_hides_rows_or_fails_a_writer, rows_with_equal_times_are_ordered_by_their_uuidv7],
}

/// Creates the table `events`, with this type of id and these further columns or constraints.
async fn create(db: &Db, id: &str, more: &str) {
    db.execute("DROP TABLE IF EXISTS events; DELETE FROM outbox")
        .await;
    db.execute(&definition(db, id, more)).await;
}

fn definition(db: &Db, id: &str, more: &str) -> String {
    let time = db.pick("timestamptz", "DATETIME(6)", "TEXT");
    format!(
        "CREATE TABLE events (id {id}, topic varchar(99), \"key\" varchar(99), payload text, created_at {time}, published_at {time}{more})"
    )
}

/// An INSERT of the old program, with these columns in addition to the usual ones, or in their place.
fn insert(id: impl std::fmt::Display, columns: &[(&str, &str)]) -> String {
    let id = id.to_string();
    let usual = [
        ("id", &*id),
        ("topic", "a.b"),
        ("key", "k"),
        ("payload", "{}"),
        ("created_at", "2024-01-01 00:00:00"),
    ];
    let usual = usual
        .into_iter()
        .filter(|(name, _)| columns.iter().all(|column| column.0 != *name));
    let (names, values): (Vec<_>, Vec<_>) = usual
        .chain(columns.iter().copied())
        .map(|(name, value)| (format!("\"{name}\""), format!("'{value}'")))
        .unzip();
    format!(
        "INSERT INTO events ({}) VALUES ({});",
        names.join(", "),
        values.join(", ")
    )
}

/// The numbers of messages in the outbox, and of unsent rows in the old table.
pub(super) async fn counts(db: &Db) -> (i64, i64) {
    let unsent = db.scalar("SELECT count(*) FROM events WHERE published_at IS NULL");
    (db.count("1 = 1").await, unsent.await)
}

/// Asserts that the script fails with this text, and that the old program writes its table as before.
async fn is_refused(db: &Db, sql: &str, text: &str, next: &str) {
    let (messages, unsent) = counts(db).await;
    let refusal = run_by_client(db, sql).expect_err(text);
    assert!(error_of(&refusal).contains(text), "{refusal}");
    db.execute(next).await;
    assert_eq!(counts(db).await, (messages, unsent + 1));
}

/// Leaves out the statement, which MariaDB's client prints before its error.
pub(super) fn error_of(output: &str) -> &str {
    output.rsplit("--------------").next().unwrap_or(output)
}

/// Applies those of the edits that this database's script has a place for.
fn adapted(db: &Db, edits: &[(&str, &str)]) -> String {
    edits
        .iter()
        .fold(in_utc(&script(db, TAKE_OVER)), |sql, (old, new)| {
            sql.replace(old, new)
        })
}

async fn a_text_id_is_kept_only_if_it_is_a_uuid(db: Db) {
    create(&db, "CHAR(36) PRIMARY KEY", "").await;
    let kept = [Uuid::now_v7(), Uuid::now_v7()];
    let rows = |n: usize| {
        let others = [
            format!("evt_{}", kept[n].simple()),
            format!("01ARZ3NDEKTSV4RRFFQ69G5FA{n}"),
            format!("{n:-<36}"),
        ];
        let ids = others
            .into_iter()
            .chain([kept[n].to_string().to_uppercase()]);
        ids.map(|id| insert(id, &[])).collect::<String>()
    };
    db.execute(&rows(0)).await;
    run_by_client(&db, &in_utc(&script(&db, TAKE_OVER))).expect("takes over");
    db.execute(&rows(1)).await;
    assert_eq!(counts(&db).await, (8, 0));
    for id in kept {
        assert!(db.row(id).await.is_some());
    }
}

async fn further_columns_must_be_mapped_or_ignored(db: Db) {
    let time = db.pick("timestamptz", "DATETIME(6)", "TEXT");
    let more = format!(
        ", due {time}, meta text, revision integer, status varchar(20) DEFAULT 'new', tries integer"
    );
    create(&db, "bigint PRIMARY KEY", &more).await;
    let rich = [
        ("due", "2099-01-01 00:00:00"),
        ("meta", r#"{"tenant":"a"}"#),
        ("revision", "2"),
    ];
    let cancelled = [("status", "cancelled"), ("payload", "no JSON")];
    db.execute(&(insert(1, &rich) + &insert(2, &cancelled)))
        .await;
    let names = db.pick(
        "due, meta, revision, status, tries",
        "due meta revision status tries",
        "due, meta, revision, status, tries",
    );
    is_refused(
        &db,
        &in_utc(&script(&db, TAKE_OVER)),
        names,
        &insert(3, &[]),
    )
    .await;

    let mut edits = vec![(
        "payload, created_at'",
        "payload, created_at, due, meta, revision, status'",
    )];
    edits.extend(match db {
        Db::Postgres(_) => vec![
            ("created_at}'", "created_at, due, meta, revision, status}'"),
            ("'{}'", "'{tries}'"),
            ("NULL::integer", "unsent.revision"),
            ("NULL::json", "unsent.meta::json"),
            ("NULL::timestamptz", "unsent.due"),
            ("WHERE true", "WHERE unsent.status <> 'cancelled'"),
        ],
        Db::Mysql(_) => vec![
            ("ignored = ''", "ignored = 'tries'"),
            ("NULL AS `version`", "unsent.revision AS `version`"),
            ("NULL AS `headers`", "unsent.meta AS `headers`"),
            ("NULL AS `due_at`", "unsent.due AS `due_at`"),
            ("NULL AS due_zone", "'+00:00' AS due_zone"),
            ("WHERE TRUE", "WHERE status <> 'cancelled'"),
            ("version = CONVERT(NULL", "version = CONVERT(NEW.revision"),
            ("headers = CONVERT(NULL", "headers = CONVERT(NEW.meta"),
            ("due_at = CONVERT(NULL", "due_at = CONVERT(NEW.due"),
            ("is_wanted = TRUE", "is_wanted = NEW.status <> 'cancelled'"),
        ],
        Db::Sqlite(_) => vec![
            ("'', 'published_at'", "'tries', 'published_at'"),
            ("NULL AS \"version\"", "unsent.revision AS \"version\""),
            ("NULL AS \"headers\"", "unsent.meta AS \"headers\""),
            ("NULL AS \"due_at\"", "unsent.due AS \"due_at\""),
            ("WHERE 1;", "WHERE unsent.status <> 'cancelled';"),
        ],
    });
    let sql = adapted(&db, &edits);
    run_by_client(&db, &sql).expect("takes over");
    let later = [
        insert(4, &rich),
        insert(5, &[("status", "cancelled")]),
        insert(6, &[("due", "2001-01-01 00:00:00"), ("meta", "null")]),
    ];
    db.execute(&later.concat()).await;
    run_by_client(&db, &sql).expect("runs again");
    assert_eq!(counts(&db).await, (4, 2));
    let (headers, far) = (
        db.pick("headers::text", "headers", "headers"),
        db.ahead(outbox_tests::wait::secs(86_400)),
    );
    assert_eq!(
        db.count(&format!(
            "version = 2 AND {headers} LIKE '%tenant%' AND available_at > {far}"
        ))
        .await,
        2
    );
    assert_eq!(
        db.count(&format!(
            "version = 1 AND headers IS NULL AND available_at < {far}"
        ))
        .await,
        2
    );

    for (id, column) in [
        (7, ("meta", "[]")),
        (8, ("meta", "{")),
        (9, ("revision", "0")),
    ] {
        db.execute(&insert(id, &[column])).await;
    }
    assert_eq!(counts(&db).await, (4, 5));
}

async fn a_table_is_refused_if_the_mark_could_fail_an_insert(db: Db) {
    let sql = in_utc(&script(&db, TAKE_OVER));
    let refused = async || {
        db.execute(&insert(1, &[])).await;
        is_refused(&db, &sql, "could fail its INSERT", &insert(2, &[])).await;
    };
    for rule in [
        ", CHECK (published_at IS NULL OR id > 9)",
        ", UNIQUE (\"key\", published_at)",
    ] {
        create(&db, "bigint", rule).await;
        refused().await;
    }
    create(
        &db,
        "bigint",
        ", CHECK (published_at IS NULL OR published_at >= created_at)",
    )
    .await;
    if !matches!(db, Db::Sqlite(_)) {
        refused().await;
        let partitions = db.pick(
            "LIST (published_at); CREATE TABLE unsent PARTITION OF events FOR VALUES IN (NULL); CREATE TABLE sent PARTITION OF events DEFAULT",
            "HASH (YEAR(published_at)) PARTITIONS 2",
            "",
        );
        db.execute(&format!(
            "DROP TABLE events; {} PARTITION BY {partitions}",
            definition(&db, "bigint", "")
        ))
        .await;
        refused().await;
        create(&db, "bigint PRIMARY KEY", ", CHECK (id > 0)").await;
    }
    db.execute(&format!(
        "CREATE INDEX to_send ON events (published_at); {}",
        insert(1, &[])
    ))
    .await;
    run_by_client(&db, &sql).expect("these rules are harmless");
    db.execute(&insert(2, &[("created_at", "2999-01-01 00:00:00")]))
        .await;
    assert_eq!(counts(&db).await, (2, 0));
}

async fn a_later_row_that_is_no_message_stays_unsent_and_prevents_the_drop(db: Db) {
    create(&db, "bigint PRIMARY KEY", "").await;
    run_by_client(&db, &in_utc(&script(&db, TAKE_OVER))).expect("takes over");
    let rows = [
        insert(1, &[("payload", "<xml/>")]),
        insert(2, &[]),
        insert(3, &[("topic", "OrderPlaced")]),
    ];
    db.execute(&rows.concat()).await;
    assert_eq!(counts(&db).await, (1, 2));

    let drop = adapted(&db, &[("-- DROP ", "DROP ")]);
    for (id, correction) in [(1, "payload = '{}'"), (3, "topic = 'a.b'")] {
        let refusal = run_by_client(&db, &drop).expect_err("would lose a row");
        assert!(
            error_of(&refusal).contains("cannot become a message"),
            "{refusal}"
        );
        db.execute(&format!("UPDATE events SET {correction} WHERE id = {id}"))
            .await;
    }
    db.execute(&insert(4, &[])).await;
    assert_eq!(counts(&db).await, (2, 2), "the triggers still work");
    run_by_client(&db, &drop).expect("moves the rest");
    assert_eq!(db.count("1 = 1").await, 4);
    assert!(run_by_client(&db, "SELECT 1 FROM events;").is_err());
}

async fn a_sent_row_reveals_that_later_rows_would_not_convert(db: Db) {
    create(&db, "bigint PRIMARY KEY", "").await;
    let sql = in_utc(&script(&db, TAKE_OVER));
    db.execute(&insert(
        1,
        &[
            ("topic", "OrderPlaced"),
            ("published_at", "2024-01-02 00:00:00"),
        ],
    ))
    .await;
    is_refused(&db, &sql, "its topic", &insert(2, &[])).await;
    db.execute("DELETE FROM events WHERE id = 2; UPDATE events SET topic = 'a.b', payload = NULL")
        .await;
    run_by_client(&db, &sql).expect("a loop may remove the payloads that it has sent");
    assert_eq!(counts(&db).await, (0, 0));
}

async fn two_unsent_rows_with_one_id_are_refused(db: Db) {
    create(&db, "CHAR(36)", ", PRIMARY KEY (id, topic)").await;
    let id = Uuid::now_v7();
    let row = |topic| insert(id, &[("topic", topic)]);
    db.execute(&(row("a") + &row("b"))).await;
    is_refused(
        &db,
        &in_utc(&script(&db, TAKE_OVER)),
        "map the id to NULL",
        &row("c"),
    )
    .await;

    let edits = [
        ("SELECT unsent.id::text,\n", "SELECT NULL::text,\n"),
        ("unsent.id AS", "NULL AS"),
        ("NEW.id", "NULL"),
        ("id_column = 'id'", "id_column = NULL"),
        ("ignored = ''", "ignored = 'id'"),
    ];
    run_by_client(&db, &adapted(&db, &edits)).expect("takes over");
    db.execute(&row("d")).await;
    assert_eq!(counts(&db).await, (4, 0));

    // MySQL refuses such a table even while it is empty.
    if !matches!(db, Db::Mysql(_)) {
        run_by_client(&db, &in_utc(&script(&db, TAKE_OVER))).expect("no id is unsent twice");
        db.execute(&(row("e") + &row("f"))).await;
        assert_eq!(counts(&db).await, (6, 0));
    }
}

async fn a_table_in_another_schema_is_checked_and_taken_over(db: Db) {
    let schema = format!("old_{}", Uuid::new_v4().simple());
    let table = format!("{schema}.events");
    let there = |sql: String| sql.replace("events", &table);
    db.execute(&format!(
        "CREATE SCHEMA {schema}; {}",
        there(definition(&db, "bigint", ", due text"))
    ))
    .await;
    let change = TableChange::TakeOver { table: &table };
    let mut outbox = db.outbox();
    if let Db::Mysql(mysql) = &db {
        let refusal = outbox
            .script(&mysql.pool, change)
            .expect_err("the trigger would not find the outbox");
        assert!(refusal.to_string().contains("--table"), "{refusal}");
        let options = mysql.pool.connect_options();
        let name = format!("{}.outbox", options.get_database().expect("a database"));
        outbox = db.outbox_builder().table(&name).build().expect("a name");
    }
    let sql = in_utc(&each!(db, pool => outbox.script(pool, change)).expect("a script"));
    let refusal = run_by_client(&db, &sql).expect_err("a column is unknown");
    assert!(error_of(&refusal).contains(": due;"), "{refusal}");
    db.execute(&there(format!(
        "ALTER TABLE events DROP COLUMN due; {}",
        insert(1, &[])
    )))
    .await;
    run_by_client(&db, &sql).expect("takes over");
    db.execute(&there(insert(2, &[]))).await;
    assert_eq!(db.count("1 = 1").await, 2);
    db.execute(&format!("DROP TABLE {table}; DROP SCHEMA {schema}"))
        .await;
}

async fn row_security_never_hides_rows_or_fails_a_writer(db: Db) {
    create(&db, "bigint", "").await;
    let role = format!("owner_{}", Uuid::new_v4().simple());
    db.execute(&format!(
        "CREATE ROLE {role}; GRANT CREATE ON SCHEMA public TO {role}; GRANT INSERT ON outbox TO {role}; \
         ALTER TABLE events OWNER TO {role}, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; \
         CREATE POLICY tenant ON events USING (key = current_setting('app.tenant', true)); {}",
        insert(1, &[])
    ))
    .await;
    let sql = format!("SET LOCAL ROLE {role}; {}", in_utc(&script(&db, TAKE_OVER)));
    is_refused(&db, &sql, "NO FORCE ROW LEVEL SECURITY", &insert(2, &[])).await;

    let force = |word| format!("ALTER TABLE events {word} ROW LEVEL SECURITY;");
    let sql = force("NO FORCE") + &sql + &force("FORCE");
    db.execute("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
        .await;
    let refusal = run_by_client(&db, &sql).expect_err("would fail the writer");
    let (_, policy) = refusal.split_once("run: ").expect("the statement");
    db.execute(policy.lines().next().expect("a line")).await;
    run_by_client(&db, &sql).expect("takes over");
    let write = format!(
        "SET LOCAL ROLE {role}; SET LOCAL app.tenant = 'k'; {}",
        insert(3, &[])
    );
    run_by_client(&db, &write).expect("writes");
    assert_eq!(counts(&db).await, (3, 0));
}

async fn rows_with_equal_times_are_ordered_by_their_uuidv7(db: Db) {
    create(&db, "uuid PRIMARY KEY", "").await;
    for payload in ["1", "2", "3"] {
        db.execute(&insert(Uuid::now_v7(), &[("payload", payload)]))
            .await;
    }
    db.execute("UPDATE events SET key = key WHERE payload = '1'")
        .await;
    run_by_client(&db, &in_utc(&script(&db, TAKE_OVER))).expect("takes over");
    let order = db.scalars("SELECT payload::text::bigint FROM outbox ORDER BY available_at");
    assert_eq!(order.await, [1, 2, 3]);
}

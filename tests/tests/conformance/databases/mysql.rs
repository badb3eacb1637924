//! Behaviour specific to MySQL and MariaDB: server versions, limits, SQL modes and implicit commits.

use std::time::Duration;

use outbox::{HandlerError, Relay, publish::Fate};
use outbox_tests::{
    Call, Db, Recorder, Server, Tx,
    db::BEFORE_MYSQL_SCRIPTS,
    each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay, try_relay,
    wait::{LONG, millis, secs, within},
};

use sqlx::{Connection as _, mysql::MySqlSslMode};

use crate::support::{all_delivered, delivered, in_state, insert};

on_every_database! {
    mariadb: [
        a_server_that_is_too_old_is_refused_by_its_version,
        the_error_reports_that_a_password_needs_tls,
        a_message_larger_than_a_packet_is_refused,
        a_statement_that_ends_the_transaction_is_noticed,
        a_publishers_session_modes_do_not_affect_publishing,
        a_non_strict_sql_mode_truncates_nothing,
        a_migration_interrupted_at_any_point_can_be_completed,
        names_are_quoted_and_a_schema_is_a_database,
        a_relay_needs_no_ddl_privileges,
        a_claim_whose_connection_vanishes_is_rolled_back,
        a_payload_nested_too_deeply_is_rejected_and_not_lost,
        a_publish_in_the_same_process_is_noticed,
        dead_letters_can_be_searched_by_any_error_text,
    ]
}

async fn a_server_that_is_too_old_is_refused_by_its_version(db: Db) {
    let old = Server::mariadb(&["version=10.5.9-MariaDB"]);
    let Db::Mysql(inner) = Db::open(&format!("{}/mysql", old.url())).await else {
        unreachable!("a MariaDB")
    };
    let asked = [
        outbox::migrate(&inner.pool).await.expect_err("migrates"),
        outbox::check(&inner.pool).await.expect_err("checks"),
        Relay::builder("lab", &inner.pool, &TASKS)
            .state(Recorder::succeeding())
            .build()
            .await
            .expect_err("builds"),
    ];
    for error in asked {
        assert!(error.is_config(), "{error}");
        let text = error.to_string();
        assert!(
            text.contains("MariaDB 10.5.9") && text.contains("10.6"),
            "{text}"
        );
    }
    drop(db);
}

async fn the_error_reports_that_a_password_needs_tls(_: Db) {
    // Use a server that has not yet authenticated the account, as is the case after every restart.
    let server = Server::mariadb(&[]);
    let db = Db::on(&server).await;
    db.execute(
        "CREATE USER app@'127.0.0.1' IDENTIFIED BY 'secret'; GRANT ALL ON *.* TO app@'127.0.0.1'",
    )
    .await;
    let Db::Mysql(inner) = &db else {
        unreachable!("a MariaDB or MySQL")
    };
    let options = (*inner.pool.connect_options()).clone();
    let options = options.username("app").password("secret");
    let pool = sqlx::MySqlPool::connect_lazy_with(options.ssl_mode(MySqlSslMode::Disabled));
    let checked = outbox::check(&pool).await;
    if db.scalar("SELECT VERSION() LIKE '%MariaDB%'").await == 1 {
        checked.expect("MariaDB takes the password as it comes");
        return;
    }
    let error = checked.expect_err("it may not go through the open net");
    assert!(error.is_config(), "{error}");
    let text = error.to_string();
    for what in ["TLS", "`tls-rustls`", "`mysql-rsa`", "RUSTSEC-2023-0071"] {
        assert!(text.contains(what), "{text}");
    }
    assert!(!text.contains("secret") && !text.ends_with('.'), "{text}");
}

async fn a_message_larger_than_a_packet_is_refused(_: Db) {
    let server = Server::mariadb(&["max-allowed-packet=1M"]);
    let db = Db::on(&server).await;
    let outbox = db.outbox_builder().max_payload(16 << 20).build();
    let outbox = outbox.expect("an outbox");
    let mut tx = db.begin().await;
    let large = |name: &str, times| Task::named(&name.repeat(times));
    let (beyond, within_it) = (large("x", 2 << 20), large("x", 900 << 10));
    let error = outbox
        .publish(&beyond.publication().key("k"), &mut tx)
        .await
        .expect_err("the server would end the connection");
    assert!(error.is_too_large(), "{error}");
    assert!(error.to_string().contains("max_allowed_packet"), "{error}");
    // The transaction is still usable. Each of these messages fits on its own, but escaping quotes for JSON doubles their size.
    outbox
        .publish(&within_it.publication().key("k"), &mut tx)
        .await
        .expect("fits");
    let quotes = large("\"", 60 << 10);
    let header = "x".repeat(40 << 10);
    let many = (0..40).map(|_| {
        quotes
            .publication()
            .key("k")
            .header("large", header.as_str())
    });
    outbox
        .publish_all(many, &mut tx)
        .await
        .expect("in statements that fit");
    tx.commit().await;
    let recorder = Recorder::succeeding();
    within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    assert_eq!(recorder.calls().len(), 41);
    let intact = recorder
        .calls()
        .iter()
        .filter(|call| call.name == quotes.name)
        .count();
    assert_eq!(intact, 40);
}

async fn a_statement_that_ends_the_transaction_is_noticed(db: Db) {
    let task = Task::named("alone");
    let mut tx = db.begin().await;
    tx.execute("CREATE TABLE late (id integer)").await;
    let error = task.publication().publish(&mut tx).await;
    let error = error.expect_err("it would commit on its own");
    assert!(error.is_not_in_transaction(), "{error}");
    tx.rollback().await;
    assert_eq!(db.count("1 = 1").await, 0);
    // An application that knows what it is doing can turn the check off.
    let lax = db
        .outbox_builder()
        .strict(false)
        .build()
        .expect("an outbox");
    let mut tx = db.begin().await;
    tx.execute("CREATE TABLE later (id integer)").await;
    task.publication()
        .to(&lax)
        .publish(&mut tx)
        .await
        .expect("publishes");
    tx.rollback().await;
    assert_eq!(db.count("1 = 1").await, 1, "it has committed on its own");
}

async fn in_session(db: &Db, settings: &str) -> Tx {
    let mut tx = db.begin().await;
    tx.execute(&format!("COMMIT; {settings}; START TRANSACTION"))
        .await;
    tx
}

async fn a_publishers_session_modes_do_not_affect_publishing(db: Db) {
    let sessions = [
        "SET SESSION sql_mode = ''",
        "SET SESSION sql_mode = 'ANSI'",
        "SET SESSION sql_mode = 'TRADITIONAL,NO_BACKSLASH_ESCAPES,HIGH_NOT_PRECEDENCE'",
        // MySQL does not support the second mode.
        "SET SESSION sql_mode = CONCAT('STRICT_ALL_TABLES' /*M! , ',SIMULTANEOUS_ASSIGNMENT' */)",
        "SET SESSION time_zone = '+09:00'",
        "SET SESSION collation_connection = utf8mb4_unicode_ci",
        "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
        "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE",
    ];
    let outbox = db.outbox();
    for (n, session) in sessions.into_iter().enumerate() {
        let mut tx = in_session(&db, session).await;
        let task = Task::named("naïve 🦀 \\ ' \"");
        let key = format!("Key {n} ");
        let keyed = task
            .publication()
            .dedup_key(key.as_str(), Duration::ZERO)
            .header("a", "ü");
        let first = outbox.publish(&keyed, &mut tx).await.expect(session);
        let again = outbox.publish(&keyed, &mut tx).await.expect(session);
        assert!(
            matches!(again.fate, Fate::Duplicate { id, .. } if id == first.id),
            "{session}: {again:?}"
        );
        // Keys with different bytes are different keys, even if a collation considers them equal.
        let trimmed = format!("Key {n}");
        let lower = format!("key {n} ");
        for other in [trimmed, lower] {
            let other = task.publication().dedup_key(other, Duration::ZERO);
            let other = outbox.publish(&other, &mut tx).await.expect(session);
            assert_eq!(other.fate, Fate::New, "{session}");
        }
        let later = task.publication().delay(secs(3_600));
        let id = outbox.publish(&later, &mut tx).await.expect(session).id;
        let rescheduled = outbox.reschedule(id, millis(0), &mut tx).await;
        assert_eq!(
            rescheduled.expect(session),
            outbox::operator::Rescheduling::Rescheduled,
            "{session}"
        );
        outbox
            .publish_all(Task::numbered(3), &mut tx)
            .await
            .expect(session);
        tx.commit().await;
        let counts = within(LONG, relay!(db, TASKS, Recorder::succeeding()).drain()).await;
        assert_eq!(counts.expect("drains").delivered, 7, "{session}");
    }
}

async fn a_non_strict_sql_mode_truncates_nothing(db: Db) {
    let mut tx = in_session(&db, "SET SESSION sql_mode = ''").await;
    let key = "🦀".repeat(256);
    let task = Task::named(&"x".repeat(70_000));
    let published = db
        .outbox()
        .publish(
            &task
                .publication()
                .key(key.as_str())
                .dedup_key(key.as_str(), Duration::ZERO),
            &mut tx,
        )
        .await
        .expect("fits");
    tx.commit().await;
    let row = db.row(published.id).await.expect("it is there");
    assert_eq!((row.key, row.dedup_key), (Some(key.clone()), Some(key)));
    assert!(row.payload.len() > 70_000);
}

async fn a_claim_whose_connection_vanishes_is_rolled_back(db: Db) {
    const GATE: &str = "RIGHT(DATABASE(), 50)";
    const ENTERED: &str = "CONCAT('entered', RIGHT(DATABASE(), 50))";
    db.execute(&format!(
        "CREATE TRIGGER wait BEFORE UPDATE ON outbox FOR EACH ROW \
         SET @passed = GET_LOCK({ENTERED}, 0) + GET_LOCK({GATE}, 60) + RELEASE_LOCK({GATE})"
    ))
    .await;
    let mut gate = db.begin().await;
    gate.execute(&format!("DO GET_LOCK({GATE}, 0)")).await;
    db.publish(&Task::named("locked")).await;
    let (distant, proxy) = db.behind_a_proxy().await;
    let relay = relay!(distant, TASKS, Recorder::succeeding(); store_timeout(secs(3))).spawn();
    let claims = format!("SELECT COUNT(IS_USED_LOCK({ENTERED}))");
    eventually(LONG, || db.scalar(&claims), |claims| *claims == 1).await;

    proxy.swallow();
    gate.execute(&format!("DO RELEASE_LOCK({GATE})")).await;
    gate.rollback().await;
    eventually(2 * LONG, || db.count("1 = 1"), |rows| *rows == 0).await;
    proxy.close_swallowed();
    drop(relay);
}

/// The statements of all scripts, one by one.
fn statements(db: &Db) -> Vec<String> {
    let scripts = outbox_tests::tables::scripts(db, "outbox");
    let sql: String = scripts.iter().map(|script| script.sql.as_str()).collect();
    let lines = sql
        .lines()
        .filter(|line| !line.trim_start().starts_with("--"));
    let sql: Vec<_> = lines.collect();
    let sql = sql.join("\n") + "\n";
    let statements = sql.split(";\n");
    statements
        .map(|statement| statement.trim().to_owned())
        .filter(|statement| !statement.is_empty())
        .collect()
}

async fn a_migration_interrupted_at_any_point_can_be_completed(db: Db) {
    let all = statements(&db);
    assert!(all.len() >= 8, "{all:#?}");
    for done in 0..=all.len() {
        let cut = db.empty().await;
        let Db::Mysql(inner) = &cut else {
            unreachable!("a MariaDB or MySQL")
        };
        // The scripts use session variables and transactions, which are lost with the connection.
        let mut session = inner.pool.acquire().await.expect("connects").detach();
        sqlx::raw_sql(BEFORE_MYSQL_SCRIPTS)
            .execute(&mut session)
            .await
            .expect("sets the mode");
        for statement in &all[..done] {
            let run = sqlx::raw_sql(sqlx::AssertSqlSafe(statement.clone()));
            run.execute(&mut session).await.expect(statement);
        }
        session.close().await.expect("closes");
        let migrators: Vec<_> = (0..3)
            .map(|_| {
                let cut = cut.clone();
                tokio::spawn(async move {
                    // On a busy machine, the first migrator takes longer than the others wait for it.
                    let migrate = async || each!(cut, pool => cut.outbox().migrate(pool).await);
                    eventually(4 * LONG, migrate, |result| {
                        !result
                            .as_ref()
                            .is_err_and(|error| error.to_string().contains("another migrator"))
                    })
                    .await
                })
            })
            .collect();
        for migrator in migrators {
            migrator.await.expect("no panic").expect("migrates");
        }
        each!(cut, pool => cut.outbox().check(pool).await).expect("nothing is missing");
        let id = cut.publish(&Task::named("afterwards")).await.id;
        within(LONG, relay!(cut, TASKS, Recorder::succeeding()).drain())
            .await
            .expect("drains");
        assert!(cut.row(id).await.is_none(), "after {done} statements");
        cut.remove().await;
    }
}

async fn names_are_quoted_and_a_schema_is_a_database(db: Db) {
    let schema = format!("My-App-{}", uuid::Uuid::now_v7().simple());
    let long = "x".repeat(50);
    for name in ["order", "Mixed-Case", "naïve", "outbox", &long] {
        for table in [name.to_owned(), format!("{schema}.{name}")] {
            let outbox = db.outbox_builder().table(table.as_str()).build();
            let outbox = outbox.expect("a good name");
            each!(db, pool => outbox.migrate(pool).await).expect(&table);
            each!(db, pool => outbox.check(pool).await).expect(&table);
            let published = db.publish_to(&outbox, &Task::named("there")).await;
            let there = format!(
                "SELECT count(*) FROM \"{}\" WHERE id = {}",
                table.replace('.', "\".\""),
                db.uuid(published.id)
            );
            assert_eq!(db.scalar(&there).await, 1, "{table}");
            let relay = relay!(db, TASKS, Recorder::succeeding(); outbox(&outbox));
            let counts = within(LONG, relay.drain()).await.expect("drains");
            assert_eq!(counts.delivered, 1, "{table}");
        }
    }
    db.execute(&format!("DROP DATABASE \"{schema}\"")).await;
}

async fn a_relay_needs_no_ddl_privileges(_: Db) {
    // Accounts are server-wide, so this test needs its own server.
    let server = Server::mariadb(&[]);
    let db = Db::on(&server).await;
    db.execute(
        "CREATE USER app@'127.0.0.1'; GRANT SELECT, INSERT, UPDATE ON outbox TO app@'127.0.0.1'; \
         GRANT SELECT, INSERT, UPDATE ON outbox_relays TO app@'127.0.0.1'; \
         GRANT SELECT, INSERT, UPDATE ON outbox_topics TO app@'127.0.0.1'",
    )
    .await;
    for table in ["history", "outages", "settings", "subscribers", "lanes"] {
        let grant = format!("GRANT SELECT ON outbox_{table} TO app@'127.0.0.1'");
        db.execute(&grant).await;
    }
    let limited = Db::open(&db.url().replace("root@", "app@")).await;
    let error =
        try_relay!(limited, TASKS, Recorder::succeeding()).expect_err("it could never settle");
    assert!(error.is_config(), "{error}");
    let text = error.to_string();
    let (says, grants) = text.split_once("run: ").expect("what to do");
    assert!(
        says.contains("lacks privileges: DELETE on `outbox`, DELETE on `outbox_relays`, SELECT on `outbox_pauses`;"),
        "{says}"
    );
    db.execute(grants).await;
    let id = limited.publish(&Task::named("by the role")).await.id;
    let running = relay!(limited, TASKS, Recorder::succeeding()).spawn();
    delivered(&db, id).await;
    running.shutdown().await.expect("stops");
    each!(limited, pool => outbox::check(pool).await)
        .expect("the check needs no more rights either");
}

async fn a_payload_nested_too_deeply_is_rejected_and_not_lost(db: Db) {
    let insert = async |depth: usize| {
        let payload = format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        let sql =
            format!("INSERT INTO outbox (topic, payload) VALUES ('lab.unknown', '{payload}')");
        each!(db, pool => sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(pool).await.map(|_| ()))
    };
    insert(31).await.expect("is within what the server reads");
    insert(200).await.expect_err("is beyond it");
    assert_eq!(db.count("1 = 1").await, 1);
}

async fn a_publish_in_the_same_process_is_noticed(db: Db) {
    // The poll interval is so long that the test would time out before a poll found the message.
    let relay = relay!(db, TASKS, Recorder::succeeding(); poll_interval(LONG * 10)).spawn();
    for open in [0, 30, 300] {
        let mut tx = db.begin().await;
        let task = Task::named("near");
        let published = db.outbox().publish(&task, &mut tx).await;
        tokio::time::sleep(millis(open)).await;
        tx.commit().await;
        delivered(&db, published.expect("publishes").id).await;
    }
    let dead = insert(&db, "dead", &[("state", "'dead'")]).await;
    each!(db, pool => db.outbox().dead_letters(pool).redrive(dead).await).expect("redrives");
    delivered(&db, dead).await;
    relay.shutdown().await.expect("stops");
}

async fn dead_letters_can_be_searched_by_any_error_text(db: Db) {
    let texts = ["naïve 🦀", "NAIVE", "100 % \\ of_it", "quotes \" '"];
    let recorder = Recorder::new(move |call: Call| async move {
        let n = usize::try_from(call.number).expect("a small number");
        Err(HandlerError::dead_letter(texts[n - 1]))
    });
    db.publish_all(&Task::numbered(texts.len())).await;
    within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    for text in texts {
        let found =
            each!(db, pool => db.outbox().dead_letters(pool).error_contains(text).list().await);
        let found = found.expect("lists");
        assert_eq!(found.len(), 1, "{text}: {found:?}");
        assert!(found[0].errors[0].text.contains(text), "{found:?}");
    }
    let gone = insert(&db, "waits", &[]).await;
    in_state(&db, gone, "pending").await;
    let redriven =
        each!(db, pool => db.outbox().dead_letters(pool).error_contains("🦀").redrive_all().await);
    assert_eq!(redriven.expect("redrives"), 1);
    let running = relay!(db, TASKS, Recorder::succeeding()).spawn();
    eventually(LONG, || db.count("state = 'dead'"), |dead| *dead == 3).await;
    delivered(&db, gone).await;
    running.shutdown().await.expect("stops");
    each!(db, pool => db.outbox().dead_letters(pool).discard_all("no use").await)
        .expect("discards");
    all_delivered(&db).await;
}

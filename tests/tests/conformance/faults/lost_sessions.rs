//! Sessions that the server ends, or that the network silently drops.

use std::future::Future;

use outbox::{
    HandlerError, Relay,
    relay::{Health, RelayHandle},
};
use outbox_tests::{
    Call, Db, Gate, Proxy, Recorder, each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay, trace,
    wait::{LONG, millis, secs},
};
use sqlx::{
    ConnectOptions as _,
    mysql::{MySqlConnectOptions, MySqlPoolOptions},
};
use uuid::Uuid;

use crate::support::{all_delivered, delivered, in_state, insert, insert_expired};

on_every_database! {
    servers: [
        a_session_that_ends_while_idle_is_replaced_silently,
        a_connection_dropped_by_the_network_is_replaced_silently,
        a_recreated_table_is_served_again,
        a_column_that_changes_its_type_stops_no_claim,
    ],
    postgres: [an_idle_session_timeout_changes_no_outcome],
    direct: [
        an_outcome_that_one_session_refuses_is_written_by_another,
        no_connection_loss_error_code_changes_an_outcome,
        a_refused_login_changes_no_outcome,
        statements_that_a_session_has_lost_are_prepared_again,
    ],
    mariadb: [
        an_outcome_that_one_session_refuses_is_written_by_another,
        no_connection_loss_error_code_changes_an_outcome,
        a_refused_login_changes_no_outcome,
    ]
}

/// Handlers wait for the gate. The handler of the message named `fails` then fails.
fn gated(gate: &Gate) -> Recorder {
    let gate = gate.clone();
    Recorder::new(move |call: Call| {
        let gate = gate.clone();
        async move {
            gate.pass().await;
            match &*call.name {
                "fails" => Err(HandlerError::dead_letter("the card was declined")),
                _ => Ok(()),
            }
        }
    })
}

/// Checks that the handled message is deleted and that the failed message records its error.
async fn outcomes_stand(db: &Db, handled: Uuid, failed: Uuid) {
    let dead = in_state(db, failed, "dead").await;
    assert_eq!(dead.texts(), ["the card was declined"]);
    // The handled message is settled together with the failed one, or earlier.
    eventually(
        LONG,
        || db.row(handled),
        |row| row.as_ref().is_none_or(|row| row.state != "processing"),
    )
    .await;
    assert_eq!(db.row(handled).await, None, "deleted, as every outcome is");
}

async fn an_idle_session_timeout_changes_no_outcome(db: Db) {
    let Db::Postgres(postgres) = &db else {
        panic!("a test of Postgres")
    };
    let impatient = format!(
        "ALTER DATABASE {} SET idle_session_timeout = '1s'",
        postgres.name()
    );
    db.execute(&impatient).await;
    let fresh = db.another_pool(2).await;
    let gate = Gate::closed();
    let recorder = gated(&gate);
    let relay = relay!(fresh, TASKS, recorder; lease(secs(600))).spawn();
    let (handled, failed) = (
        db.publish(&Task::named("handled")).await.id,
        db.publish(&Task::named("fails")).await.id,
    );
    recorder.started(2).await;
    gate.open();
    outcomes_stand(&db, handled, failed).await;
    // The relay has nothing to settle for longer than the server's idle timeout.
    tokio::time::sleep(millis(1_500)).await;
    let (handled, failed) = (
        db.publish(&Task::named("handled")).await.id,
        db.publish(&Task::named("fails")).await.id,
    );
    outcomes_stand(&db, handled, failed).await;
    relay.shutdown().await.expect("stops");
}

/// Runs the given SQL before each `DELETE`, and before each `UPDATE` to `dead`. Its writes to `counter` survive a rollback.
async fn before_each_outcome(db: &Db, postgres: &str, mysql: &str) {
    match db {
        Db::Postgres(_) => {
            db.execute(&format!(
                "CREATE SEQUENCE counter MINVALUE 0 START 0; \
                 CREATE FUNCTION before() RETURNS trigger LANGUAGE plpgsql AS $$ DECLARE n bigint; BEGIN {postgres} \
                 IF TG_OP = 'DELETE' THEN RETURN OLD; END IF; RETURN NEW; END $$; \
                 CREATE TRIGGER delivered BEFORE DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION before(); \
                 CREATE TRIGGER dead BEFORE UPDATE ON outbox FOR EACH ROW WHEN (NEW.state = 'dead') \
                 EXECUTE FUNCTION before()"
            ))
            .await;
        }
        _ => {
            db.execute("CREATE TABLE counter (n BIGINT NOT NULL) ENGINE = MyISAM")
                .await;
            db.execute("INSERT INTO counter VALUES (0)").await;
            db.execute(&format!(
                "CREATE TRIGGER delivered BEFORE DELETE ON outbox FOR EACH ROW BEGIN {mysql} END"
            ))
            .await;
            db.execute(&format!(
                "CREATE TRIGGER dead BEFORE UPDATE ON outbox FOR EACH ROW \
                 IF NEW.state = 'dead' THEN BEGIN {mysql} END; END IF"
            ))
            .await;
        }
    }
}

/// Lets one message succeed and another fail, and checks that exactly those outcomes are recorded.
async fn both_outcomes_stand(db: Db) {
    let gate = Gate::closed();
    gate.open();
    let recorder = gated(&gate);
    let relay = relay!(db, TASKS, recorder; lease(secs(600))).spawn();
    let ids = db
        .publish_all(&[Task::named("handled"), Task::named("fails")])
        .await;
    outcomes_stand(&db, ids[0], ids[1]).await;
    relay.shutdown().await.expect("stops");
}

async fn an_outcome_that_one_session_refuses_is_written_by_another(db: Db) {
    // The first session to try is rejected permanently.
    before_each_outcome(
        &db,
        "IF NOT (SELECT is_called FROM counter) THEN PERFORM setval('counter', pg_backend_pid()); END IF; \
         IF (SELECT last_value FROM counter) = pg_backend_pid() THEN RAISE EXCEPTION 'not you'; END IF;",
        "UPDATE counter SET n = CONNECTION_ID() WHERE n = 0; \
         IF (SELECT n FROM counter) = CONNECTION_ID() THEN \
         SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'not you'; END IF;",
    )
    .await;
    both_outcomes_stand(db).await;
}

async fn no_connection_loss_error_code_changes_an_outcome(db: Db) {
    // Servers and proxies report a lost connection with many different error codes. Raise each one in turn.
    before_each_outcome(
        &db,
        "n := nextval('counter'); IF n < 6 THEN RAISE EXCEPTION 'gone' USING ERRCODE = \
         (ARRAY['08006', '28P01', '57P04', '57P05', '25P03', '25P04'])[n + 1]; END IF;",
        "DECLARE code INT; UPDATE counter SET n = n + 1; \
         SET code = (SELECT ELT(n, 1047, 2013, 3101, 9001, 9002, 9006) FROM counter); \
         IF code IS NOT NULL THEN SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = code, MESSAGE_TEXT = 'gone'; END IF;",
    )
    .await;
    both_outcomes_stand(db).await;
}

/// Returns a relay that logs in with a dedicated role, the role's name, and the statements that disable and re-enable its login.
async fn relay_of_a_role(db: &Db, recorder: &Recorder) -> (RelayHandle, String, [String; 2]) {
    let name = format!("relay_{}", &Uuid::new_v4().simple().to_string()[..12]);
    match db {
        Db::Postgres(_) => {
            db.execute(&format!("CREATE ROLE {name} SUPERUSER LOGIN"))
                .await;
            let relay = relay!(db.as_role(&name), TASKS, recorder; lease(secs(600))).spawn();
            let logins = ["NOLOGIN", "LOGIN"].map(|login| format!("ALTER ROLE {name} {login}"));
            (relay, name, logins)
        }
        Db::Mysql(mysql) => {
            db.execute(&format!(
                "CREATE USER {name}@'%' IDENTIFIED BY ''; GRANT ALL ON *.* TO {name}@'%'"
            ))
            .await;
            let options = MySqlConnectOptions::clone(&mysql.pool.connect_options());
            // An empty password is the only one that MySQL takes without TLS.
            let options = options.username(&name);
            let pool =
                MySqlPoolOptions::new().connect_lazy_with(options.disable_statement_logging());
            let relay = Relay::builder("lab", &pool, &TASKS)
                .state(recorder.clone())
                .lease(secs(600));
            let relay = relay.build().await.expect("a relay").spawn();
            let logins = ["changed", ""]
                .map(|password| format!("ALTER USER {name}@'%' IDENTIFIED BY '{password}'"));
            (relay, name, logins)
        }
        Db::Sqlite(_) => panic!("SQLite has no roles"),
    }
}

async fn end_sessions_of(db: &Db, name: &str) {
    match db {
        Db::Mysql(_) => {
            for id in db.sessions(&format!("user = '{name}'")).await {
                db.execute(&format!("KILL {id}")).await;
            }
        }
        _ => {
            db.execute(&format!(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{name}'"
            ))
            .await;
        }
    }
}

async fn a_refused_login_changes_no_outcome(db: Db) {
    let gate = Gate::closed();
    let recorder = gated(&gate);
    let (relay, name, [refuse, admit]) = relay_of_a_role(&db, &recorder).await;
    let (handled, failed) = (
        db.publish(&Task::named("handled")).await.id,
        db.publish(&Task::named("fails")).await.id,
    );
    recorder.started(2).await;
    db.execute(&refuse).await;
    end_sessions_of(&db, &name).await;
    gate.open();
    let degraded = |health: &Health| *health != Health::Live;
    eventually(LONG, || async { relay.health() }, degraded).await;
    // Long enough for more than one try.
    tokio::time::sleep(secs(1)).await;
    db.execute(&admit).await;
    outcomes_stand(&db, handled, failed).await;
    relay.shutdown().await.expect("stops");
}

/// Runs a relay that polls rarely, disrupts its idle connections, and publishes. The relay must deliver as if nothing had happened.
async fn undisturbed<F: Future<Output = Proxy>>(
    db: Db,
    disturb: impl FnOnce(Db, Proxy) -> F + Send + 'static,
) {
    let db = db.reopened().await;
    let (far, proxy) = db.behind_a_proxy().await;
    // Other tests publish in this process, and would notify the relay.
    let outbox = db.outbox_builder().wake(false).build().expect("an outbox");
    // Waiting for a response to time out would outlast the test.
    let relay = relay!(far, TASKS, Recorder::succeeding();
        outbox(&outbox), poll_interval(secs(4)), lease(secs(600)), store_timeout(secs(120)))
    .spawn();
    let id = db.publish(&Task::named("before")).await.id;
    delivered(&db, id).await;
    // Halfway to its next poll.
    tokio::time::sleep(secs(2)).await;
    let _proxy = disturb(db.clone(), proxy).await;
    // Insert with plain SQL, so that the relay gets no notification before its poll.
    let id = insert(&db, "after", &[]).await;
    let gone = async || {
        assert_eq!(relay.health(), Health::Live);
        db.row(id).await
    };
    eventually(LONG, gone, Option::is_none).await;
    relay.shutdown().await.expect("stops");
}

async fn a_session_that_ends_while_idle_is_replaced_silently(db: Db) {
    let run = move || {
        undisturbed(db, |db, proxy| async move {
            db.end_other_sessions().await;
            proxy
        })
    };
    let ((), said) = trace::listened(run).await;
    assert_eq!(said, ["relay started", "relay stopped"]);
}

async fn a_connection_dropped_by_the_network_is_replaced_silently(db: Db) {
    let run = move || {
        undisturbed(db, |_, proxy| async move {
            proxy.swallow();
            proxy
        })
    };
    let ((), said) = trace::listened(run).await;
    assert_eq!(said, ["relay started", "relay stopped"]);
}

async fn a_recreated_table_is_served_again(db: Db) {
    let relay = relay!(db, TASKS, Recorder::succeeding()).spawn();
    let id = db.publish(&Task::named("before")).await.id;
    delivered(&db, id).await;
    let tables = "outbox, outbox_relays, outbox_subscribers, outbox_pauses, outbox_outages, outbox_settings, outbox_topics, \
                  outbox_lanes, outbox_schedules, outbox_locks, outbox_sources, outbox_received, outbox_traffic, \
                  outbox_discarded, outbox_journal, outbox_history";
    db.execute(&format!("DROP VIEW outbox_status; DROP TABLE {tables}"))
        .await;
    let degraded = |health: &Health| *health != Health::Live;
    eventually(LONG, || async { relay.health() }, degraded).await;
    each!(db, pool => outbox::migrate(pool).await).expect("migrates");
    let fresh = db.another_pool(1).await;
    fresh.publish(&Task::named("after")).await;
    all_delivered(&db).await;
    eventually(
        LONG,
        || async { relay.health() },
        |health| *health == Health::Live,
    )
    .await;
    relay.shutdown().await.expect("stops");
}

/// Runs a relay, applies `change` while it runs, and triggers every kind of claim. The relay must report no problem.
async fn unnoticed(db: Db, change: &'static str) {
    let run = move || async move {
        let db = db.reopened().await;
        let relay = relay!(db, TASKS, Recorder::succeeding()).spawn();
        let served = async || {
            // A session that has already run the table's trigger keeps the key's old type.
            let fresh = db.reopened().await;
            fresh.publish(&Task::named("due")).await;
            all_delivered(&db).await;
            insert_expired(&fresh, "expired").await;
            all_delivered(&db).await;
        };
        served().await;
        db.execute(change).await;
        served().await;
        served().await;
        assert_eq!(relay.health(), Health::Live);
        relay.shutdown().await.expect("stops");
    };
    let ((), said) = trace::listened(run).await;
    assert_eq!(said, ["relay started", "relay stopped"]);
}

async fn a_column_that_changes_its_type_stops_no_claim(db: Db) {
    let change = db.pick(
        "DROP VIEW outbox_status; ALTER TABLE outbox ALTER COLUMN key TYPE varchar(1000)",
        "ALTER TABLE outbox MODIFY COLUMN `key` varchar(500) CHARACTER SET utf8mb4",
        "of no use here",
    );
    unnoticed(db, change).await;
}

async fn statements_that_a_session_has_lost_are_prepared_again(db: Db) {
    // Simulates a failover behind a single address: the session continues, but has lost all its prepared statements.
    let forget = "CREATE FUNCTION forget() RETURNS trigger LANGUAGE plpgsql AS \
                  $$ BEGIN EXECUTE 'DEALLOCATE ALL'; RETURN NEW; END $$; \
                  CREATE TRIGGER forget BEFORE UPDATE ON outbox FOR EACH ROW EXECUTE FUNCTION forget()";
    unnoticed(db, forget).await;
}

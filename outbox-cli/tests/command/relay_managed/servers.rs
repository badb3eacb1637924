//! Servers that move, are read-only, have a pooler in session mode, or have a clock that steps back.

use std::process::Command;

use outbox_tests::{
    Db, Server, accounts, eventually, on_every_database,
    switchover::{Switchover, name, set_read_only},
    wait::{LONG, secs},
};

use super::{
    FORWARD, all_delivered, create_relay_role, deliver_one, listens, new_role_name, shows, start,
    url_as,
};
use crate::{
    relay::{hooks, topics},
    waiting,
};

on_every_database! {
    postgres: [a_relay_writes_nothing_to_a_read_only_copy],
    // These tests use dedicated servers or poolers.
    direct: [
        an_idle_relay_follows_a_switchover,
        a_relay_waits_while_its_server_is_read_only,
        a_read_only_default_of_the_role_is_overridden,
        a_pooler_in_session_mode_needs_no_flag,
        a_refused_startup_parameter_is_explained,
        a_pooler_in_transaction_mode_is_refused_by_the_name_of_the_flag,
        a_clock_that_steps_back_is_logged,
    ],
    mariadb: [an_idle_relay_follows_a_switchover, a_relay_waits_while_its_server_is_read_only],
}

async fn an_idle_relay_follows_a_switchover(db: Db) {
    let ((hooks, received), servers, role) =
        (hooks().await, Switchover::to(&db).await, new_role_name());
    for db in [&servers.old, &db] {
        create_relay_role(db, &role).await;
    }
    accounts::change(&servers.old, &["a"], 1..=5).await;
    let relay = start(
        &url_as(&servers.old.url_through(&servers.address), &role),
        &format!("{FORWARD}{hooks}"),
    );
    deliver_one(&servers.old).await;

    // The clients are dropped, and come back to the old server before the address changes.
    set_read_only(&servers.old, true).await;
    let before = servers.address.accepted();
    servers.address.cut();
    eventually(
        LONG,
        async || servers.address.accepted(),
        |now| *now > before + 3,
    )
    .await;
    servers.change_address();
    accounts::change(&db, &["a"], 6..=9).await;
    deliver_one(&db).await;
    waiting(&db, "lab.new", &db.ago(secs(1))).await;
    all_delivered(&db).await;
    shows(&relay, "/health", "\"live\"").await;
    relay.stop().await;

    let mut changes = received.lock().expect("not poisoned").clone();
    changes.retain(|(topic, _)| topic == "lab.account");
    assert!(changes.len() == 9 && changes.is_sorted(), "{changes:?}");
}

async fn a_relay_writes_nothing_to_a_read_only_copy(db: Db) {
    let (hooks, received) = hooks().await;
    waiting(&db, "lab.plain", &db.ago(secs(1))).await;
    accounts::change(&db, &["a"], 1..=2).await;
    set_read_only(&db, true).await;
    let contents = "SELECT sum(hashtext(query_to_xml('TABLE ' || tablename, true, true, '')::text)) FROM pg_tables WHERE schemaname = 'public'";
    let before = db.scalar(contents).await;
    let relay = crate::relay::Running::start(&db, &format!("{FORWARD}{hooks}"));
    shows(&relay, "/health", "`ignore_read_only`").await;
    shows(&relay, "/ready", "false").await;
    relay.stop().await;
    assert_eq!(
        (db.scalar(contents).await, topics(&received).len()),
        (before, 0)
    );

    let relay =
        crate::relay::Running::start(&db, &format!("ignore_read_only = true\n{FORWARD}{hooks}"));
    all_delivered(&db).await;
    relay.stop().await;
}

async fn a_relay_waits_while_its_server_is_read_only(db: Db) {
    let ((hooks, _), server) = (hooks().await, Server::like(&db));
    let db = Db::on(&server).await;
    create_relay_role(&db, "courier").await;
    let relay = start(&url_as(&db.url(), "courier"), &format!("{FORWARD}{hooks}"));
    deliver_one(&db).await;
    let waits = async |is_on| {
        shows(
            &relay,
            "/health",
            if is_on {
                "is set read-only by"
            } else {
                "\"live\""
            },
        )
        .await;
        shows(&relay, "/ready", if is_on { "false" } else { "true" }).await;
    };
    if let Db::Postgres(_) = db {
        for is_on in [true, false] {
            db.execute(&format!(
                "ALTER SYSTEM SET default_transaction_read_only = {is_on}"
            ))
            .await;
            db.execute("SELECT pg_reload_conf()").await;
            waits(is_on).await;
        }
    }
    // On Postgres, this setting does not reach the sessions that are open.
    for is_on in [true, false] {
        set_read_only(&db, is_on).await;
        waits(is_on).await;
    }
    deliver_one(&db.reopened().await).await;
    relay.stop().await;
}

async fn a_read_only_default_of_the_role_is_overridden(db: Db) {
    let ((hooks, _), role) = (hooks().await, new_role_name());
    create_relay_role(&db, &role).await;
    db.execute(&format!(
        "ALTER ROLE {role} SET default_transaction_read_only = on"
    ))
    .await;
    let relay = start(&url_as(&db.url(), &role), &format!("{FORWARD}{hooks}"));
    deliver_one(&db).await;
    relay.stop().await;
}

/// A private PgBouncer.
struct Pooler {
    folder: tempfile::TempDir,
    url: String,
}

const POOLER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/pooler");

impl Pooler {
    fn start(db: &Db, settings: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let started = Command::new(POOLER)
            .arg("start")
            .arg(folder.path())
            .arg(db.url())
            .args(settings)
            .output()
            .expect("runs");
        assert!(started.status.success(), "{started:?}");
        let url = format!(
            "postgres://postgres@127.0.0.1:{}/{}",
            String::from_utf8_lossy(&started.stdout).trim(),
            name(db)
        );
        Self { folder, url }
    }
}

impl Drop for Pooler {
    fn drop(&mut self) {
        let _ = Command::new(POOLER)
            .arg("stop")
            .arg(self.folder.path())
            .status();
    }
}

const DROPS_OPTIONS: &str = "ignore_startup_parameters=extra_float_digits,options";

async fn a_pooler_in_session_mode_needs_no_flag(db: Db) {
    let (hooks, _) = hooks().await;
    db.execute(
        "CREATE FUNCTION tuned() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ASSERT current_setting('enable_seqscan') = 'off'; RETURN NULL; END $$; \
         CREATE TRIGGER tuned AFTER DELETE ON outbox EXECUTE FUNCTION tuned()",
    ).await;
    for options in [
        DROPS_OPTIONS,
        "ignore_startup_parameters=extra_float_digits",
    ] {
        let pooler = Pooler::start(&db, &["pool_mode=session", options]);
        let relay = start(&pooler.url, &format!("{FORWARD}{hooks}"));
        deliver_one(&db).await;
        listens(&db).await;
        shows(&relay, "/health", "\"live\"").await;
        relay.stop().await;
    }
}

async fn a_refused_startup_parameter_is_explained(db: Db) {
    let pooler = Pooler::start(&db, &["pool_mode=session"]);
    for (command, code) in [("stats", 1), ("doctor", 4)] {
        let args = [command, "--database", &pooler.url];
        let ran = crate::run_with(crate::bare(&args), &args, "").await;
        let shown = ran.shown();
        assert!(
            ran.code == code && shown.contains("ignore_startup_parameters"),
            "{shown}"
        );
    }
}

async fn a_pooler_in_transaction_mode_is_refused_by_the_name_of_the_flag(db: Db) {
    let (hooks, _) = hooks().await;
    // A quiet pooler like this gives a client the same session every time.
    let pooler = Pooler::start(&db, &["server_round_robin=0", DROPS_OPTIONS]);
    let pool = sqlx::PgPool::connect_lazy(&pooler.url).expect("a URL");
    let builder = outbox::Relay::builder("lab", &pool, &outbox_tests::recorder::TASKS)
        .state(outbox_tests::Recorder::succeeding());
    assert!(
        builder
            .build()
            .await
            .expect_err("its sessions are shared")
            .is_config()
    );
    let changed = "SELECT 1 WHERE current_setting('enable_seqscan') = 'off'";
    assert!(
        sqlx::raw_sql(changed)
            .fetch_all(&pool)
            .await
            .expect("answers")
            .is_empty()
    );

    let config = crate::relay::config(&format!("[relay]\nlisten = false\n{FORWARD}{hooks}"));
    let args = [
        "relay",
        "--config",
        config.path().to_str().expect("a path"),
        "--database",
        &pooler.url,
    ];
    let ran = crate::run_with(crate::bare(&args), &args, "").await;
    assert!(
        ran.code != 0 && ran.err.contains("--pooler") && !ran.err.contains("Outbox::"),
        "{}",
        ran.shown()
    );
}

async fn a_clock_that_steps_back_is_logged(db: Db) {
    let (hooks, _) = hooks().await;
    // The relay's sessions find this function before the server's own.
    let clock = |seconds: u32| {
        format!(
            "CREATE OR REPLACE FUNCTION public.statement_timestamp() RETURNS timestamptz STABLE LANGUAGE sql \
             RETURN pg_catalog.statement_timestamp() - interval '{seconds} s'"
        )
    };
    db.execute(&format!(
        "{}; ALTER DATABASE {} SET search_path = public, pg_catalog",
        clock(0),
        name(&db)
    ))
    .await;
    let relay = start(&db.url(), &format!("{FORWARD}{hooks}"));
    // A starting relay also updates its entry between two heartbeats.
    for seconds in [60; 3] {
        eventually(
            LONG,
            || db.execute("DELETE FROM outbox_relays"),
            |heartbeats| *heartbeats == 1,
        )
        .await;
        db.execute(&clock(seconds)).await;
    }
    let log = relay.stop().await;
    assert_eq!(log.matches("clock has stepped back").count(), 1, "{log}");
}

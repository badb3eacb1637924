//! `outbox doctor`.

use outbox_tests::{
    Db, Recorder, Server, on_every_database,
    recorder::TASKS,
    roles::TestRole,
    try_relay,
    wait::{LONG, eventually},
};
use serde_json::Value;

use crate::{
    bare,
    grants::{granted, run},
    run_with,
};

on_every_database! {
    unpooled: [missing_and_outdated_tables_are_errors, dropped_tables_are_named],
    // The pooler connects with a single role.
    direct: [
        missing_and_excess_privileges_are_reported_with_their_fix,
        the_columns_of_a_publisher_are_checked,
        a_closed_schema_and_missing_policies_are_reported_with_their_fix,
        grants_to_public_roles_are_errors,
        memberships_of_public_roles_are_errors,
        the_privilege_to_truncate_is_reported,
        tables_that_an_upgrade_left_open_are_reported,
        a_connection_limit_is_reported,
        a_pooler_is_an_error_unless_it_is_declared,
        a_read_only_database_and_a_standby_are_examined,
        engines_that_imitate_postgres_are_refused_by_name,
    ],
    mariadb: [
        missing_and_excess_privileges_are_reported_with_their_fix,
        the_columns_of_a_publisher_are_checked,
        a_connection_limit_is_reported,
        the_privilege_to_truncate_is_reported,
        sessions_are_counted_whatever_their_statements_contain,
        a_read_only_server_with_an_anonymous_account_is_examined,
        a_read_only_mysql_database_is_an_error,
        an_engine_that_imitates_mysql_is_refused_by_its_version,
    ],
    sqlite: [a_read_only_file_is_an_error],
}

#[derive(Debug)]
struct Findings(Vec<Value>);

/// Runs the doctor, and checks that its exit code agrees with its findings.
async fn examine(url: &str, args: &str) -> Findings {
    let args = Vec::from_iter(
        ["doctor", "--json"]
            .into_iter()
            .chain(args.split_whitespace()),
    );
    let mut command = bare(&args);
    command.env("DATABASE_URL", url);
    let ran = run_with(command, &args, "").await;
    let report: Value =
        serde_json::from_str(&ran.out).unwrap_or_else(|_| panic!("{}", ran.shown()));
    let mut findings = report["findings"].as_array().expect("a list").clone();
    let is_ok = findings
        .iter()
        .all(|finding| finding["severity"] == "warning");
    assert_eq!(
        (ran.code, &report["ok"]),
        (if is_ok { 0 } else { 4 }, &is_ok.into())
    );
    // Other tests use the same server's connections.
    findings.retain(|finding| !finding.to_string().contains("max_connections"));
    Findings(findings)
}

impl Findings {
    /// Asserts the severity and the check of every finding.
    #[track_caller]
    fn are(&self, expected: &[&str]) -> &Self {
        let name = |finding: &Value| {
            format!("{} {}", finding["severity"], finding["check"]).replace('"', "")
        };
        let mut found = Vec::from_iter(self.0.iter().map(name));
        found.dedup();
        assert_eq!(found, expected, "{self:#?}");
        self
    }

    #[track_caller]
    fn mention(&self, text: &str) -> &Self {
        assert!(
            self.0
                .iter()
                .any(|finding| finding.to_string().contains(text)),
            "{text}: {self:#?}"
        );
        self
    }

    async fn fix(&self, owner: &Db) {
        for statement in self
            .0
            .iter()
            .flat_map(|finding| finding["sql"].as_array().expect("a list"))
        {
            owner
                .execute(statement.as_str().expect("a statement"))
                .await;
        }
    }
}

async fn missing_and_outdated_tables_are_errors(db: Db) {
    let missing = examine(&db.url(), "--table other").await;
    missing
        .are(&["error tables"])
        .mention("`outbox --table other migrate`");
    db.execute("DELETE FROM outbox_history WHERE version > 11")
        .await;
    examine(&db.url(), "").await.mention("format 11");
}

async fn dropped_tables_are_named(db: Db) {
    db.execute("DROP TABLE outbox_topics; DROP TABLE outbox_schedules")
        .await;
    let prefix = db.pick("public.", "", "");
    let names = format!("{prefix}outbox_schedules, {prefix}outbox_topics;");
    for line in ["migrate --check", "migrate"] {
        let ran = run(&db, line).await;
        assert!(ran.fails(1).contains(&names), "{}", ran.shown());
    }
    let found = examine(&db.url(), "").await;
    assert_eq!(found.mention("outbox_topics").0[0]["check"], "tables");
}

async fn memberships_of_public_roles_are_errors(_: Db) {
    // Roles belong to the whole server.
    let server = Server::started();
    let db = Db::on(&server).await;
    let url = granted(&db, "auditor").await.db.url();
    db.execute(r#"CREATE ROLE anon; CREATE ROLE "Staff"; CREATE ROLE keeper; ALTER TABLE outbox OWNER TO keeper"#).await;
    for sql in [
        "GRANT pg_read_all_data TO anon",
        r#"GRANT pg_write_all_data TO "Staff"; GRANT "Staff" TO anon"#,
        "GRANT keeper TO anon",
    ] {
        db.execute(sql).await;
        let found = examine(&url, "auditor").await;
        found.are(&["error open_tables"]).mention("anon");
        assert!(run(&db, "migrate --check").await.err.contains("anon"));
        found.fix(&db).await;
        examine(&url, "auditor").await.are(&[]);
    }
}

async fn the_privilege_to_truncate_is_reported(db: Db) {
    let role = granted(&db, "relay").await;
    let privilege = db.pick("TRUNCATE", "DROP", "");
    db.execute(&format!(
        "GRANT {privilege} ON outbox_journal TO {}",
        role.grantee
    ))
    .await;
    examine(&role.db.url(), "")
        .await
        .are(&["warning excess_privileges"])
        .fix(&db)
        .await;
    examine(&role.db.url(), "").await.are(&[]);
}

async fn a_read_only_mysql_database_is_an_error(db: Db) {
    let relay = granted(&db, "relay").await.db;
    // Only MySQL 8.0.22 and later have this option.
    let has_option = db.scalar("SELECT 0 /*!80022 + 1 */").await == 1;
    db.execute("/*!80022 ALTER DATABASE READ ONLY = 1 */").await;
    let found = examine(&relay.url(), "").await;
    let checked = run(&relay, "migrate --check").await;
    db.execute("/*!80022 ALTER DATABASE READ ONLY = 0 */").await;
    found.are(has_option.then_some("error read_only").as_slice());
    assert_eq!(checked.err.contains("read-only"), has_option);
}

async fn missing_and_excess_privileges_are_reported_with_their_fix(db: Db) {
    let TestRole {
        grantee, db: relay, ..
    } = granted(&db, "relay").await;
    examine(&relay.url(), "").await.are(&[]);
    db.execute(&format!("REVOKE INSERT ON outbox_traffic FROM {grantee}; GRANT DELETE ON outbox_journal TO {grantee}")).await;
    let ran = run(&relay, "doctor").await;
    for text in [
        "warning [missing_privileges]: ",
        "\n    GRANT INSERT ON ",
        "\n0 errors, ",
    ] {
        assert!(ran.ok().contains(text), "{}", ran.shown());
    }
    assert_eq!(run(&relay, "doctor --strict").await.code, 4);
    db.execute(&format!("REVOKE SELECT ON outbox_history FROM {grantee}"))
        .await;
    let found = examine(&relay.url(), "").await;
    found.are(&[
        "error missing_privileges",
        "warning missing_privileges",
        "warning excess_privileges",
    ]);
    found.fix(&db).await;
    examine(&relay.url(), "").await.are(&[]);
    let as_owner = examine(&db.url(), "").await;
    as_owner
        .are(&["warning excess_privileges"])
        .mention("every table");
}

async fn the_columns_of_a_publisher_are_checked(db: Db) {
    let TestRole {
        grantee,
        db: publisher,
        ..
    } = granted(&db, "publisher").await;
    let url = publisher.url();
    examine(&url, "publisher").await.are(&[]);
    for (change, expected, mentioned) in [
        (
            "REVOKE SELECT (state) ON outbox FROM",
            "error missing_privileges",
            "state",
        ),
        (
            "GRANT SELECT (payload) ON outbox TO",
            "warning excess_privileges",
            "payload",
        ),
        (
            "GRANT UPDATE ON outbox TO",
            "warning excess_privileges",
            "REVOKE UPDATE ON",
        ),
        (
            "GRANT SELECT ON outbox TO",
            "warning excess_privileges",
            "REVOKE SELECT ON",
        ),
    ] {
        db.execute(&format!("{change} {grantee}")).await;
        let found = examine(&url, "publisher").await;
        found.are(&[expected]).mention(mentioned).fix(&db).await;
        examine(&url, "publisher").await.are(&[]);
    }
}

async fn a_closed_schema_and_missing_policies_are_reported_with_their_fix(db: Db) {
    const TABLE: &str = "--table My-Schema.Événements";
    run(&db, &format!("migrate {TABLE}")).await.ok();
    let printed = granted(&db, &format!("relay {TABLE}")).await;
    examine(&printed.db.url(), TABLE).await.are(&[]);
    let url = TestRole::new(&db).await.db.url();
    examine(&url, TABLE).await.mention("USAGE").fix(&db).await;
    db.execute(r#"ALTER TABLE "My-Schema"."Événements_history" ENABLE ROW LEVEL SECURITY"#)
        .await;
    examine(&url, TABLE)
        .await
        .are(&["error row_security"])
        .fix(&db)
        .await;
    examine(&url, TABLE).await.are(&[]);
    db.execute(r#"CREATE TABLE child () INHERITS ("My-Schema"."Événements")"#)
        .await;
    examine(&url, TABLE)
        .await
        .are(&["error tables"])
        .mention("child tables");
}

async fn grants_to_public_roles_are_errors(db: Db) {
    db.execute(
        "DO $$ BEGIN CREATE ROLE anon; EXCEPTION WHEN duplicate_object OR unique_violation THEN END $$; \
         GRANT ALL ON ALL TABLES IN SCHEMA public TO anon",
    )
    .await;
    let url = granted(&db, "auditor").await.db.url();
    assert_eq!(run(&db, "doctor").await.code, 4);
    examine(&url, "auditor")
        .await
        .mention("anon")
        .fix(&db)
        .await;
    examine(&url, "auditor").await.are(&[]);

    let group = TestRole::new(&db).await.grantee;
    for (sql, expected) in [
        (
            "GRANT SELECT (version) ON outbox TO PUBLIC",
            "error open_tables",
        ),
        (
            &format!("GRANT {group} TO anon; GRANT INSERT ON outbox TO {group}"),
            "error open_tables",
        ),
        (
            "GRANT ALL ON outbox TO anon; ALTER TABLE outbox ENABLE ROW LEVEL SECURITY",
            "warning open_tables",
        ),
        (
            "GRANT ALL ON outbox TO anon; CREATE POLICY everyone ON outbox USING (true)",
            "error open_tables",
        ),
    ] {
        db.execute(sql).await;
        examine(&url, "auditor")
            .await
            .are(&[expected])
            .fix(&db)
            .await;
        examine(&url, "auditor").await.are(&[]);
    }
}

/// The numbered migrations alone do not protect the tables that they create.
async fn tables_that_an_upgrade_left_open_are_reported(db: Db) {
    let role = TestRole::new(&db).await.grantee;
    for lockdown in [
        &format!("REVOKE ALL ON ALL TABLES IN SCHEMA public FROM {role}"),
        "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY",
    ] {
        let db = db.empty().await;
        db.execute(&format!(
            "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO {role}"
        ))
        .await;
        for script in outbox_tests::tables::bare_scripts(&db) {
            db.execute(&script.sql).await;
            if script.version == 6 {
                db.execute(lockdown).await;
            }
        }
        let url = granted(&db, "auditor").await.db.url();
        let found = examine(&url, "auditor").await;
        found
            .are(&["warning open_tables"])
            .mention(&role)
            .mention("outbox_sources");
        found.fix(&db).await;
        examine(&url, "auditor").await.are(&[]);
        db.remove().await;
    }
}

async fn a_connection_limit_is_reported(db: Db) {
    let role = granted(&db, "relay").await;
    let setting = db.pick("CONNECTION LIMIT", "MAX_USER_CONNECTIONS", "");
    for (limit, expected) in [(2, "error connections"), (9, "warning connections")] {
        db.execute(&format!(
            "ALTER USER {} WITH {setting} {limit}",
            role.grantee
        ))
        .await;
        examine(&role.db.url(), "")
            .await
            .are(&[expected])
            .mention(setting);
    }
}

async fn sessions_are_counted_whatever_their_statements_contain(db: Db) {
    let role = granted(&db, "relay").await;
    db.execute(&format!(
        "ALTER USER {} WITH MAX_USER_CONNECTIONS 9",
        role.grantee
    ))
    .await;
    let examined = async {
        let is_running =
            || db.scalar("SELECT CAST(IS_USED_LOCK(DATABASE()) IS NOT NULL AS SIGNED)");
        eventually(LONG, is_running, |answer| *answer == 1).await;
        examine(&role.db.url(), "").await
    };
    let found = tokio::select! {
        _ = role.db.execute("SELECT '😀' AS emoji, GET_LOCK(DATABASE(), 0), SLEEP(120)") => panic!("the statement ended early"),
        found = examined => found,
    };
    let problem = found.are(&["warning connections"]).0[0]["problem"].to_string();
    // The test's pool and the doctor's may each have a spare connection.
    assert!(
        (1..=3).any(|used| problem.contains(&format!("with {used} in use"))),
        "{problem}"
    );
}

async fn a_pooler_is_an_error_unless_it_is_declared(db: Db) {
    let url = db.through_the_pooler().pool_url();
    let undeclared = examine(&url, "").await;
    assert_eq!(undeclared.mention("--pooler").0[0]["check"], "pooler");
    examine(&url, "--pooler")
        .await
        .are(&["warning excess_privileges"]);
}

/// Creates a relay's role that lacks one privilege, which shows whether the doctor continues after another finding.
async fn incomplete_relay(db: &Db) -> Db {
    let role = granted(db, "relay").await;
    db.execute(&format!("REVOKE DELETE ON outbox FROM {}", role.grantee))
        .await;
    role.db
}

const READ_ONLY: &[&str] = &["error read_only", "error missing_privileges"];

async fn a_read_only_database_and_a_standby_are_examined(_: Db) {
    let server = Server::started();
    let db = Db::on(&server).await;
    let relay = incomplete_relay(&db).await;
    let standby = Server::replica_of(server.port());
    examine(&standby.copy_of(&relay).await.url(), "")
        .await
        .are(READ_ONLY);
    db.execute(
        "DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET default_transaction_read_only = on', current_database()); END $$",
    )
    .await;
    examine(&relay.url(), "")
        .await
        .are(READ_ONLY)
        .mention("default_transaction_read_only");
}

async fn a_read_only_server_with_an_anonymous_account_is_examined(_: Db) {
    let server = Server::mariadb(&[]);
    let db = Db::on(&server).await;
    let relay = incomplete_relay(&db).await;
    db.execute(
        "CREATE USER ''@'192.0.2.1'; GRANT INSERT ON outbox TO ''@'192.0.2.1'; GRANT SELECT ON * TO ''@'192.0.2.1'",
    )
    .await;
    let open = examine(&db.url(), "").await;
    open.are(&["error open_tables", "warning excess_privileges"])
        .fix(&db)
        .await;
    examine(&db.url(), "")
        .await
        .are(&["warning excess_privileges"]);
    db.execute("SET GLOBAL read_only = ON, GLOBAL max_connections = 10")
        .await;
    examine(&relay.url(), "")
        .await
        .are(READ_ONLY)
        .mention("GRANT DELETE ON `outbox` TO");
    let ran = run(&relay, "doctor").await;
    assert!(
        ran.out.contains("max_connections allows 10"),
        "{}",
        ran.shown()
    );
}

async fn a_read_only_file_is_an_error(db: Db) {
    run(&db, "doctor --strict")
        .await
        .has("IMMEDIATE")
        .has("\nno problems found\n");
    examine(&format!("{}?mode=ro", db.url()), "")
        .await
        .are(&["error read_only"]);
}

async fn is_refused_as(db: &Db, engine: &str) {
    let name = format!("the server is {engine},");
    examine(&db.url(), "")
        .await
        .are(&["error engine"])
        .mention(&name);
    for line in ["migrate", "migrate --check"] {
        let ran = run(db, line).await;
        assert!(ran.err.contains(&name), "{}", ran.shown());
    }
    let error = try_relay!(db, TASKS, Recorder::succeeding()).expect_err("the relay is refused");
    assert!(
        error.is_config() && error.to_string().contains(&name),
        "{error}"
    );
}

/// The server is Postgres, with a function that hides the built-in `version()`.
async fn engines_that_imitate_postgres_are_refused_by_name(db: Db) {
    let role = granted(&db, "relay").await;
    db.execute(&format!(
        "ALTER ROLE {} SET search_path = public, pg_catalog",
        role.grantee
    ))
    .await;
    for (version, engine) in [
        (
            "CockroachDB CCL v24.3.0 (x86_64-pc-linux-gnu)",
            "CockroachDB",
        ),
        (
            "PostgreSQL 15.2-YB-2.25.0.0-b0 on x86_64-pc-linux-gnu",
            "YugabyteDB",
        ),
        ("PostgreSQL 13.9 on x86_64-pc-linux-gnu", "Postgres 13"),
    ] {
        db.execute(&format!(
            "CREATE OR REPLACE FUNCTION public.version() RETURNS text RETURN '{version}'"
        ))
        .await;
        is_refused_as(&role.db, engine).await;
    }
}

/// The server is MariaDB, which can report any version.
async fn an_engine_that_imitates_mysql_is_refused_by_its_version(_: Db) {
    let server = Server::mariadb(&["version=8.0.30-Vitess"]);
    is_refused_as(
        &Db::open(&format!("{}/mysql", server.url())).await,
        "Vitess",
    )
    .await;
}

//! `outbox migrate --print --for TOOL`, with sqlx and psql. The module `migration_tools` has the other tools.

use outbox_tests::{
    Db, each, on_every_database,
    tables::{Owned, assert_same_tables},
    wait::{LONG, within},
};

use crate::{Ran, outbox, program, run_with};

on_every_database! {
    unpooled: [the_scripts_fit_sqlx, contradictory_arguments_are_refused],
    // The pooler uses one role for all connections.
    direct: [
        the_scripts_fit_psql,
        psql_stops_at_a_lock_timeout_and_leaves_no_gap,
        a_later_failure_rolls_the_install_back,
        later_statements_keep_their_lock_timeout,
        an_upgrade_outlasts_the_timeout_of_the_role,
        the_owner_of_a_schema_needs_no_privilege_on_the_database,
    ],
    mariadb: [an_open_reader_makes_the_script_time_out],
}

/// Installs and upgrades the tables as an ordinary role. `apply` runs the printed text as the tool's migration number n.
pub(crate) async fn fits(db: &Db, tool: &str, apply: impl AsyncFn(&Db, usize, &str)) {
    let new = [&[][..], &["--inbox"]];
    let old = [
        &["--from", "2", "--to", "7"][..],
        &["--from", "7"],
        &["--end-transition"],
    ];
    for (format, steps, is_current_after) in [(0, &new[..], 0), (2, &old[..], 1)] {
        let mut owned = Owned::of_format(db, format).await;
        // Flyway needs this for its own history.
        owned.grant_on_mysql("INDEX").await;
        for (n, args) in steps.iter().enumerate() {
            apply(&owned.db, n + 1, &printed(db, tool, args).await).await;
            if n == 0 {
                let encoded = "INSERT INTO outbox (topic, payload, headers) VALUES ('a', '{}', '{\"outbox-expires\":\"never\"}')";
                owned.db.execute(encoded).await;
            }
            if n == is_current_after {
                assert_same_tables(&owned.admin, db).await;
                assert_eq!(
                    owned.db.count("on_expiry = 'deliver'").await,
                    i64::from(format > 0)
                );
            }
        }
        let history = "SELECT count(*) FROM outbox_history";
        assert_eq!(owned.db.scalar(history).await, db.scalar(history).await);
        owned.remove().await;
    }
}

async fn printed(db: &Db, tool: &str, args: &[&str]) -> String {
    let args = [&["migrate", "--print", "--for", tool], args].concat();
    outbox(db, &args).await.ok().to_owned()
}

async fn psql(db: &Db, options: &[&str], sql: &str) -> Ran {
    let url = db.url();
    let args = [options, &["--no-psqlrc", "--quiet", "--file=-", &url]].concat();
    within(LONG, run_with(program("psql", &args), &args, sql)).await
}

async fn sqlx_migrate(db: &Db, n: usize, sql: &str) -> Result<(), sqlx::migrate::MigrateError> {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::write(folder.path().join(format!("{n}_outbox.sql")), sql).expect("writes");
    let mut migrator = sqlx::migrate::Migrator::new(folder.path()).await?;
    migrator.set_ignore_missing(true);
    each!(db, pool => migrator.run(pool).await)
}

async fn the_scripts_fit_psql(db: Db) {
    fits(&db, "psql", async |db, _, sql| {
        psql(db, &[], sql).await.ok();
    })
    .await;
}

async fn the_scripts_fit_sqlx(db: Db) {
    fits(&db, "sqlx", async |db, n, sql| {
        sqlx_migrate(db, n, sql).await.expect("migrates")
    })
    .await;
}

async fn psql_stops_at_a_lock_timeout_and_leaves_no_gap(db: Db) {
    let old = Owned::of_format(&db, 7).await;
    let sql = printed(&db, "psql", &["--from", "7"]).await;
    let mut reader = old.db.begin().await;
    reader.execute("SELECT count(*) FROM outbox").await;
    let ran = psql(&old.db, &[], &sql).await;
    assert!(
        ran.code != 0 && ran.err.contains("lock timeout"),
        "{}",
        ran.shown()
    );
    assert_eq!(
        old.db.scalar("SELECT count(*) FROM outbox_history").await,
        7
    );
    reader.rollback().await;
    psql(&old.db, &[], &sql).await.ok();
    outbox(&old.db, &["migrate", "--check"]).await.ok();
    old.remove().await;
}

async fn an_open_reader_makes_the_script_time_out(db: Db) {
    let old = Owned::of_format(&db, 2).await;
    let sql = printed(&db, "sqlx", &["--from", "2"]).await;
    let mut reader = old.db.begin().await;
    reader.execute("SELECT count(*) FROM outbox").await;
    let error = within(LONG, sqlx_migrate(&old.db, 1, &sql))
        .await
        .expect_err("times out");
    assert!(error.to_string().contains("Lock wait timeout"), "{error}");
    reader.rollback().await;
    old.db.execute(&sql).await;
    outbox(&old.db, &["migrate", "--check"]).await.ok();
    old.remove().await;
}

async fn a_later_failure_rolls_the_install_back(db: Db) {
    let new = Owned::like(&db).await;
    let sql = printed(&db, "plain", &[]).await;
    let options = ["--single-transaction", "--set=ON_ERROR_STOP=1"];
    let failed = psql(&new.db, &options, &format!("{sql}SELECT 1 / 0;")).await;
    assert!(
        failed.err.contains("division by zero"),
        "{}",
        failed.shown()
    );
    psql(&new.db, &options, &sql).await.ok();
    new.remove().await;
}

async fn later_statements_keep_their_lock_timeout(db: Db) {
    let old = Owned::of_format(&db, 11).await;
    let sql = printed(&db, "plain", &["--from", "11"]).await;
    let sql = format!("BEGIN; SET LOCAL lock_timeout = '77s';\n{sql}SHOW lock_timeout;");
    let ran = psql(&old.db, &[], &sql).await;
    assert!(ran.ok().contains("77s"), "{}", ran.shown());
    old.remove().await;
}

async fn an_upgrade_outlasts_the_timeout_of_the_role(db: Db) {
    let old = Owned::of_format(&db, 7).await;
    // A trigger that sleeps stands for a large table.
    old.db.execute(
        "INSERT INTO outbox (topic, payload) VALUES ('a/07', '{}'); \
         CREATE FUNCTION slowly() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(3); RETURN NEW; END $$; \
         CREATE TRIGGER slowly BEFORE UPDATE OF topic ON outbox FOR EACH ROW EXECUTE FUNCTION slowly()",
    ).await;
    db.execute(&format!(
        "ALTER ROLE {} SET statement_timeout = '2s'",
        old.role
    ))
    .await;
    outbox(&old.db, &["migrate"]).await.ok();
    assert_eq!(old.admin.count("lane = 8").await, 1);
    old.remove().await;
}

async fn the_owner_of_a_schema_needs_no_privilege_on_the_database(db: Db) {
    let new = Owned::like(&db).await;
    new.admin
        .execute(&format!(
            "CREATE SCHEMA \"My-App\" AUTHORIZATION {}",
            new.role
        ))
        .await;
    let table = "--table=My-App.order";
    psql(&new.db, &[], &printed(&db, "psql", &[table]).await)
        .await
        .ok();
    outbox(&new.db, &["migrate", "--check", table]).await.ok();
    new.remove().await;
}

async fn contradictory_arguments_are_refused(db: Db) {
    for (args, code, text) in [
        ("--for sqlx", 2, "--print"),
        ("--print", 2, "--for"),
        ("--end-transition", 2, "--for"),
        ("--take-over events", 2, "--for"),
        ("--print --from 6 --to 7", 2, "--for"),
        (
            "--print --for sqlx --to 7",
            2,
            "no upgrade from table format 0",
        ),
        ("--print --for sqlx --from 7 --to 7", 2, "a later one"),
        (
            "--print --for sqlx --from 7 --to 4294967295",
            2,
            "a later one",
        ),
        (
            "--print --for sqlx --from 4294967295",
            3,
            "no table format after",
        ),
        ("--print --for plain --take-over outbox", 2, "--table"),
        (
            "--print --for psql --database sqlite://a.db",
            2,
            "--for plain",
        ),
    ] {
        let ran = outbox(
            &db,
            &Vec::from_iter(["migrate"].into_iter().chain(args.split(' '))),
        )
        .await;
        assert!(ran.fails(code).contains(text), "{}", ran.shown());
    }
}

//! An upgrade gives the tables that it creates the protection of the existing ones.

use outbox::operator::TableChange;
use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{TASKS, Task},
    relay,
    tables::{Owned, scripts},
};

use super::upgrades::{run, run_by_client, script, upgrade};
use crate::support::{all_delivered, drained};

on_every_database! {
    // The pooler uses one role for all connections.
    direct: [revoked_default_privileges_stay_revoked, row_security_covers_the_new_tables],
}

const REVOKE: &str = "REVOKE ALL ON %1$I FROM {anon}, PUBLIC";
const SECURE: &str =
    "ALTER TABLE %1$I ENABLE ROW LEVEL SECURITY; CREATE POLICY app ON %1$I TO {app} USING (true)";

#[derive(Debug, Clone, Copy)]
enum By {
    Library,
    ToolScripts,
}

/// Locks down each table of an older format, and upgrades. `is_open` is a condition on `pg_class`, which no relation may meet.
async fn upgrade_stays_closed(db: &Db, lockdown: &str, is_open: &str) {
    let all = scripts(db, "outbox");
    for (from, by) in [
        (1, By::Library),
        (6, By::Library),
        (2, By::ToolScripts),
        (6, By::ToolScripts),
    ] {
        let owned = Owned::like(db).await;
        let Owned { admin, db, role } = &owned;
        let (app, anon) = (format!("{role}_app"), format!("\"{role} Anon;\""));
        let named = |sql: &str| sql.replace("{app}", &app).replace("{anon}", &anon);
        admin
            .execute(&named("CREATE ROLE {app} LOGIN; CREATE ROLE {anon}"))
            .await;
        db.execute(&named(
            "ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO {app}, {anon};
             ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC; ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO {anon}",
        ))
        .await;
        run(db, &all[..from as usize]).await;
        db.execute(&format!(
            "DO $$ DECLARE t name; BEGIN FOR t IN SELECT tablename FROM pg_tables WHERE schemaname = 'public' \
             LOOP EXECUTE format('{}', t); END LOOP; END $$",
            named(lockdown)
        ))
        .await;
        let open = format!(
            "SELECT count(*) FROM pg_class, to_regrole('{anon}') AS anon WHERE relname LIKE 'outbox%' AND ({is_open})"
        );
        match by {
            By::Library => upgrade(db).await,
            By::ToolScripts => {
                for to in all[from as usize..].iter().map(|script| script.version) {
                    run_by_client(db, &script(db, TableChange::Upgrade { to })).expect("upgrades");
                    assert_eq!(db.scalar(&open).await, 0, "in format {to}");
                }
            }
        }
        assert_eq!(db.scalar(&open).await, 0, "from {from} by {by:?}");

        let as_app = admin.as_role(&app);
        as_app.publish(&Task::named("still works")).await;
        drained(&relay!(as_app, TASKS, Recorder::succeeding())).await;
        all_delivered(db).await;
        admin
            .execute(&format!(
                "BEGIN; SET LOCAL ROLE {app}; INSERT INTO outbox_sources (name) VALUES ('a'); \
             INSERT INTO outbox_traffic (minute, topic) VALUES (now(), 'a'); COMMIT"
            ))
            .await;
        owned.remove().await;
    }
}

async fn revoked_default_privileges_stay_revoked(db: Db) {
    let is_open = "EXISTS (SELECT FROM aclexplode(relacl) WHERE grantee IN (0, anon::oid))";
    upgrade_stays_closed(&db, REVOKE, is_open).await;
}

async fn row_security_covers_the_new_tables(db: Db) {
    // The view's only option is `security_invoker`.
    let is_open = "CASE relkind WHEN 'r' THEN NOT relrowsecurity WHEN 'S' THEN has_sequence_privilege(anon, oid, 'UPDATE') \
                   WHEN 'v' THEN reloptions IS NULL AND has_table_privilege(anon, oid, 'SELECT') END";
    upgrade_stays_closed(&db, SECURE, is_open).await;
}

//! `outbox grants`.

use outbox_tests::{Db, on_every_database, roles::TestRole};
use uuid::Uuid;

use crate::{Ran, bare, outbox, run_with, settled, waiting};

on_every_database! {
    // The pooler connects with a single role.
    direct: [each_kind_of_role_can_run_its_commands_and_no_others, a_role_name_stays_text],
    mariadb: [each_kind_of_role_can_run_its_commands_and_no_others, a_role_name_stays_text],
}

pub(crate) async fn run(db: &Db, line: &str) -> Ran {
    outbox(db, &Vec::from_iter(line.split_whitespace())).await
}

/// Creates a role with the grants that the command prints for these arguments.
pub(crate) async fn granted(db: &Db, args: &str) -> TestRole {
    let role = TestRole::new(db).await;
    let grants = run(db, &format!("grants {args} --to {}", role.name)).await;
    db.execute(grants.ok()).await;
    role
}

async fn each_kind_of_role_can_run_its_commands_and_no_others(db: Db) {
    run(&db, "migrate --inbox").await.ok();
    let dead = settled(&db, "dead", "lab.task", "k", "no").await;
    settled(&db, "dead", "lab.task", "ann", "no").await;
    settled(&db, "delivered", "lab.task", "k", "no").await;
    let pending = waiting(&db, "lab.task", db.now()).await;
    let repairs = format!(
        "stats; show {dead}; find --key k; dead list; dead reasons; dead show {dead}; dead redrive {dead} --as ann; \
         reschedule {pending} --now; cancel {pending}; subscribers; pause --all; resume --all; adopt prod --yes; \
         purge --inbox 1h --delivered 1h --yes"
    );
    const PURGE: &str = "purge --journal 0s --yes";
    for (kinds, allowed, refused) in [
        ("publisher consumer", "migrate --check", "pause --all"),
        ("application", "migrate --check", "pause --all"),
        ("relay", "stats", "journal"),
        ("operator", &repairs, "journal"),
        ("auditor", "journal", "dead list"),
        ("privacy", "erase --topic lab.task --key ann --yes", PURGE),
        ("relay journal-purger", PURGE, "pause --all"),
    ] {
        let role = granted(&db, &format!("{kinds} --inbox")).await.db;
        for line in allowed.split(';') {
            run(&role, line).await.ok();
        }
        let ran = run(&role, refused).await;
        assert_ne!(ran.code, 0, "{kinds}: {}", ran.shown());
        let examined = run(&role, &format!("doctor {kinds}")).await;
        assert!(
            !examined.ok().contains("privileges"),
            "{}",
            examined.shown()
        );
    }
}

async fn a_role_name_stays_text(db: Db) {
    let unique = &Uuid::new_v4().simple().to_string()[..8];
    let name = format!("outbox'\"`\\; --É{unique}");
    let quote = db.pick("\"", "`", "");
    let quoted = format!("{quote}{}{quote}", name.replace(quote, &quote.repeat(2)));
    db.execute(&format!("CREATE USER {quoted}")).await;
    db.execute(
        outbox(&db, &["grants", "auditor", "--to", &name])
            .await
            .ok(),
    )
    .await;
    let grants = format!(
        "SELECT count(*) FROM information_schema.table_privileges WHERE grantee LIKE '%{unique}%'"
    );
    assert_eq!(db.scalar(&grants).await, 2);
}

#[tokio::test]
async fn grants_refuses_names_that_are_not_one_role() {
    let (postgres, mysql) = (
        "postgres://app@127.0.0.1:1/shop",
        "mysql://app@127.0.0.1:1/shop",
    );
    for (url, name, reason) in [
        (postgres, "", "empty"),
        (postgres, "public", "everyone"),
        (postgres, "a\nb", "control character"),
        (postgres, &"a".repeat(64), "63 bytes"),
        (mysql, "''@'%'", "everyone"),
        (mysql, "'PUBLIC'", "everyone"),
        ("sqlite:none.db", "app", "SQLite has no roles"),
    ] {
        let args = ["grants", "relay", "--to", name, "--database", url];
        let ran = run_with(bare(&args), &args, "").await;
        assert!(ran.fails(2).contains(reason), "{}", ran.shown());
    }
}

//! Secrets managers replace the database's user, and their programs can be slow.

use std::fs;

use outbox_tests::{
    Db, accounts, eventually, on_every_database,
    wait::{LONG, secs},
};

use super::{FORWARD, all_delivered, create_relay_role, deliver_one, new_role_name, shows};
use crate::{
    command, outbox,
    relay::{self, Running, hooks},
    waiting,
};

on_every_database! {
    direct: [delivery_resumes_after_the_user_is_replaced, a_slow_program_does_not_prevent_renewals, a_hanging_program_leaves_no_process],
}

async fn delivery_resumes_after_the_user_is_replaced(db: Db) {
    let ((hooks, _), file) = (hooks().await, relay::file(""));
    let new_user = async || {
        let role = new_role_name();
        create_relay_role(&db, &role).await;
        fs::write(
            &file,
            format!(r#"{{"username": "{role}", "password": "x"}}"#),
        )
        .expect("writes");
        role
    };
    let (old, path) = (new_user().await, file.path().to_str().expect("a path"));
    accounts::change(&db, &["a"], 1..=1).await;
    let text = format!("[forward]\n'lab.*' = 'http.hooks'\n{hooks}");
    let relay = Running::with(&text, |args| {
        command(&db, &[args, &["--password-file", path]].concat())
    });
    all_delivered(&db).await;

    new_user().await;
    db.execute(&format!("DROP OWNED BY {old}; DROP ROLE {old}"))
        .await;
    accounts::change(&db, &["a", "b", "c"], 2..=3).await;
    // The search for new topics uses a pool.
    waiting(&db, "lab.new", &db.ago(secs(1))).await;
    all_delivered(&db).await;
    shows(&relay, "/ready", "true").await;
    relay.stop().await;
}

/// The connection for renewals allows a quarter of the lease for each operation, which is less than the program takes.
async fn a_slow_program_does_not_prevent_renewals(db: Db) {
    let ((hooks, _), runs) = (hooks().await, relay::file(""));
    let program = format!("sh -c 'echo >>{}; sleep 2; echo x'", runs.path().display());
    let text = format!("lease = '6s'\nmax_connection_age = '1s'\n{FORWARD}{hooks}");
    let relay = Running::with(&text, |args| {
        command(&db, &[args, &["--password-command", &program]].concat())
    });
    shows(&relay, "/ready", "true").await;
    // The program runs again while the relay is delivering.
    let count = || fs::read(&runs).expect("reads").len();
    let at_start = count();
    assert!(at_start <= 3, "{at_start} runs");
    eventually(LONG, async || count(), |runs| *runs > at_start).await;
    deliver_one(&db).await;
    let log = relay.stop().await;
    assert!(!log.replace("failed=0", "").contains("failed"), "{log}");
}

async fn a_hanging_program_leaves_no_process(db: Db) {
    let child = relay::file("");
    let program = format!(
        "sh -c 'sleep 60 & echo $! >{}; wait'",
        child.path().display()
    );
    let ran = outbox(&db, &["stats", "--password-command", &program]).await;
    assert!(
        ran.err.contains("gave no password within"),
        "{}",
        ran.shown()
    );
    let command_line = format!(
        "/proc/{}/cmdline",
        fs::read_to_string(&child).expect("reads").trim()
    );
    eventually(
        LONG,
        async || fs::read(&command_line).unwrap_or_default(),
        Vec::is_empty,
    )
    .await;
}

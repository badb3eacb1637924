//! `outbox reschedule --topic --all --now`.

use outbox_tests::{Db, wait::secs};

use crate::{outbox, waiting};

#[tokio::test]
async fn the_command_that_stats_suggests_retries_the_failing_messages() {
    let db = Db::sqlite().await;
    let later = db.ahead(secs(3_600));
    db.insert_tasks("a", 450).await;
    db.execute(&format!(
        "UPDATE outbox SET attempts = 14, available_at = {later}"
    ))
    .await;
    let delayed = waiting(&db, "a", &later).await.to_string();
    let command = "reschedule --topic a --all --now";
    outbox(&db, &["stats"])
        .await
        .has(&format!("outbox {command}\n"));
    let run = async |line: &str| outbox(&db, &Vec::from_iter(line.split(' '))).await;

    for (line, hint) in [
        (command, "retry 450 messages"),
        ("reschedule --topic a --now", "--all"),
        ("reschedule --all --now --yes", "--topic"),
        ("reschedule --topic a --all --in 1h --yes", "cannot be used"),
        (
            "reschedule --topic a --dedup-key k --now --dry-run",
            "cannot be used",
        ),
        (
            &format!("reschedule {delayed} --now --dry-run"),
            "cannot be used",
        ),
    ] {
        let ran = run(line).await;
        assert!(ran.fails(2).contains(hint), "{}", ran.shown());
    }
    run(&format!("{command} --dry-run"))
        .await
        .has("450 messages would be made due");
    let is_waiting = format!("available_at > {}", db.now());
    assert_eq!(db.count(&is_waiting).await, 451);

    run(&format!("{command} --yes"))
        .await
        .has("450 messages made due");
    assert_eq!(db.count(&is_waiting).await, 1);
    run(&format!("{command} --yes")).await.fails(3);
    db.remove().await;
}

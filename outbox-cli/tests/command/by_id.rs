//! `outbox dead redrive` and `discard` of messages that are named by their ids.

use outbox_tests::{Db, on_every_database, recorder::Task};

use crate::{command, outbox, run_with, settled};

on_every_database![
    messages_are_redriven_by_their_ids,
    a_dry_run_of_ids_changes_nothing,
    several_ids_require_confirmation,
    a_topic_and_headers_are_corrected,
    an_erased_dead_letter_is_not_redriven,
    a_waiting_message_is_dead_lettered,
];

async fn messages_are_redriven_by_their_ids(db: Db) {
    let mut ids = Vec::new();
    for n in 0..3 {
        let id = settled(&db, "dead", "orders.placed", &format!("o-{n}"), "no").await;
        ids.push(id.to_string());
    }
    let ran = outbox(
        &db,
        &["dead", "redrive", &ids[0], &ids[1], &ids[0], "--yes"],
    )
    .await;
    assert_eq!(ran.ok(), "2 messages redriven\n");
    let next = "messages that are dead-lettered again will appear in `outbox dead list`";
    assert!(ran.err.starts_with(next), "{}", ran.shown());
    assert_eq!(db.count("state = 'pending' AND redrives = 1").await, 2);
    // One message is no longer dead, but the other is still redriven.
    let ran = outbox(&db, &["dead", "redrive", &ids[0], &ids[2], "--yes"]).await;
    assert_eq!(
        (ran.code, &*ran.out),
        (3, "1 message redriven\n"),
        "{}",
        ran.shown()
    );
    assert!(ran.err.contains(&ids[0]), "{}", ran.shown());
    assert_eq!(db.count("state = 'pending'").await, 3);
}

async fn a_dry_run_of_ids_changes_nothing(db: Db) {
    let id = settled(&db, "dead", "orders.placed", "o-1", "timeout").await;
    let other = settled(&db, "dead", "orders.placed", "o-2", "timeout").await;
    let (id, other) = (id.to_string(), other.to_string());
    for (args, told) in [
        (&["redrive", &id][..], "1 message would be redriven\n"),
        (
            &["redrive", &id, "--payload", "-"],
            "1 message would be redriven\n",
        ),
        (&["redrive", &id, &other], "2 messages would be redriven\n"),
        (
            &["discard", &id, &other, "--reason", "no"],
            "2 messages would be discarded\n",
        ),
    ] {
        let args = [&["dead"], args, &["--dry-run"]].concat();
        let ran = run_with(command(&db, &args), &args, "{}").await;
        assert_eq!((ran.ok(), &*ran.err), (told, ""), "{}", ran.shown());
    }
    assert_eq!(db.count("state = 'dead' AND redrives = 0").await, 2);
    let gone = uuid::Uuid::now_v7().to_string();
    let args = ["dead", "redrive", &id, &gone, "--dry-run"];
    let ran = outbox(&db, &args).await;
    assert_eq!((ran.code, &*ran.out), (3, "1 message would be redriven\n"));
    assert!(ran.err.contains(&gone), "{}", ran.shown());
    // Flags that do not apply to ids are rejected, not silently ignored.
    for flag in ["--limit", "--per-second"] {
        let ran = outbox(&db, &["dead", "redrive", &id, flag, "1"]).await;
        assert_eq!(ran.code, 2, "{}", ran.shown());
    }
    assert_eq!(db.count("state = 'dead' AND redrives = 0").await, 2);
}

async fn several_ids_require_confirmation(db: Db) {
    let id = settled(&db, "dead", "orders.placed", "o-1", "timeout").await;
    let other = settled(&db, "dead", "orders.placed", "o-2", "timeout").await;
    let (id, other) = (id.to_string(), other.to_string());
    for args in [
        &["dead", "redrive", &id, &other][..],
        &["dead", "discard", &id, &other, "--reason", "no"],
    ] {
        let ran = outbox(&db, args).await;
        assert!(ran.fails(2).contains("2 messages"), "{}", ran.shown());
    }
    assert_eq!(db.count("state = 'dead'").await, 2);
    // Neither message exists, so the command does not ask for confirmation.
    let gone = [(); 2].map(|()| uuid::Uuid::now_v7().to_string());
    let ran = outbox(&db, &["dead", "redrive", &gone[0], &gone[1]]).await;
    assert!(ran.fails(3).contains(&gone[1]), "{}", ran.shown());
}

async fn a_topic_and_headers_are_corrected(db: Db) {
    let topic = "py.Order\u{1b}[2J";
    let id = settled(&db, "dead", topic, "o-1", "not valid").await;
    db.execute(r#"UPDATE outbox SET headers = '{"retries": 3}'"#)
        .await;
    let name = id.to_string();
    let listed = outbox(&db, &["dead", "list", "--topic", topic]).await;
    assert!(
        listed.ok().contains(r"py.Order\u{1b}[2J"),
        "{}",
        listed.shown()
    );
    let shown = outbox(&db, &["dead", "show", &name, "--payload"]).await;
    let header = "header retries: 3 (not a string)";
    assert!(shown.ok().contains(header), "{}", shown.shown());

    let redrive = async |options: &[&str], input: &str| {
        let args = [&["dead", "redrive"], options].concat();
        run_with(command(&db, &args), &args, input.to_owned()).await
    };
    for (options, input, why) in [
        (&[&*name, "--set-topic", "py.Order"][..], "", "is not valid"),
        (
            &[&*name, "--headers", "-"],
            r#"{"pin": 987654}"#,
            "object of strings",
        ),
        (
            &[&*name, "--headers", "-", "--payload", "-"],
            "{}",
            "standard input",
        ),
        (
            &["--topic", topic, "--set-topic", "py.order", "--yes"],
            "",
            "",
        ),
    ] {
        let ran = redrive(options, input).await;
        assert!(ran.fails(2).contains(why), "{}", ran.shown());
        assert!(!ran.err.contains("987654"), "{}", ran.shown());
    }
    assert_eq!(db.count("state = 'dead'").await, 1);

    let options = [&*name, "--set-topic", "py.order", "--headers", "-"];
    let ran = redrive(&options, r#"{"retries": "3"}"#).await;
    assert_eq!(ran.ok(), "1 message redriven\n");
    let row = db.row(id).await.expect("the row is there");
    assert_eq!(
        (&*row.state, &*row.topic, row.headers.as_deref()),
        ("pending", "py.order", Some(r#"{"retries":"3"}"#))
    );
    let journal = outbox(&db, &["journal", "--topic", "py.order"]).await;
    assert!(journal.ok().contains("old_topic"), "{}", journal.shown());
}

async fn an_erased_dead_letter_is_not_redriven(db: Db) {
    let id = settled(&db, "dead", "orders.placed", "o-1", "timeout").await;
    let id = id.to_string();
    let erase = ["erase", "--topic", "orders.placed", "--key", "o-1", "--yes"];
    outbox(&db, &erase).await.ok();
    for option in ["--dry-run", "--yes"] {
        let ran = outbox(&db, &["dead", "redrive", &id, option]).await;
        assert!(ran.fails(3).contains("erased"), "{}", ran.shown());
    }
    let ran = outbox(&db, &["dead", "discard", &id, "--reason", "erased"]).await;
    assert_eq!(ran.ok(), "1 message discarded\n");
}

async fn a_waiting_message_is_dead_lettered(db: Db) {
    let id = db.publish(&Task::named("stuck")).await.id.to_string();
    let args = ["dead", "add", &id, "--reason", "no such customer"];
    assert_eq!(outbox(&db, &args).await.ok(), "1 message dead-lettered\n");
    let listed = outbox(&db, &["dead", "show", &id]).await;
    assert!(
        listed.ok().contains("no such customer"),
        "{}",
        listed.shown()
    );
    let again = outbox(&db, &args).await;
    assert!(
        again.code == 3 && again.err.contains("is not waiting"),
        "{}",
        again.shown()
    );
}

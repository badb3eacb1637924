//! A relay with default settings delivers a backlog of large messages in a process with little memory.

use outbox_tests::{
    Db, on_every_database,
    recorder::{OrderedTask, Task},
    scaled,
    wait::secs,
    worker::Workers,
};

on_every_database! {
    unpooled: [
        #[ignore = "takes long, and needs Linux for `ulimit -d`; run scripts/test --full sqlite"]
        large_messages_fit_in_256_mib,
        #[ignore = "takes long, and needs Linux for `ulimit -d`; run scripts/test --full sqlite"]
        large_messages_after_small_ones_fit_in_256_mib,
        #[ignore = "takes long, and needs Linux for `ulimit -d`; run scripts/test --full sqlite"]
        large_ordered_messages_after_small_ones_fit_in_256_mib,
    ],
}

fn names(small: usize, large: usize) -> impl Iterator<Item = String> {
    let small = (0..small).map(|n| format!("small-{n}"));
    small.chain((0..large).map(|n| format!("large-{n}")))
}

/// Gives the large messages payloads of almost 1 MiB that compress well, and drains all messages.
async fn drain(db: &Db) {
    let start = r#"'{"name":"large","number":0,"padding":"'"#;
    let payload = match db {
        Db::Postgres(_) => format!(r#"concat({start}, repeat('x', 1048000), '"}}')::json"#),
        Db::Mysql(_) => format!(r#"CONCAT({start}, REPEAT('x', 1048000), '"}}')"#),
        Db::Sqlite(_) => format!(r#"{start} || hex(zeroblob(524000)) || '"}}'"#),
    };
    let enlarge = format!("UPDATE outbox SET payload = {payload} WHERE outbox.key LIKE 'large%'");
    assert!(db.execute(&enlarge).await > 0);
    let workers = Workers::new(env!("CARGO_BIN_EXE_worker"), db);
    let status = workers.drain_within(256 << 20).ended(secs(400)).await;
    assert!(status.success(), "{status}");
    assert_eq!(db.count("true").await, 0);
}

async fn large_messages_fit_in_256_mib(db: Db) {
    for large in [scaled(30, 100), scaled(300, 1_000)] {
        db.publish_all(&Vec::from_iter(
            names(0, large).map(|name| Task { name, number: 0 }),
        ))
        .await;
        drain(&db).await;
    }
}

async fn large_messages_after_small_ones_fit_in_256_mib(db: Db) {
    let tasks = names(3_000, scaled(300, 1_000)).map(|name| Task { name, number: 0 });
    db.publish_all(&Vec::from_iter(tasks)).await;
    drain(&db).await;
}

async fn large_ordered_messages_after_small_ones_fit_in_256_mib(db: Db) {
    let tasks = names(3_000, scaled(300, 1_000)).map(|name| OrderedTask { name, number: 0 });
    db.publish_all(&Vec::from_iter(tasks)).await;
    drain(&db).await;
}

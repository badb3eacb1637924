//! The statements and reads that MySQL and MariaDB count for polls, claims and statistics.

use std::time::Instant;

use outbox_tests::{
    Db, Recorder, Server, each, eventually, on_every_database,
    recorder::{TASK, TASKS, Task},
    relay, scaled,
    wait::{LONG, millis, secs},
};

use crate::support::delivered;

on_every_database! {
    mariadb: [
        polling_cost_does_not_grow_with_unrelated_rows,
        claims_use_the_index_regardless_of_planner_statistics,
        quick_statistics_do_not_read_the_backlogs_of_many_topics,
    ]
}

async fn polling_cost_does_not_grow_with_unrelated_rows(_: Db) {
    let server = Server::mariadb(&[]);
    let db = Db::on(&server).await;
    // Use a separate outbox, because other tests publish to the default one.
    let own = db.outbox_builder().build().expect("an outbox");
    let running =
        relay!(db, TASKS, Recorder::succeeding(); outbox(&own), poll_interval(millis(100))).spawn();
    // Deliver one message first, so that one-time startup work is finished.
    let id = db.publish(&Task::named("first")).await.id;
    delivered(&db, id).await;
    let start = Instant::now();
    let before = db.status("QUESTIONS").await;
    // The server counts this query too, so run it rarely.
    let asked = async || {
        tokio::time::sleep(secs(3)).await;
        db.status("QUESTIONS").await - before
    };
    let asked = eventually(LONG, asked, |asked| *asked >= 20).await;
    let polls = i64::try_from(start.elapsed().as_millis() / 100).expect("a short time");
    running.shutdown().await.expect("stops");
    assert!(asked <= polls + 12, "{asked} statements in {polls} polls");

    // Measures the rows read to deliver a hundred messages: first in an empty table, then among delivered rows, dead letters and rows
    // of other routes.
    let cost = async || {
        db.publish_all(&Task::numbered(100)).await;
        let before = db.status("HANDLER_READ%").await;
        let drained = relay!(db, TASKS, Recorder::succeeding()).drain().await;
        assert_eq!(drained.expect("drains").delivered, 100);
        db.status("HANDLER_READ%").await - before
    };
    let alone = cost().await;
    let n = scaled(20_000, 1_000_000);
    for (topic, state) in [(TASK, "delivered"), (TASK, "dead"), ("nobodys", "pending")] {
        db.execute(&format!(
            "INSERT INTO outbox (topic, payload, state, created_at) \
             SELECT '{topic}', '{{}}', '{state}', {} FROM {}",
            db.ago(secs(7_200)),
            db.numbers(n)
        ))
        .await;
    }
    let among_others = cost().await;
    assert!(
        among_others < alone * 2 + 100,
        "{alone} reads alone, {among_others} among {n} of each kind"
    );
}

async fn claims_use_the_index_regardless_of_planner_statistics(_: Db) {
    let server = Server::mariadb(&[]);
    let db = Db::on(&server).await;
    // The table goes from empty to a few rows to many rows. In each round, the statistics describe the previous round.
    for messages in [1, 60, 3_000] {
        db.execute("ANALYZE TABLE outbox").await;
        db.insert_tasks(TASK, messages).await;
        db.insert_tasks("lab.unknown", messages).await;
        let asked_before = db.status("QUESTIONS").await;
        let before = db.status("HANDLER_READ_RND_NEXT").await;
        let counts = relay!(db, TASKS, Recorder::succeeding()).drain().await;
        assert_eq!(counts.expect("drains").delivered, messages as u64);
        // Allow for scans of the lists that are passed as JSON, and for the status query itself.
        let scanned = db.status("HANDLER_READ_RND_NEXT").await - before;
        // The end of each list counts as a read too, and a busy machine makes the lists shorter.
        let statements = db.status("QUESTIONS").await - asked_before;
        let listed = i64::try_from(messages).expect("a small number") * 4 + statements;
        assert!(
            scanned <= listed + 3_000,
            "{scanned} rows were read one after the other by a drain of {messages}"
        );
    }
}

async fn quick_statistics_do_not_read_the_backlogs_of_many_topics(_: Db) {
    let server = Server::mariadb(&[]);
    let db = Db::on(&server).await;
    // With fewer topics, `quick` would count all of these rows.
    db.fill_topics("topic", 26, "pending", 26 * 6_000).await;
    let before = db.status("HANDLER_READ_NEXT").await;
    let stats = each!(db, pool => db.outbox().stats(pool).quick().await).expect("counts");
    let read = db.status("HANDLER_READ_NEXT").await - before;
    let due = Vec::from_iter(stats.routes.iter().map(|route| route.due));
    assert_eq!(due, [1_000; 26]);
    assert!(read < 26 * 6_000, "{read} index entries were read");
}

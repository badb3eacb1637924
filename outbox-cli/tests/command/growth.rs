//! The commands of an incident and of a deploy do not read more in a larger table.

use outbox_tests::{Db, Server, on_every_database};

use crate::grants::run;

on_every_database! {
    direct: [pause_resume_and_the_check_do_not_count_messages],
    mariadb: [pause_resume_and_the_check_do_not_count_messages],
}

async fn pause_resume_and_the_check_do_not_count_messages(db: Db) {
    // MariaDB counts only for a whole server.
    let server = Server::like(&db);
    let db = Db::on(&server).await;
    let mut reads = Vec::new();
    for rows in [6_000, 34_000] {
        db.fill_topics("topic", 4, "pending", rows).await;
        let commands = async || {
            for command in [
                "pause topic-1",
                "resume topic-1",
                "pause --all",
                "resume --all",
                "migrate --check",
            ] {
                run(&db, command).await.ok();
            }
        };
        // The server's own work, such as analyzing the table after the INSERT, can add to one measurement.
        let mut fewest = i64::MAX;
        for _ in 0..3 {
            fewest = fewest.min(reads_of(&db, commands()).await);
        }
        reads.push(fewest);
    }
    assert!(reads[1] < reads[0] + reads[0] / 10, "{reads:?}");
}

/// Counts pages on Postgres, and otherwise rows. MariaDB 11 counts pages in steps that are larger than the test's margin.
async fn reads_of(db: &Db, action: impl Future<Output = ()>) -> i64 {
    if let Db::Postgres(_) = db {
        return db.work_of(action).await.0.pages;
    }
    let before = db.status("HANDLER_READ%").await;
    action.await;
    db.status("HANDLER_READ%").await - before
}

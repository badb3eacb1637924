//! The outbox does not harm the application around it.

mod held_back_vacuum;
mod load;
mod logical_replica;
mod mysql_locks;
mod mysql_settings;
mod mysql_snapshots;
mod relay_locks;
mod restores;
mod sqlite;

use outbox_tests::Db;

/// Follows the manual, which advises READ COMMITTED where MariaDB has snapshot isolation.
async fn with_advised_isolation(db: Db) -> Db {
    if db.has_snapshot_isolation().await {
        db.with_session("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
    } else {
        db
    }
}

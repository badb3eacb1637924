//! The outbox does not harm the application around it.

mod load;
mod logical_replica;
mod mysql_locks;
mod mysql_settings;
mod sqlite;

//! The state of the server at the other end of a connection.

use crate::{Error, error::Kind, store::DbTime};

/// Tells servers apart, and changes with a restart.
///
/// Postgres reports one, and on SQLite it identifies the file. A relay's connections may lead to different nodes of a MySQL
/// cluster, and that is not a move.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ServerId {
    pub(in crate::store) started_at: i64,
    pub(in crate::store) database: i64,
}

#[derive(Debug, Clone)]
pub(crate) struct ServerStatus {
    pub(crate) id: ServerId,
    pub(crate) now: DbTime,
    pub(in crate::store) is_replica: bool,
    /// The setting that makes the server or the database read-only.
    pub(in crate::store) read_only_by: Option<&'static str>,
    /// The enabled subscription of Postgres that replicates the outbox's tables into this database.
    pub(in crate::store) subscription: Option<String>,
}

impl ServerStatus {
    pub(in crate::store) fn writable(now: DbTime) -> Self {
        Self {
            id: ServerId::default(),
            now,
            is_replica: false,
            read_only_by: None,
            subscription: None,
        }
    }

    /// Fails with [`Error::is_read_only`] if a relay must not write.
    pub(crate) fn check_writable(&self, ignores_read_only: bool) -> Result<(), Error> {
        let text = match (self.read_only_by, &self.subscription) {
            _ if ignores_read_only => return Ok(()),
            _ if self.is_replica => {
                "the server is a read-only replica; promote it or connect to the primary".to_owned()
            }
            (Some(setting), _) => format!(
                "the database is set read-only by `{setting}`; connect to the primary or turn the setting off, or set the relay's \
                 `ignore_read_only` to write regardless"
            ),
            (None, Some(name)) => format!(
                "the subscription {name:?} replicates the outbox's tables into this database, and a relay's writes would stop it; \
                 connect to its publisher, drop or disable it after the switch, or set the relay's `ignore_read_only` to write regardless"
            ),
            (None, None) => return Ok(()),
        };
        Err(Error::new(Kind::ReadOnly(text)))
    }
}

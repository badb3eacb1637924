//! The file that a relay's connection has open.

use std::{
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use sqlx::{Executor as _, Row as _, SqliteConnection, sqlite::SqliteConnectOptions};

use super::super::ServerId;
use crate::{Error, error::Context as _};

const CONNECTING: &str = "connecting the relay";

/// Keeps a connection out of the application's shared cache, in which connections lock each other out of tables, and no busy timeout helps.
pub(super) fn with_private_cache(options: SqliteConnectOptions) -> SqliteConnectOptions {
    // A parameter in the file's name takes precedence over the option.
    let name = options.get_filename().to_str();
    let uri = name.filter(|name| name.starts_with("file:"));
    match uri.map(|uri| uri.replace("cache=shared", "cache=private")) {
        Some(uri) => options.filename(uri),
        None => options,
    }
    .shared_cache(false)
}

/// Refuses a database in memory. It asks SQLite, because a URL, a file name, an option and a VFS can each select one.
pub(super) async fn path(connection: &mut SqliteConnection) -> Result<PathBuf, Error> {
    let main = connection.fetch_one("PRAGMA database_list").await;
    let file = main.and_then(|row| row.try_get::<Vec<u8>, _>("file"));
    let path = PathBuf::from(&*String::from_utf8_lossy(&file.context(CONNECTING)?));
    // SQLite reports the full path of a file.
    if !path.has_root() {
        return Err(Error::config(
            "a relay cannot serve a SQLite database in memory, because its connections would see different databases or lock \
             each other out; use a file, which may be temporary",
        ));
    }
    Ok(path)
}

/// Identifies the file that is at this path now. If another one is moved there, an open connection keeps using the old one.
#[cfg(unix)]
pub(super) fn identity(path: &Path) -> ServerId {
    use std::os::unix::fs::MetadataExt as _;

    ServerId {
        database: path.metadata().map_or(0, |file| file.ino().cast_signed()),
        ..ServerId::default()
    }
}

/// Windows does not let an open database be replaced.
#[cfg(not(unix))]
pub(super) fn identity(_: &Path) -> ServerId {
    ServerId::default()
}

/// Warns once for each file that has a rollback journal. The journal mode belongs to the application, so the relay does not change it.
pub(super) async fn warn_without_wal(connection: &mut SqliteConnection, path: &Path) {
    static CHECKED: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
    {
        let mut checked = CHECKED.lock().unwrap_or_else(PoisonError::into_inner);
        if checked.iter().any(|known| known == path) {
            return;
        }
        checked.push(path.to_owned());
    }
    let mode = connection.fetch_one("PRAGMA journal_mode").await;
    if mode
        .and_then(|row| row.try_get::<String, _>(0))
        .is_ok_and(|mode| mode != "wal")
    {
        tracing::warn!(
            file = %path.display(),
            "the SQLite file has a rollback journal, so during one long read, the relay's next write stalls all other reads; \
             run `PRAGMA journal_mode = WAL` on the file once"
        );
    }
}

//! The file that a relay's connection has open.

use std::{
    env,
    fs::{self, File},
    path::{Path, PathBuf},
    sync::Once,
};

use parking_lot::Mutex;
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

/// Keeps SQLite's temporary files in memory if the process cannot write to its temporary folder, as in a hardened container.
///
/// A statement that changes many rows journals their old pages in such a file, and fails without one. Memory is only the fallback,
/// because a redrive of large messages would take as much of it as one chunk of them.
#[must_use]
pub fn with_temporary_storage(options: SqliteConnectOptions) -> SqliteConnectOptions {
    let folder = env::var_os("SQLITE_TMPDIR").map_or_else(env::temp_dir, PathBuf::from);
    let probe = folder.join(format!("outbox-{}", uuid::Uuid::new_v4()));
    let created = File::create_new(&probe).map(drop);
    match created.and_then(|()| fs::remove_file(&probe)) {
        Ok(()) => options,
        Err(_) => options.pragma("temp_store", "MEMORY"),
    }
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

/// The file that the relay opened last, and its write-ahead log.
///
/// SQLite finds the log by its name. If a backup is moved into the file's place, the next connection applies the old log to it, which
/// corrupts the backup for good.
#[derive(Debug, Default)]
pub(super) struct LastOpened(Mutex<Option<Opened>>);

#[derive(Debug)]
struct Opened {
    path: PathBuf,
    file: ServerId,
    log: ServerId,
    /// Keeps a new log from getting the identity of this one. SQLite takes no locks on a log, so closing this releases none.
    _open_log: File,
}

impl LastOpened {
    /// Fails if the file has been replaced, and its log has not.
    pub(super) fn check(&self) -> Result<(), Error> {
        match &*self.0.lock() {
            Some(Opened {
                path, file, log, ..
            }) if identity(path) != *file && identity(&log_of(path)) == *log => {
                Err(Error::config(format!(
                    "the SQLite file was replaced, but the old file's log is still there, and would corrupt it; stop every program that \
                     uses the file, delete `{0}-wal` and `{0}-shm`, put a fresh copy of the backup in place, and start the programs again",
                    path.display()
                )))
            }
            _ => Ok(()),
        }
    }

    /// Remembers the file of a new connection.
    pub(super) async fn record(
        &self,
        connection: &mut SqliteConnection,
        path: &Path,
        file: ServerId,
    ) {
        // The first read creates the log. If it fails, so will the connection's next statement.
        let _ = connection.execute("PRAGMA schema_version").await;
        let log = log_of(path);
        let open_log = File::open(&log).ok().filter(|_| cfg!(unix));
        *self.0.lock() = open_log.map(|open_log| Opened {
            path: path.to_owned(),
            file,
            log: identity(&log),
            _open_log: open_log,
        });
    }
}

fn log_of(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push("-wal");
    name.into()
}

/// Warns once for each file that has a rollback journal, and once for the process if WAL is at risk in its SQLite. The journal mode
/// belongs to the application, so the relay does not change it.
pub(super) async fn warn_about_journal(connection: &mut SqliteConnection, path: &Path) {
    static WARNED_OF_VERSION: Once = Once::new();
    static CHECKED: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
    {
        let mut checked = CHECKED.lock();
        if checked.iter().any(|known| known == path) {
            return;
        }
        checked.push(path.to_owned());
    }
    let sql = "SELECT journal_mode, sqlite_version() FROM pragma_journal_mode";
    let found = sqlx::query_as::<_, (String, String)>(sql);
    let Ok((mode, version)) = found.fetch_one(connection).await else {
        return;
    };
    let risk = has_wal_reset_bug(&version).then(|| {
        format!(
            "SQLite {version} has the WAL-reset bug, a rare race between two writers that can corrupt a file in WAL mode; link SQLite \
             3.51.3 or later: run `cargo update libsqlite3-sys` to get 0.37 or later, which sqlx 0.8 and SeaORM 1 do not allow, or build \
             with `LIBSQLITE3_SYS_USE_PKG_CONFIG=1` on a system that has such a SQLite"
        )
    });
    if mode != "wal" {
        tracing::warn!(
            file = %path.display(),
            "the SQLite file has a rollback journal, so during one long read, the relay's next write stalls all other reads; \
             run `PRAGMA journal_mode = WAL` on the file once{}",
            risk.map(|risk| format!("; note that {risk}")).unwrap_or_default()
        );
    } else if let Some(risk) = risk {
        WARNED_OF_VERSION.call_once(|| tracing::warn!("{risk}"));
    }
}

/// The fixed versions are those of <https://sqlite.org/wal.html#walresetbug>: 3.51.3, and two backports.
fn has_wal_reset_bug(version: &str) -> bool {
    let numbers = version.split('.').map_while(|number| number.parse().ok());
    match numbers.collect::<Vec<u32>>()[..] {
        [3, 44, patch, ..] => patch < 6,
        [3, 50, patch, ..] => patch < 7,
        [3, minor, patch, ..] => (minor, patch) < (51, 3),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::has_wal_reset_bug;

    #[test]
    fn the_wal_reset_bug_ends_with_its_fix_and_its_backports() {
        for version in ["3.40.1", "3.44.5", "3.45.0", "3.46.0", "3.50.6", "3.51.2"] {
            assert!(has_wal_reset_bug(version), "{version}");
        }
        for version in ["3.44.6", "3.50.7", "3.51.3", "3.53.0", "3.100.0", "4.0.0"] {
            assert!(!has_wal_reset_bug(version), "{version}");
        }
    }
}

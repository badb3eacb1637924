//! Classifies driver errors.

use sqlx::Error as Driver;

use super::{Dialect, DriverError};
use crate::{Error, error::Kind};

/// The class of a failed operation, which decides how a relay reacts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The connection is lost or can't be trusted: open a new one.
    Connection,
    /// The whole database is busy: try again later.
    Busy,
    /// Another transaction holds a row, or the statement lost a race for one: try with fewer rows.
    Locked,
    /// Part of a file can't be read or written. This may affect one row or all rows.
    Storage,
    /// The database rejected the statement, because of one row or for all rows.
    Refused,
}

/// A statement was not sent because of its size.
#[derive(Debug, thiserror::Error)]
#[error("the statement exceeds the server's `max_allowed_packet`")]
pub(super) struct ExceedsPacket;

fn exceeds_packet(error: &Driver) -> bool {
    matches!(error, Driver::Encode(error) if error.is::<ExceedsPacket>())
}

pub(crate) fn fault(error: &Error) -> Fault {
    let source = match error.kind() {
        Kind::Database { source, .. } => source,
        _ => return Fault::Connection,
    };
    let code = match (Code::of(source), source) {
        (Some(code), _) => code,
        // A column holds a value of an unexpected type or form.
        (None, Driver::ColumnDecode { .. } | Driver::Decode(_)) => return Fault::Refused,
        (None, _) if exceeds_packet(source) => return Fault::Refused,
        (None, _) => return Fault::Connection,
    };
    match code {
        _ if is_connection(source) || of_an_outdated_session(source) || code.is_server_fault() => {
            Fault::Connection
        }
        _ if is_replica(source) => Fault::Connection,
        _ if code.is_storage() => Fault::Storage,
        // SQLite has a single writer, which locks all rows.
        Code::Sqlite(_) if is_retryable(source) => Fault::Busy,
        _ if is_retryable(source) || code.is_cancelled() => Fault::Locked,
        _ => Fault::Refused,
    }
}

/// Whether the database refused a statement because of a value in it, rather than for a reason such as a missing privilege.
pub(crate) fn is_bad_value(error: &Error) -> bool {
    let Kind::Database { source, .. } = error.kind() else {
        return false;
    };
    if exceeds_packet(source) {
        return true;
    }
    Code::of(source).is_some_and(|code| match code {
        // Too big, a constraint.
        Code::Sqlite(code) => matches!(code, 18 | 19),
        // Packet too large, invalid string, too long, invalid or deep JSON, and a CHECK: MySQL's codes, and then MariaDB's.
        Code::Mysql(code) => matches!(
            code,
            1153 | 1366 | 1406 | 3140 | 3141 | 3157 | 3819 | 4025 | 4035..=4040
        ),
        // Data exceptions, constraints, and limits such as the depth of the stack.
        Code::State(code) => ["22", "23", "54"]
            .iter()
            .any(|class| code.starts_with(class)),
    })
}

/// The database's error code.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Code {
    /// SQLite's result code, which can be mistaken for a SQLSTATE.
    Sqlite(u32),
    /// MySQL's error number. Few of its errors have a specific SQLSTATE.
    Mysql(u16),
    State(String),
}

impl Code {
    fn of(error: &Driver) -> Option<Self> {
        let Driver::Database(error) = error else {
            return None;
        };
        #[cfg(feature = "mysql")]
        if let Some(error) = error.try_downcast_ref::<sqlx::mysql::MySqlDatabaseError>() {
            return Some(Self::Mysql(error.number()));
        }
        let code = error.code().unwrap_or_default().into_owned();
        #[cfg(feature = "sqlite")]
        if error
            .try_downcast_ref::<sqlx::sqlite::SqliteError>()
            .is_some()
        {
            // The low byte is the primary result code.
            return code.parse().ok().map(|code: u32| Self::Sqlite(code & 0xff));
        }
        Some(Self::State(code))
    }

    /// Parses the code that another driver has reported.
    fn given(dialect: Dialect, error: &DriverError) -> Option<Self> {
        let code = error.code().filter(|code| *code != "HY000");
        let code = code.or_else(|| Self::of_lock_error(dialect, &error.to_string()))?;
        Some(match dialect {
            // The low byte is the primary result code.
            Dialect::Sqlite => Self::Sqlite(code.parse::<u32>().ok()? & 0xff),
            Dialect::Mysql => match code.parse() {
                Ok(number) if code.len() < 5 => Self::Mysql(number),
                _ => Self::State(code.to_owned()),
            },
            Dialect::Postgres => Self::State(code.to_owned()),
        })
    }

    /// Recognizes a lock error by its text. diesel keeps no codes, and some drivers have only MySQL's general SQLSTATE.
    fn of_lock_error(dialect: Dialect, text: &str) -> Option<&'static str> {
        match dialect {
            Dialect::Sqlite if text.contains("database is locked") => Some("5"),
            Dialect::Mysql if text.contains("Lock wait timeout exceeded") => Some("1205"),
            Dialect::Mysql if text.contains("Deadlock found") => Some("1213"),
            Dialect::Postgres if text.contains("deadlock detected") => Some("40P01"),
            Dialect::Postgres if text.contains("due to lock timeout") => Some("55P03"),
            _ => None,
        }
    }

    /// The same transaction may succeed when it is run again: see [`is_retryable`].
    fn is_retryable(&self) -> bool {
        match self {
            Self::Sqlite(code) => matches!(code, 5 | 6),
            Self::Mysql(code) => matches!(code, 1213 | 1205 | 3572 | 1020 | 1412),
            Self::State(code) => matches!(&**code, "40001" | "40P01" | "55P03"),
        }
    }

    /// The problem is with the server, not the statement: it is out of resources, or was demoted to a standby. Data corruption and
    /// internal errors do not count, because a single row or a trigger can cause them.
    fn is_server_fault(&self) -> bool {
        match self {
            // Read-only, full.
            Self::Sqlite(code) => matches!(code, 8 | 13),
            // Disk full, out of memory (two codes), table full, read-only server (two codes), read-only transaction, and a replication
            // group member that can't commit at the moment (two codes).
            Self::Mysql(code) => {
                matches!(
                    code,
                    1021 | 1037 | 1041 | 1114 | 1290 | 1836 | 1792 | 3100 | 3101
                )
            }
            Self::State(code) => code == "25006" || code.starts_with("53"),
        }
    }

    /// An error of the operating system, or of the storage engine.
    fn is_storage(&self) -> bool {
        match self {
            Self::Sqlite(code) => *code == 10,
            Self::Mysql(code) => *code == 1030,
            Self::State(code) => code.starts_with("58"),
        }
    }

    /// The statement was cancelled, by our own timeout or by an administrator.
    fn is_cancelled(&self) -> bool {
        match self {
            Self::Sqlite(_) => false,
            // Killed by an administrator, MariaDB's statement timeout, and MySQL's statement timeout.
            Self::Mysql(code) => matches!(code, 1317 | 1969 | 3024),
            Self::State(code) => code == "57014",
        }
    }

    /// The server is starting or stopping, has reached its connection limit, or can't be reached by a proxy.
    fn is_down(&self) -> bool {
        match self {
            Self::Sqlite(_) => false,
            // 1047 comes from a node that has not joined its cluster yet.
            Self::Mysql(code) => {
                matches!(code, 1040 | 1047 | 1053 | 1203 | 1226) || of_a_proxy(*code)
            }
            Self::State(code) => matches!(&**code, "57P01" | "57P02" | "57P03" | "53300"),
        }
    }

    /// The server closed or rejected the connection, or failed to read from it or write to it.
    fn is_connection(&self) -> bool {
        match self {
            // CANTOPEN and NOTADB.
            Self::Sqlite(code) => matches!(code, 14 | 26),
            // A login error can also occur in an established session, when a proxy reconnects to the server behind it.
            Self::Mysql(code) => matches!(
                code,
                1042 | 1043 | 1045 | 1080 | 1129 | 1130 | 1152
                    ..=1161 | 1184 | 1820 | 1862 | 1927 | 3118 | 3169 | 4031 | 4151
            ),
            // 25P03 and 25P04 are transaction timeouts, which end the session.
            Self::State(code) => ["08", "28", "57P", "25P03", "25P04"]
                .iter()
                .any(|class| code.starts_with(class)),
        }
    }
}

/// Error numbers that only a proxy sends. A proxy either passes on its own driver's numbers for a lost connection, or has its own
/// range: ProxySQL's starts at 9001 (9003 is excluded, because it means an unknown command), and Amazon's starts at 9501.
fn of_a_proxy(code: u16) -> bool {
    matches!(code, 2000..=2999 | 9001 | 9002 | 9004..=9999)
}

/// How a transaction lost a race for a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LostRace {
    /// The transaction was chosen as a deadlock victim.
    Deadlock,
    /// Another transaction has the lock.
    Lock,
}

impl LostRace {
    pub(super) fn of(error: &Driver) -> Option<Self> {
        match Code::of(error)? {
            Code::Mysql(1213 | 1020) => Some(Self::Deadlock),
            // A lock wait timeout, or a lock that NOWAIT could not get.
            Code::Mysql(1205 | 3572) => Some(Self::Lock),
            _ => None,
        }
    }
}

/// The role lacks a privilege on a table or a column, on MySQL.
pub(crate) fn is_denied(error: &Driver) -> bool {
    matches!(Code::of(error), Some(Code::Mysql(1142 | 1143)))
}

/// A savepoint does not exist, on MySQL.
pub(crate) fn is_unknown_savepoint(error: &Driver) -> bool {
    matches!(Code::of(error), Some(Code::Mysql(1305)))
}

/// Two texts of a statement have different collations, on MySQL.
pub(crate) fn mixes_collations(error: &Driver) -> bool {
    matches!(Code::of(error), Some(Code::Mysql(1267 | 1270 | 1271)))
}

/// Whether the error is a unique key violation on MySQL.
pub(super) fn is_duplicate(error: &Driver) -> bool {
    matches!(Code::of(error), Some(Code::Mysql(1062)))
}

/// Whether the transaction may succeed if it is run again. This covers serialization failures, deadlocks, unavailable locks, a table
/// that was altered after the transaction's snapshot, and SQLite's busy and locked errors.
pub(crate) fn is_retryable(error: &Driver) -> bool {
    Code::of(error).is_some_and(|code| code.is_retryable())
}

/// The results of [`is_retryable`], [`is_missing_table`] and [`is_connection`] for another driver's error.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Foreseen {
    pub(crate) is_retryable: bool,
    pub(crate) is_missing_table: bool,
    pub(crate) is_connection: bool,
}

impl Foreseen {
    pub(crate) fn of(dialect: Dialect, error: &DriverError) -> Self {
        let Some(code) = Code::given(dialect, error) else {
            return Self::default();
        };
        let is_missing_table = match &code {
            Code::Sqlite(_) => error.to_string().contains("no such table"),
            Code::Mysql(code) => matches!(code, 1146 | 1054 | 1049),
            Code::State(code) => matches!(
                &**code,
                "42P01" | "3F000" | "42703" | "42883" | "42S02" | "42S22"
            ),
        };
        Self {
            is_retryable: code.is_retryable(),
            is_missing_table,
            is_connection: code.is_connection() || code.is_down(),
        }
    }
}

/// The role lacks a privilege, on any database.
pub(super) fn lacks_privilege(error: &Driver) -> bool {
    is_denied(error) || matches!(Code::of(error), Some(Code::State(code)) if code == "42501")
}

/// Whether an operation failed for lack of a privilege, as it does in the sessions of a user that has been replaced.
pub(crate) fn is_forbidden(error: &Error) -> bool {
    matches!(error.kind(), Kind::Database { source, .. } if lacks_privilege(source))
}

/// The table, its schema, one of its columns or one of its functions does not exist.
pub(crate) fn is_missing_table(error: &Driver) -> bool {
    match (Code::of(error), error) {
        (Some(Code::Sqlite(_)), Driver::Database(error)) => {
            error.message().starts_with("no such table")
                || error.message().starts_with("no such column")
        }
        (Some(Code::Mysql(code)), _) => matches!(code, 1146 | 1054 | 1049),
        (Some(Code::State(code)), Driver::Database(error)) => {
            matches!(&*code, "42P01" | "3F000" | "42703" | "42883") && !in_a_function(&**error)
        }
        _ => false,
    }
}

/// A prepared statement already exists, or does not exist. Both are symptoms of a session that several clients share through a pooler.
pub(crate) fn is_stale_statement(error: &Driver) -> bool {
    match Code::of(error) {
        Some(Code::State(code)) => matches!(&*code, "42P05" | "26000"),
        _ => false,
    }
}

/// The table does not exist, this role may not write to it, or the database is read-only.
pub(super) fn is_closed(error: &Driver) -> bool {
    let refuses = match Code::of(error) {
        Some(Code::Sqlite(code)) => code == 8,
        Some(Code::Mysql(code)) => matches!(code, 1142 | 1143 | 1290 | 1792 | 1836),
        Some(Code::State(code)) => matches!(&*code, "42501" | "25006"),
        None => false,
    };
    refuses || is_missing_table(error)
}

/// Whether the statement failed because the session is out of date: the table changed after the statement was prepared, a different
/// session now answers at the same address, or the server had already ended the session. In each case the statement had no effect.
pub(crate) fn is_outdated(error: &Error) -> bool {
    matches!(error.kind(), Kind::Database { source, .. } if of_an_outdated_session(source))
}

fn of_an_outdated_session(error: &Driver) -> bool {
    match Code::of(error) {
        Some(Code::Sqlite(_)) | None => false,
        Some(Code::Mysql(code)) => matches!(code, 1243 | 1615 | 4031),
        Some(Code::State(code)) => match &*code {
            "26000" | "57P05" => true,
            "0A000" => raised_by(error, "RevalidateCachedQuery"),
            _ => false,
        },
    }
}

/// The server can't be reached, refuses connections or ended this one.
pub(crate) fn is_connection(error: &Driver) -> bool {
    match error {
        Driver::Io(_) | Driver::Tls(_) | Driver::Protocol(_) => true,
        Driver::PoolTimedOut | Driver::PoolClosed | Driver::WorkerCrashed => true,
        _ => Code::of(error)
            .is_some_and(|code| code.is_connection() || code.is_down() || is_fatal(error)),
    }
}

/// The server does not answer, is starting or stopping, or has reached its connection limit.
pub(crate) fn is_down(error: &Driver) -> bool {
    match error {
        Driver::Io(_) | Driver::PoolTimedOut => true,
        _ => Code::of(error).is_some_and(|code| code.is_down()),
    }
}

/// The server currently accepts no writes, like a replica before its promotion.
pub(crate) fn is_replica(error: &Driver) -> bool {
    match Code::of(error) {
        Some(Code::Sqlite(_)) | None => false,
        // 3989 is for a database that MySQL has set read-only.
        Some(Code::Mysql(code)) => matches!(code, 1290 | 1836 | 3989),
        // A replica answers `BEGIN READ WRITE` with the second code.
        Some(Code::State(code)) => {
            code == "25006" || (code == "0A000" && raised_by(error, "call_bool_check_hook"))
        }
    }
}

/// The error ended the session or prevented it from starting, regardless of its code.
fn is_fatal(error: &Driver) -> bool {
    #[cfg(feature = "mysql")]
    if let (Some(Code::Mysql(_)), Driver::Database(error)) = (Code::of(error), error) {
        return error.code().is_some_and(|state| state.starts_with("08"));
    }
    #[cfg(feature = "postgres")]
    if let Some(error) = postgres(error) {
        use sqlx::postgres::PgSeverity;
        return matches!(error.severity(), PgSeverity::Fatal | PgSeverity::Panic);
    }
    let _ = error;
    false
}

/// Whether this routine of the Postgres server raised the error. Unlike the message, the routine's name is never translated.
fn raised_by(error: &Driver, routine: &str) -> bool {
    #[cfg(feature = "postgres")]
    if let Some(error) = postgres(error) {
        return error.routine() == Some(routine);
    }
    let _ = (error, routine);
    false
}

#[cfg(feature = "postgres")]
fn postgres(error: &Driver) -> Option<&sqlx::postgres::PgDatabaseError> {
    error.as_database_error()?.try_downcast_ref()
}

/// Whether the error arose inside a database function, such as a user's trigger.
fn in_a_function(error: &dyn sqlx::error::DatabaseError) -> bool {
    #[cfg(feature = "postgres")]
    if let Some(error) = error.try_downcast_ref::<sqlx::postgres::PgDatabaseError>() {
        return error.r#where().is_some();
    }
    let _ = error;
    false
}

/// An attempt to write to a read-only SQLite file.
pub(crate) fn is_read_only(error: &Driver) -> bool {
    matches!(Code::of(error), Some(Code::Sqlite(8)))
}

/// Whether SQLite may have found no folder for a temporary file. diesel keeps no codes, so with diesel any I/O error counts.
pub(crate) fn may_lack_temporary_folder(error: &Error) -> bool {
    const IOERR_GETTEMPPATH: &str = "6410";
    match error.kind() {
        Kind::Database {
            source: source @ Driver::Database(refusal),
            ..
        } => {
            matches!(Code::of(source), Some(Code::Sqlite(_)))
                && refusal.code().as_deref() == Some(IOERR_GETTEMPPATH)
        }
        Kind::Driver {
            dialect: Dialect::Sqlite,
            source,
            ..
        } => match source.code() {
            Some(code) => code == IOERR_GETTEMPPATH,
            None => source.to_string().contains("disk I/O error"),
        },
        _ => false,
    }
}

//! Classifies driver errors.

use sqlx::Error as Driver;

use super::{Dialect, DriverError};
use crate::{Error, error::Kind};

/// What a relay makes of a failed operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The connection is gone or can't be trusted: make a new one.
    Connection,
    /// The whole database is busy: try again later.
    Busy,
    /// Another transaction holds a row, or the statement lost a race for one: try with fewer rows.
    Locked,
    /// A part of a file can't be read or written: that of one row, or all.
    Storage,
    /// The statement itself was refused, for one of its rows or for all.
    Refused,
}

pub(crate) fn fault(error: &Error) -> Fault {
    let source = match error.kind() {
        Kind::Database { source, .. } => source,
        _ => return Fault::Connection,
    };
    let code = match (Code::of(source), source) {
        (Some(code), _) => code,
        // A value that is not what its column should hold.
        (None, Driver::ColumnDecode { .. } | Driver::Decode(_)) => return Fault::Refused,
        (None, _) => return Fault::Connection,
    };
    match code {
        _ if is_connection(source) || of_an_outdated_session(source) || code.is_server_fault() => {
            Fault::Connection
        }
        _ if is_replica(source) => Fault::Connection,
        _ if code.is_storage() => Fault::Storage,
        // SQLite has one writer, which holds all rows.
        Code::Sqlite(_) if is_retryable(source) => Fault::Busy,
        _ if is_retryable(source) || code.is_cancelled() => Fault::Locked,
        _ => Fault::Refused,
    }
}

/// What the database says is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Code {
    /// SQLite's, which may look like a SQLSTATE.
    Sqlite(u32),
    /// The server's number: hardly anything has a SQLSTATE of its own there.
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
            // The low byte is the kind.
            return code.parse().ok().map(|code: u32| Self::Sqlite(code & 0xff));
        }
        Some(Self::State(code))
    }

    /// What another driver has handed on.
    fn given(dialect: Dialect, error: &DriverError) -> Option<Self> {
        let code = error.code()?;
        Some(match dialect {
            // The low byte is the kind.
            Dialect::Sqlite => Self::Sqlite(code.parse::<u32>().ok()? & 0xff),
            Dialect::Mysql => match code.parse() {
                Ok(number) if code.len() < 5 => Self::Mysql(number),
                _ => Self::State(code.to_owned()),
            },
            Dialect::Postgres => Self::State(code.to_owned()),
        })
    }

    /// The same transaction may succeed when it is run again: see [`is_retryable`].
    fn is_retryable(&self) -> bool {
        match self {
            Self::Sqlite(code) => matches!(code, 5 | 6),
            Self::Mysql(code) => matches!(code, 1213 | 1205 | 3572 | 1020 | 1412),
            Self::State(code) => matches!(&**code, "40001" | "40P01" | "55P03"),
        }
    }

    /// The server, not the statement, is in trouble: out of resources, or demoted to a standby. Damaged data and internal
    /// errors are not among it: they may be those of one row, or of a trigger.
    fn is_server_fault(&self) -> bool {
        match self {
            // Read-only, full.
            Self::Sqlite(code) => matches!(code, 8 | 13),
            // Disk full, out of memory (twice), table full, read-only (twice, and a transaction), and a member of a group
            // that may not commit now (twice).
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

    /// The statement was cancelled, by our own limit or by an administrator's hand.
    fn is_cancelled(&self) -> bool {
        match self {
            Self::Sqlite(_) => false,
            // By hand, and by the limit of MariaDB's or MySQL's.
            Self::Mysql(code) => matches!(code, 1317 | 1969 | 3024),
            Self::State(code) => code == "57014",
        }
    }

    /// The server is starting or stopping, or has no room for one more connection; or a proxy can't reach it.
    fn is_down(&self) -> bool {
        match self {
            Self::Sqlite(_) => false,
            // 1047 is a node that has no part in its cluster yet.
            Self::Mysql(code) => {
                matches!(code, 1040 | 1047 | 1053 | 1203 | 1226) || of_a_proxy(*code)
            }
            Self::State(code) => matches!(&**code, "57P01" | "57P02" | "57P03" | "53300"),
        }
    }

    /// What a server says of a connection that it ends or does not let in, and of what it could not read from it or
    /// write to it.
    fn is_connection(&self) -> bool {
        match self {
            // CANTOPEN and NOTADB.
            Self::Sqlite(code) => matches!(code, 14 | 26),
            // A login that is refused meets a session, too, where a proxy logs in anew behind it.
            Self::Mysql(code) => matches!(
                code,
                1042 | 1043 | 1045 | 1080 | 1129 | 1130 | 1152
                    ..=1161 | 1184 | 1820 | 1862 | 1927 | 3118 | 3169 | 4031 | 4151
            ),
            // 25P03 and 25P04 are the limits of a transaction, which end its session.
            Self::State(code) => ["08", "28", "57P", "25P03", "25P04"]
                .iter()
                .any(|class| code.starts_with(class)),
        }
    }
}

/// What no server says itself. A proxy hands on the numbers that its own driver has for a lost connection, or has some of
/// its own: ProxySQL from 9001 (but 9003 is a command that it does not know), Amazon's from 9501.
fn of_a_proxy(code: u16) -> bool {
    matches!(code, 2000..=2999 | 9001 | 9002 | 9004..=9999)
}

/// How a transaction lost a race for a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LostRace {
    /// It was chosen to end a deadlock.
    Deadlock,
    /// Another transaction has the lock.
    Lock,
}

impl LostRace {
    pub(super) fn of(error: &Driver) -> Option<Self> {
        match Code::of(error)? {
            Code::Mysql(1213 | 1020) => Some(Self::Deadlock),
            // The wait was too long, or NOWAIT.
            Code::Mysql(1205 | 3572) => Some(Self::Lock),
            _ => None,
        }
    }
}

/// The role lacks a privilege on a table, on MySQL.
pub(super) fn is_denied(error: &Driver) -> bool {
    matches!(Code::of(error), Some(Code::Mysql(1142)))
}

/// A unique key is taken, on MySQL.
pub(super) fn is_duplicate(error: &Driver) -> bool {
    matches!(Code::of(error), Some(Code::Mysql(1062)))
}

/// Serialization failure, deadlock, lock not to be had, a table that was altered under a snapshot, a group that refused the
/// commit, SQLite busy or locked.
pub(crate) fn is_retryable(error: &Driver) -> bool {
    Code::of(error).is_some_and(|code| code.is_retryable())
}

/// [`is_retryable`], [`is_missing_table`] and [`is_connection`] of another driver's error.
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
            Code::State(code) => matches!(&**code, "42P01" | "3F000" | "42703" | "42S02" | "42S22"),
        };
        Self {
            is_retryable: code.is_retryable(),
            is_missing_table,
            is_connection: code.is_connection() || code.is_down(),
        }
    }
}

/// The table, its schema or one of its columns is not there.
pub(crate) fn is_missing_table(error: &Driver) -> bool {
    match (Code::of(error), error) {
        (Some(Code::Sqlite(_)), Driver::Database(error)) => {
            error.message().starts_with("no such table")
                || error.message().starts_with("no such column")
        }
        (Some(Code::Mysql(code)), _) => matches!(code, 1146 | 1054 | 1049),
        (Some(Code::State(code)), Driver::Database(error)) => {
            matches!(&*code, "42P01" | "3F000" | "42703") && !in_a_function(&**error)
        }
        _ => false,
    }
}

/// A prepared statement is there already, or is not there: what a session looks like that several
/// clients take turns on.
pub(crate) fn is_stale_statement(error: &Driver) -> bool {
    match Code::of(error) {
        Some(Code::State(code)) => matches!(&*code, "42P05" | "26000"),
        _ => false,
    }
}

/// The table is not there, this role may not write to it, or nobody may.
#[cfg(any(feature = "mysql", feature = "postgres", feature = "sqlite"))]
pub(super) fn is_closed(error: &Driver) -> bool {
    let refuses = match Code::of(error) {
        Some(Code::Sqlite(code)) => code == 8,
        Some(Code::Mysql(code)) => matches!(code, 1142 | 1143 | 1290 | 1792 | 1836),
        Some(Code::State(code)) => matches!(&*code, "42501" | "25006"),
        None => false,
    };
    refuses || is_missing_table(error)
}

/// The session does not have a statement as the server wants it: the table has changed since it was prepared, or the session
/// is another one behind the same address. Or the server had ended the session before it was asked. In each case nothing
/// was done.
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

/// The server does not answer, is starting or stopping, or has no room for one more connection.
pub(crate) fn is_down(error: &Driver) -> bool {
    match error {
        Driver::Io(_) | Driver::PoolTimedOut => true,
        _ => Code::of(error).is_some_and(|code| code.is_down()),
    }
}

/// The server takes no writes now, as a replica before its promotion.
pub(crate) fn is_replica(error: &Driver) -> bool {
    match Code::of(error) {
        Some(Code::Sqlite(_)) | None => false,
        Some(Code::Mysql(code)) => matches!(code, 1290 | 1836),
        // The second one is the answer to `BEGIN READ WRITE`.
        Some(Code::State(code)) => {
            code == "25006" || (code == "0A000" && raised_by(error, "call_bool_check_hook"))
        }
    }
}

/// The session has ended with this error, or was not let in, whatever the code is.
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

/// The server's own function that raised the error: its name is not translated.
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

/// The server names the function, such as a trigger of the user's, in which the error arose.
fn in_a_function(error: &dyn sqlx::error::DatabaseError) -> bool {
    #[cfg(feature = "postgres")]
    if let Some(error) = error.try_downcast_ref::<sqlx::postgres::PgDatabaseError>() {
        return error.r#where().is_some();
    }
    let _ = error;
    false
}

/// An attempt to write to a SQLite file that may only be read.
pub(crate) fn is_read_only(error: &Driver) -> bool {
    matches!(Code::of(error), Some(Code::Sqlite(8)))
}

//! A named statement with its parameters, independent of the database that will run it.

use std::time::Duration;

use uuid::Uuid;

use crate::{
    row::route::{Queue, Route},
    store::{
        Announcement, DbTime, Dialect, Prepared, Table,
        notify::wake::Signals,
        sql::{expand, expand_for_sqlite, fill, find},
    },
};

/// The `.sql` files of one name, one for each database.
#[derive(Debug)]
pub(super) struct File {
    pub(super) mysql: &'static str,
    pub(super) postgres: &'static str,
    pub(super) sqlite: &'static str,
}

/// Includes the files of this name, for the databases whose features are enabled.
macro_rules! sql_file {
    ($name:literal) => {
        &$crate::store::portable::statement::File {
            mysql: sql_file!("mysql", $name),
            postgres: sql_file!("postgres", $name),
            sqlite: sql_file!("sqlite", $name),
        }
    };
    ($database:literal, $name:literal) => {
        if cfg!(feature = $database) {
            include_str!(concat!("../", $database, "/sql/", $name, ".sql"))
        } else {
            ""
        }
    };
}
pub(super) use sql_file;

impl File {
    pub(super) fn statement(&'static self, name: &'static str) -> Statement {
        Statement {
            file: self,
            name,
            values: Vec::new(),
            part: None,
            wakes: false,
            announcement: None,
        }
    }

    /// The text of a statement, with the names of these tables.
    pub(super) fn text(&self, name: &str, table: &Table, dialect: Dialect) -> String {
        let sql = |file: &'static str| expand(find(file, name), dialect);
        match dialect {
            Dialect::Mysql => table.render_in_backticks(&sql(self.mysql)),
            Dialect::Postgres => table.render(&sql(self.postgres), "public"),
            Dialect::Sqlite => table.render(&expand_for_sqlite(find(self.sqlite, name)), "main"),
        }
    }
}

/// A statement of a [`File`]. Its text refers to the values by number, and does not have to use all of them.
#[derive(Debug, Clone)]
pub(super) struct Statement {
    file: &'static File,
    name: &'static str,
    values: Vec<Value>,
    /// A placeholder, and the name of the block that fills it.
    part: Option<(&'static str, &'static str)>,
    wakes: bool,
    announcement: Option<Announcement>,
}

impl Statement {
    pub(super) fn bind(mut self, value: impl Into<Value>) -> Self {
        self.values.push(value.into());
        self
    }

    /// Binds two parameters: `topic` and `subscriber`.
    pub(super) fn bind_queue(self, queue: &Queue<impl AsRef<str>>) -> Self {
        let Queue { topic, subscriber } = queue.borrowed();
        self.bind(topic).bind(subscriber)
    }

    /// Binds seven parameters: the columns of the route.
    pub(super) fn bind_route(self, route: &Route<impl AsRef<str>>) -> Self {
        self.bind_queue(&route.queue)
            .bind(route.lane_column())
            .bind(route.blocked_key_column())
            .bind(route.variant.version)
            .bind(route.variant.sealed)
            .bind(route.variant.share)
    }

    /// Fills a placeholder with another block of the same file.
    pub(super) fn with_part(self, placeholder: &'static str, block: &'static str) -> Self {
        Self {
            part: Some((placeholder, block)),
            ..self
        }
    }

    /// Makes Postgres notify listening relays at the commit. The statement must return the column `id`.
    pub(super) fn waking(self) -> Self {
        Self {
            wakes: true,
            ..self
        }
    }

    /// Like `waking`, but only the relays that the announcement concerns look for rows.
    pub(super) fn announcing(self, announcement: Announcement) -> Self {
        Self {
            announcement: Some(announcement),
            ..self.waking()
        }
    }

    pub(super) fn render(mut self, outbox: &Prepared, dialect: Dialect) -> Sql {
        let settings = outbox.settings();
        let mut text = self.file.text(self.name, &settings.table, dialect);
        if let Some((placeholder, block)) = self.part {
            text = fill(
                &text,
                placeholder,
                &self.file.text(block, &settings.table, dialect),
            );
        }
        if self.wakes && settings.wake && dialect == Dialect::Postgres {
            let signals = Signals::of(&settings.table);
            text = match self.announcement {
                None => signals.notifying("id", &text),
                Some(announcement) => {
                    self.values.push(Some(announcement.to_string()).into());
                    signals.announcing("id", &text, &format!("${}", self.values.len()))
                }
            };
        }
        Sql {
            text,
            values: self.values,
        }
    }
}

/// A statement in the dialect of one database.
#[derive(Debug)]
pub(in crate::store) struct Sql {
    pub(in crate::store) text: String,
    pub(in crate::store) values: Vec<Value>,
}

/// A parameter. Each database's function `bind` converts it to that database's type and unit.
#[derive(Debug, Clone)]
pub(in crate::store) enum Value {
    Text(Option<String>),
    /// MySQL compares dedup keys as bytes.
    DedupKey(String),
    Id(Option<Uuid>),
    /// Lists are arrays on Postgres, and JSON on the other databases.
    Ids(Vec<Uuid>),
    Int(Option<i32>),
    /// A 64-bit integer that is not a count, such as `blocked_key`.
    Big(Option<i64>),
    Bool(bool),
    /// A number of rows. `None` means no limit.
    Count(Option<u64>),
    /// SQLite rounds it down to a millisecond.
    Time(Option<DbTime>),
    /// A lower bound, which SQLite rounds up to a millisecond.
    Since(Option<DbTime>),
    Duration(Duration),
    Texts(Vec<String>),
    Bools(Vec<bool>),
}

macro_rules! values {
    ($($from:ty => $convert:expr,)+) => {$(
        impl From<$from> for Value {
            fn from(value: $from) -> Self {
                let convert: fn($from) -> Self = $convert;
                convert(value)
            }
        }
    )+};
}

values! {
    &str => |text| Self::Text(Some(text.to_owned())),
    Option<&str> => |text| Self::Text(text.map(str::to_owned)),
    Option<String> => Self::Text,
    Uuid => |id| Self::Id(Some(id)),
    Option<Uuid> => Self::Id,
    &[Uuid] => |ids| Self::Ids(ids.to_vec()),
    i32 => |number| Self::Int(Some(number)),
    i16 => |number| Self::Int(Some(number.into())),
    i64 => |number| Self::Big(Some(number)),
    bool => Self::Bool,
    u32 => |rows| Self::Count(Some(rows.into())),
    u64 => |rows| Self::Count(Some(rows)),
    Option<u64> => Self::Count,
    DbTime => |time| Self::Time(Some(time)),
    Option<DbTime> => Self::Time,
    Duration => Self::Duration,
}

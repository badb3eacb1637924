//! Support for transactions of diesel, a blocking driver.

use diesel_2::{
    QueryableByName, RunQueryDsl as _,
    backend::Backend,
    connection::{LoadConnection, TransactionManager as _},
    deserialize::{FromSql, Result as Read},
    result::{DatabaseErrorKind, Error as Refused},
    row::NamedRow,
    sql_types::Text,
};

use crate::{
    Error,
    publish::{EnlistBlocking, EnlistedBlocking},
    store::{Dialect, DriverError},
};

macro_rules! diesel {
    ($backend:ty, $dialect:ident) => {
        /// Implemented for every connection to this database, including pooled ones, because diesel has no separate transaction type.
        impl<C: LoadConnection<Backend = $backend>> EnlistBlocking<$backend> for C {
            fn enlist_blocking(&mut self) -> Result<EnlistedBlocking<'_>, Error> {
                let status = C::TransactionManager::transaction_manager_status_mut(self);
                if !matches!(status.transaction_depth(), Ok(Some(_))) {
                    return Err(Error::not_in_transaction());
                }
                let mut run = |sql: &str, parameter: Option<&str>| {
                    let Some(parameter) = parameter else {
                        return self.batch_execute(sql).map(|()| Vec::new());
                    };
                    let query = diesel_2::sql_query(sql).bind::<Text, _>(parameter);
                    let may_have_no_result =
                        Dialect::$dialect == Dialect::Mysql && !sql.starts_with("SELECT");
                    let rows: Vec<Answer> = match query.load(self) {
                        // diesel runs a statement that has no result, and then fails to find its columns. The text does not tell
                        // whether there is one, because only MariaDB reads an INSERT's RETURNING.
                        Err(Refused::DeserializationError(_)) if may_have_no_result => Vec::new(),
                        rows => rows?,
                    };
                    Ok(rows.into_iter().map(|row| row.answer).collect())
                };
                Ok(EnlistedBlocking::by(
                    Dialect::$dialect,
                    move |sql, parameter| run(sql, parameter).map_err(refused),
                ))
            }
        }
    };
}

#[cfg(feature = "diesel-2-mariadb")]
diesel!(diesel_2::mariadb::Mariadb, Mysql);
diesel!(diesel_2::mysql::Mysql, Mysql);
diesel!(diesel_2::pg::Pg, Postgres);
#[cfg(feature = "diesel-2-sqlite")]
diesel!(diesel_2::sqlite::Sqlite, Sqlite);

pub(super) struct Answer {
    pub(super) answer: String,
}

impl<DB: Backend> QueryableByName<DB> for Answer
where
    String: FromSql<Text, DB>,
{
    fn build<'a>(row: &impl NamedRow<'a, DB>) -> Read<Self> {
        NamedRow::get::<Text, _>(row, "answer").map(|answer| Self { answer })
    }
}

/// Converts a diesel error. diesel does not keep the SQLSTATE, and has error kinds for only a few codes.
pub(super) fn refused(error: Refused) -> DriverError {
    let code = match &error {
        Refused::DatabaseError(DatabaseErrorKind::SerializationFailure, _) => Some("40001"),
        _ => None,
    };
    DriverError::new(code, error)
}

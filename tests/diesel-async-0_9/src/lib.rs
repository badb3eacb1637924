use diesel::{QueryableByName, result::Error as DieselError, sql_types::Text};
use diesel_async::{
    AnsiTransactionManager, AsyncPgConnection, RunQueryDsl as _, SimpleAsyncConnection as _,
    TransactionManager as _,
};
use outbox::{
    driver::{Answering, Dialect, Driver, DriverError},
    publish::{Enlist, Enlisted},
};

/// Inside `conn.transaction(..)`, write `message.publish(&mut Tx(conn)).await?`.
pub struct Tx<'c>(pub &'c mut AsyncPgConnection);

impl Enlist for Tx<'_> {
    fn enlist(&mut self) -> Result<Enlisted<'_>, outbox::Error> {
        match AnsiTransactionManager::transaction_manager_status_mut(self.0).transaction_depth() {
            Ok(Some(_)) => Ok(Enlisted::by(Dialect::Postgres, self)),
            _ => Err(outbox::Error::not_in_transaction()),
        }
    }
}

/// Refuses a connection on which a transaction was cancelled.
pub fn checked(conn: &mut AsyncPgConnection) -> Result<&mut AsyncPgConnection, DieselError> {
    if AnsiTransactionManager::is_broken_transaction_manager(conn) {
        Err(DieselError::BrokenTransactionManager)
    } else {
        Ok(conn)
    }
}

#[derive(QueryableByName)]
struct Row {
    #[diesel(sql_type = Text)]
    answer: String,
}

impl Driver for Tx<'_> {
    fn run<'a>(&'a mut self, sql: &'a str, parameter: Option<&'a str>) -> Answering<'a> {
        Box::pin(async move {
            let rows: Result<Vec<Row>, _> = match parameter {
                None => self.0.batch_execute(sql).await.map(|()| Vec::new()),
                Some(text) => {
                    diesel::sql_query(sql)
                        .bind::<Text, _>(text)
                        .load(self.0)
                        .await
                }
            };
            Ok(rows
                .map_err(driver_error)?
                .into_iter()
                .map(|row| row.answer)
                .collect())
        })
    }
}

fn driver_error(error: DieselError) -> DriverError {
    use diesel::result::DatabaseErrorKind::SerializationFailure;
    let is_retryable = matches!(error, DieselError::DatabaseError(SerializationFailure, _));
    DriverError::new(is_retryable.then_some("40001"), error)
}

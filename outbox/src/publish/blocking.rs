//! Support for blocking drivers. The library's futures yield each statement to a loop that runs it, so no async runtime is needed.

use std::{
    fmt,
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use parking_lot::Mutex;

use super::{Enlisted, Publishing, Sqlx};
use crate::{
    Error,
    store::{Answering, Dialect, Driver, DriverError},
};

/// A blocking version of [`Driver::run`].
type Run<'t> = dyn FnMut(&str, Option<&str>) -> Result<Vec<String>, DriverError> + 't;

/// An open transaction of a blocking driver. It is the counterpart of [`Enlist`](crate::publish::Enlist) for use with [`blocking`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an open transaction of a blocking driver",
    label = "not an open transaction",
    note = "each connection type needs its feature of `outbox`: `diesel-2` for diesel's `PgConnection` and `MysqlConnection`, \
            `diesel-2-sqlite` for `SqliteConnection`, `diesel-2-mariadb` for `MariadbConnection`, and `rusqlite-0_43` for rusqlite 0.43",
    note = "with an async driver, call `publish(&mut tx).await?`"
)]
pub trait EnlistBlocking<Via = Sqlx> {
    /// Returns the connection on which the transaction is open.
    ///
    /// # Errors
    ///
    /// [`Error::is_not_in_transaction`] if the type does not guarantee an open transaction, and none is open.
    fn enlist_blocking(&mut self) -> Result<EnlistedBlocking<'_>, Error>;
}

/// A blocking driver's connection with an open transaction.
pub struct EnlistedBlocking<'t> {
    dialect: Dialect,
    run: Box<Run<'t>>,
}

impl<'t> EnlistedBlocking<'t> {
    /// Wraps a function that runs statements, like a blocking [`Driver::run`]. You must ensure that `run` executes them in an open
    /// transaction.
    pub fn by(
        dialect: Dialect,
        run: impl FnMut(&str, Option<&str>) -> Result<Vec<String>, DriverError> + 't,
    ) -> Self {
        Self {
            dialect,
            run: Box::new(run),
        }
    }
}

impl fmt::Debug for EnlistedBlocking<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.dialect.fmt(f)
    }
}

/// Runs one call of this library in the open transaction of a blocking driver. This works for every function that takes a transaction.
///
/// ```
/// # fn example(reminder: uuid::Uuid, conn: &mut impl outbox::publish::EnlistBlocking) -> Result<(), outbox::Error> {
/// use outbox::{Outbox, publish::blocking};
///
/// blocking(conn, |tx| Outbox::default().cancel(reminder, tx))?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// Returns the errors of the call.
///
/// A blocking driver can't be interrupted, so configure its own timeouts. The publish timeout can be reported only after the driver
/// has returned, and does not apply outside a tokio runtime.
pub fn blocking<Via, T: EnlistBlocking<Via> + ?Sized, O>(
    tx: &mut T,
    call: impl for<'a, 'd> FnOnce(&'a mut Enlisted<'d>) -> Publishing<'a, O>,
) -> Result<O, Error> {
    let EnlistedBlocking { dialect, mut run } = tx.enlist_blocking()?;
    let asking = Asking::default();
    let mut driver = asking.clone();
    let mut enlisted = Enlisted::by(dialect, &mut driver);
    let mut call = call(&mut enlisted);
    loop {
        let mut context = Context::from_waker(Waker::noop());
        if let Poll::Ready(done) = call.as_mut().poll(&mut context) {
            return done;
        }
        let mut asked = asking.lock();
        match std::mem::take(&mut *asked) {
            Asked::Question(sql, parameter) => {
                *asked = Asked::Answer(run(&sql, parameter.as_deref()));
            }
            _ => {
                return Err(Error::config(
                    "the future passed to `blocking` awaited something other than an outbox call; pass only one call of outbox",
                ));
            }
        }
    }
}

/// A driver that passes each statement from the future to the loop in `blocking`, and passes the result back.
#[derive(Clone, Default)]
struct Asking(Arc<Mutex<Asked>>);

#[derive(Default)]
enum Asked {
    #[default]
    Nothing,
    Question(String, Option<String>),
    Answer(Result<Vec<String>, DriverError>),
}

impl Asking {
    fn lock(&self) -> parking_lot::MutexGuard<'_, Asked> {
        self.0.lock()
    }
}

impl Driver for Asking {
    fn run<'a>(&'a mut self, sql: &'a str, parameter: Option<&'a str>) -> Answering<'a> {
        Box::pin(poll_fn(move |_| {
            let mut asked = self.lock();
            match std::mem::take(&mut *asked) {
                Asked::Answer(answer) => Poll::Ready(answer),
                _ => {
                    *asked = Asked::Question(sql.to_owned(), parameter.map(str::to_owned));
                    Poll::Pending
                }
            }
        }))
    }
}

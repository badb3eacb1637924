//! Exactly-once effects: the handler settles its message in its own transaction.

use std::{
    fmt,
    ops::{Deref, DerefMut},
};

use sqlx::{Pool, Transaction};

use super::{Delivery, IntoOutcome, Outcome, delivery::Settles, error::BoxError};
use crate::{
    Error,
    cause::{self, Cause},
    error::{Context as _, Kind},
    publish::{Enlist, Enlisted, EnlistedDatabase, Publishing, answered, guarded::Guarded},
    store,
};

impl Delivery {
    /// Settles the message (records it as handled) in the transaction `tx`, so that the transaction's other writes happen exactly
    /// once.
    ///
    /// The transaction must be in the outbox's own database. Call this method first in the transaction, then do your work,
    /// commit, and return.
    ///
    /// Messages that the handler publishes after this call carry this message's id as their [cause](Self::causation_id).
    ///
    /// The commit decides the outcome. If the handler returns without committing, the attempt has failed and the message is
    /// retried. If the handler fails after the commit, the attempt has succeeded. To have the compiler check that you commit, use
    /// [`begin`](Self::begin).
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # #[cfg(feature = "postgres")]
    /// # mod example {
    /// # use super::OrderPlaced;
    /// use outbox::{Delivery, HandlerError, State};
    ///
    /// #[outbox::handler]
    /// async fn take_stock(
    ///     order: OrderPlaced,
    ///     State(pool): State<sqlx::PgPool>,
    ///     delivery: Delivery,
    /// ) -> Result<(), HandlerError> {
    ///     let mut tx = pool.begin().await?;
    ///     delivery.settle_in(&mut tx).await?;
    ///     sqlx::query("UPDATE stock SET left = left - 1 WHERE id = $1").bind(order.id).execute(&mut *tx).await?;
    ///     tx.commit().await?;
    ///     Ok(())
    /// }
    /// # }
    /// # fn main() {}
    /// ```
    ///
    /// On a delivery created by [`Delivery::test`], this method does nothing.
    ///
    /// # Errors
    ///
    /// [`Error::is_lease_lost`] if another relay has claimed the message, if the message is already settled, or if it is stored
    /// in a different database. Roll the transaction back.
    ///
    /// [`Error::is_retryable`] on Postgres at isolation levels above READ COMMITTED, if the lease was renewed after the
    /// transaction's first read. Calling this method first in the transaction avoids that.
    ///
    /// For other errors, see [`Outbox::publish`](crate::Outbox::publish).
    pub fn settle_in<'t, Via, T: Enlist<Via> + ?Sized>(&self, tx: &'t mut T) -> Publishing<'t, ()> {
        let delivery = self.clone();
        let enlisted = tx.enlist();
        Box::pin(async move {
            let Enlisted(mut on) = enlisted?;
            let parts = &*delivery.0;
            let Some(Settles {
                outbox,
                lease,
                success,
                ..
            }) = &parts.settles
            else {
                return Ok(());
            };
            let settled = store::settle(outbox.prepared(), &mut on, *lease, success);
            if answered(outbox, "settling the message", settled).await? {
                parts.lease.settled_in_tx();
                cause::set(Cause {
                    id: delivery.published_id(),
                    correlation_id: delivery.correlation_id().into_owned(),
                });
                Ok(())
            } else {
                Err(Error::new(Kind::LeaseLost))
            }
        })
    }

    /// Tells the relay what `settle_in` tells it, and returns the lease whose row the simulated transaction deletes.
    #[cfg(test)]
    pub(crate) fn settle_in_simulation(&self) -> store::LeaseId {
        self.0.lease.settled_in_tx();
        self.0.settles.as_ref().expect("a handler's delivery").lease
    }

    /// Begins a transaction and settles the message in it, as [`settle_in`](Self::settle_in) does.
    ///
    /// The transaction's [`commit`](DeliveryTransaction::commit) returns a [`Committed`]. If you make that the handler's return
    /// type, a handler that forgets to commit does not compile.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # #[cfg(feature = "postgres")]
    /// # mod example {
    /// # use super::OrderPlaced;
    /// use outbox::{Delivery, HandlerError, State, handle::Committed};
    ///
    /// #[outbox::handler]
    /// async fn take_stock(
    ///     order: OrderPlaced,
    ///     State(pool): State<sqlx::PgPool>,
    ///     delivery: Delivery,
    /// ) -> Result<Committed, HandlerError> {
    ///     let mut tx = delivery.begin(&pool).await?;
    ///     sqlx::query("UPDATE stock SET left = left - 1 WHERE id = $1").bind(order.id).execute(&mut *tx).await?;
    ///     Ok(tx.commit().await?)
    /// }
    /// # }
    /// # fn main() {}
    /// ```
    ///
    /// The transaction holds a connection of `pool` until it ends. If the handlers that call this method can take all of the pool's
    /// connections, the relay logs a warning once. Give those handlers a `concurrency` below the pool's size.
    ///
    /// # Errors
    ///
    /// See [`settle_in`](Self::settle_in).
    #[rustfmt::skip] // The compiler quotes the next line to a caller who passes another kind of pool.
    pub async fn begin<DB: EnlistedDatabase>( // sqlx 0.9 only; otherwise use your own transaction and `delivery.settle_in(&mut tx)`
        &self,
        pool: &Pool<DB>,
    ) -> Result<DeliveryTransaction<DB>, Error> {
        const DOING: &str = "beginning the handler's transaction";
        if let Some(settles) = &self.0.settles {
            settles.pool_user.takes_from(pool);
        }
        let tx = DB::begin(pool).await.context(DOING)?;
        let mut tx = Guarded::new(tx, pool, |tx, pool| drop(DB::abandon(tx, pool)));
        self.settle_in(&mut *tx).await?;
        Ok(DeliveryTransaction(tx))
    }
}

/// A transaction that settles the handler's message; see [`Delivery::begin`]. If you drop it without calling
/// [`commit`](Self::commit), it is rolled back.
pub struct DeliveryTransaction<DB: sqlx::Database>(Guarded<Transaction<'static, DB>, DB>);

impl<DB: sqlx::Database> DeliveryTransaction<DB> {
    /// Borrows the underlying sqlx transaction, so that you can pass it to a function that takes one. Statements that you run on
    /// it commit atomically with the settling of the message.
    ///
    /// ```no_run
    /// # #[cfg(feature = "postgres")]
    /// # async fn example(delivery: outbox::Delivery, pool: sqlx::PgPool) -> Result<outbox::handle::Committed, outbox::HandlerError> {
    /// async fn take_stock(tx: &mut sqlx::PgTransaction<'_>) -> sqlx::Result<()> {
    ///     sqlx::query("UPDATE stock SET pieces = pieces - 1").execute(&mut **tx).await?;
    ///     Ok(())
    /// }
    ///
    /// let mut tx = delivery.begin(&pool).await?;
    /// take_stock(tx.as_transaction()).await?;
    /// Ok(tx.commit().await?)
    /// # }
    /// ```
    pub fn as_transaction(&mut self) -> &mut Transaction<'static, DB> {
        &mut self.0
    }

    /// Commits the handler's writes and settles the message, atomically.
    ///
    /// # Errors
    ///
    /// Returns the database's error. If the commit succeeded and only the database's response was lost, the message is not
    /// delivered again.
    pub async fn commit(self) -> Result<Committed, sqlx::Error> {
        // Postgres reports no error for the COMMIT of an aborted transaction, so the relay checks for itself whether the message
        // was settled.
        self.0.unguarded().commit().await?;
        Ok(Committed(()))
    }
}

impl<DB: sqlx::Database> Deref for DeliveryTransaction<DB> {
    type Target = DB::Connection;

    fn deref(&self) -> &DB::Connection {
        &self.0
    }
}

impl<DB: sqlx::Database> DerefMut for DeliveryTransaction<DB> {
    fn deref_mut(&mut self) -> &mut DB::Connection {
        &mut self.0
    }
}

impl<DB: sqlx::Database> fmt::Debug for DeliveryTransaction<DB> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeliveryTransaction")
            .finish_non_exhaustive()
    }
}

#[diagnostic::do_not_recommend]
impl<DB: EnlistedDatabase> Enlist for DeliveryTransaction<DB> {
    fn enlist(&mut self) -> Result<Enlisted<'_>, Error> {
        self.as_transaction().enlist()
    }
}

/// Proof that a handler committed the transaction that settles its message.
///
/// Only [`DeliveryTransaction::commit`] creates this value, so a handler that returns it can't forget to commit.
#[derive(Debug)]
#[must_use = "return it from the handler"]
pub struct Committed(());

#[diagnostic::do_not_recommend]
impl IntoOutcome for Committed {
    fn into_outcome(self) -> Outcome {
        Outcome(Ok(()))
    }
}

#[diagnostic::do_not_recommend]
impl<E: Into<BoxError>> IntoOutcome for Result<Committed, E> {
    fn into_outcome(self) -> Outcome {
        self.map(|Committed(())| ()).into_outcome()
    }
}

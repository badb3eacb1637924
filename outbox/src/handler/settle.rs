//! Effects that happen exactly once: the handler's own transaction settles its message.

use std::{
    fmt,
    ops::{Deref, DerefMut},
};

use sqlx::{Pool, Transaction};

use super::{Delivery, IntoOutcome, Outcome, delivery::Settles, error::BoxError};
use crate::{
    Enlist, Enlisted, Error, Publishing,
    error::{Context as _, Kind},
    publish::{EnlistedDatabase, answered},
    store::{self, LeaseId},
};

impl Delivery {
    /// Settles the message as part of the transaction open on `tx`, in the outbox's own database: what else is written there
    /// happens exactly once. Do it first there, then commit, and return.
    ///
    /// A handler that returns without the commit has failed, and is tried again; one that fails after the commit has
    /// succeeded. [`begin`](Self::begin) leaves nothing to forget.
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
    /// In a unit test, on a delivery of [`Delivery::test`], it does nothing.
    ///
    /// # Errors
    ///
    /// [`Error::is_lease_lost`] if another relay has the message, if it was settled before, or if it stands in another
    /// database: roll back. [`Error::is_retryable`] at the isolation levels of Postgres above READ COMMITTED, if the lease
    /// was renewed since the transaction had begun to read; not if this comes first. See
    /// [`Outbox::publish`](crate::Outbox::publish) for the others.
    pub fn settle_in<'t, Via, T: Enlist<Via> + ?Sized>(&self, tx: &'t mut T) -> Publishing<'t, ()> {
        let (delivery, enlisted) = (self.clone(), tx.enlist());
        Box::pin(async move {
            let Enlisted(mut on) = enlisted?;
            let parts = &*delivery.0;
            let Some(Settles {
                outbox,
                token,
                keep,
                ..
            }) = &parts.settles
            else {
                return Ok(());
            };
            let lease = LeaseId {
                message: parts.id,
                token: *token,
            };
            let settled = store::settle(outbox.prepared(), &mut on, lease, *keep);
            match answered(outbox, "settling the message", settled).await? {
                true => {
                    parts.lease.settled_in_tx();
                    Ok(())
                }
                false => Err(Error::new(Kind::LeaseLost)),
            }
        })
    }

    /// Begins a transaction in which the message is settled, as [`settle_in`](Self::settle_in) does. Its
    /// [`commit`](DeliveryTransaction::commit) returns what a handler can return, so that one who forgets it does not compile.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # #[cfg(feature = "postgres")]
    /// # mod example {
    /// # use super::OrderPlaced;
    /// use outbox::{Committed, Delivery, HandlerError, State};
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
    pub async fn begin<DB: EnlistedDatabase>(
        &self,
        pool: &Pool<DB>,
    ) -> Result<DeliveryTransaction<DB>, Error> {
        const DOING: &str = "beginning the handler's transaction";
        if let Some(settles) = &self.0.settles {
            settles.pool_user.takes_from(pool);
        }
        let mut tx = DB::begin(pool).await.context(DOING)?;
        self.settle_in(&mut tx).await?;
        Ok(DeliveryTransaction(tx))
    }
}

/// A handler's transaction in which its message is settled; see [`Delivery::begin`]. Dropped without
/// [`commit`](Self::commit), it is rolled back.
pub struct DeliveryTransaction<DB: sqlx::Database>(Transaction<'static, DB>);

impl<DB: sqlx::Database> DeliveryTransaction<DB> {
    /// Lends the sqlx transaction, for a function that takes one. Its statements commit together with the message.
    ///
    /// ```no_run
    /// # #[cfg(feature = "postgres")]
    /// # async fn example(delivery: outbox::Delivery, pool: sqlx::PgPool) -> Result<outbox::Committed, outbox::HandlerError> {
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

    /// Commits what the handler did, and that its message is handled: both, or neither.
    ///
    /// # Errors
    ///
    /// The database's. If only its answer was lost, the message is not delivered again.
    pub async fn commit(self) -> Result<Committed, sqlx::Error> {
        // Postgres answers the COMMIT of a transaction that has failed as if all were well. So the relay looks for itself.
        self.0.commit().await?;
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
        self.0.enlist()
    }
}

/// That a handler's effects and its message were committed together; only
/// [`DeliveryTransaction::commit`] makes one. A handler that returns it can't forget to.
#[derive(Debug)]
#[must_use = "the handler returns it"]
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

//! Publishing: a message becomes a row inside the transaction that the caller already has open.
//!
//! The order is always the same: validate and serialize, then enlist in the transaction, then one
//! INSERT per chunk. Nothing is written before every message of the call has passed
//! its checks, so a bad one never aborts the caller's transaction.

mod blocking;
mod depth;
mod enlist;
mod envelope;
mod finite;
mod json;
mod publication;
mod replace;
mod timeout;

use std::{
    future::Future,
    pin::{Pin, pin},
    sync::Arc,
};

use tokio::runtime::Handle;

pub use self::{
    blocking::{EnlistBlocking, EnlistedBlocking, blocking},
    enlist::{Enlist, Enlisted, Sqlx},
    publication::Publication,
    replace::Replacement,
};
pub(crate) use self::{
    enlist::EnlistedDatabase,
    envelope::{Contents, check_delay, check_json},
    replace::REPLACES,
};
use crate::{
    Error, Outbox, Published,
    error::Kind,
    store::{self, Envelope},
};

/// The future of a publish: boxed, so that one mistake at the call prints one error, and `Send`.
pub type Publishing<'t, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 't>>;

/// What can be published: a message; an event, which publishes the message of its variant; a
/// [`Publication`], which is a message with options; and references, boxes and `Arc`s of these.
///
/// Implemented by [`#[outbox::message]`](macro@crate::message) and by
/// [`#[derive(outbox::Event)]`](derive@crate::Event), which also add these as methods of the type, so
/// that the trait need not be imported. With `methods = false` they don't, for types whose own methods
/// go by the same names.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an outbox message",
    label = "can't be published: this type has no topic",
    note = "annotate the type with `#[outbox::message(topic = \"...\")]`, or, if it is an enum of messages, with `#[derive(outbox::Event)]`"
)]
pub trait Publish {
    /// A publication with options: delay, dedup key, headers, id, another outbox.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
    /// let order = OrderPlaced { id: 42 };
    /// order.publication().header("tenant", "a").publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    fn publication(&self) -> Publication<'_>;

    /// Writes the message into the outbox as part of the transaction open on `tx`, with the default
    /// [`Outbox`].
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
    /// let published = OrderPlaced { id: 42 }.publish(tx).await?;
    /// println!("message {}", published.id);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Outbox::publish`].
    fn publish<'t, Via, T: Enlist<Via> + ?Sized>(&self, tx: &'t mut T) -> Publishing<'t, Published>
    where
        Self: Sized,
    {
        self.publication().publish(tx)
    }

    /// Writes many messages, in chunks of one statement each. The result is in the order of `messages`.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
    /// let orders = [OrderPlaced { id: 1 }, OrderPlaced { id: 2 }];
    /// OrderPlaced::publish_all(&orders, tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Outbox::publish`]. Nothing is written if one of them is invalid.
    fn publish_all<'t, 'm, Via, T: Enlist<Via> + ?Sized>(
        messages: impl IntoIterator<Item = &'m Self>,
        tx: &'t mut T,
    ) -> Publishing<'t, Vec<Published>>
    where
        Self: Sized + 'm,
    {
        Outbox::default().publish_all(messages, tx)
    }

    /// [`publish`](Self::publish) for a driver that blocks, such as diesel's and rusqlite's; it needs no runtime. For all else
    /// there is [`blocking`](crate::blocking).
    ///
    /// ```
    /// use outbox::Publish as _;
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # fn example(tx: &mut impl outbox::EnlistBlocking) -> Result<(), outbox::Error> {
    /// let published = OrderPlaced { id: 42 }.publish_sync(tx)?;
    /// println!("message {}", published.id);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Outbox::publish`].
    fn publish_sync<Via, T: EnlistBlocking<Via> + ?Sized>(
        &self,
        tx: &mut T,
    ) -> Result<Published, Error>
    where
        Self: Sized,
    {
        blocking(tx, |tx| self.publication().publish(tx))
    }

    /// [`publish_all`](Self::publish_all) for a driver that blocks.
    ///
    /// ```
    /// use outbox::Publish as _;
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # fn example(tx: &mut impl outbox::EnlistBlocking) -> Result<(), outbox::Error> {
    /// let orders = [OrderPlaced { id: 1 }, OrderPlaced { id: 2 }];
    /// OrderPlaced::publish_all_sync(&orders, tx)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Outbox::publish`].
    fn publish_all_sync<'m, Via, T: EnlistBlocking<Via> + ?Sized>(
        messages: impl IntoIterator<Item = &'m Self>,
        tx: &mut T,
    ) -> Result<Vec<Published>, Error>
    where
        Self: Sized + 'm,
    {
        blocking(tx, |tx| Outbox::default().publish_all(messages, tx))
    }
}

#[diagnostic::do_not_recommend]
impl<P: Publish + ?Sized> Publish for &P {
    fn publication(&self) -> Publication<'_> {
        (**self).publication()
    }
}

#[diagnostic::do_not_recommend]
impl<P: Publish + ?Sized> Publish for Box<P> {
    fn publication(&self) -> Publication<'_> {
        (**self).publication()
    }
}

#[diagnostic::do_not_recommend]
impl<P: Publish + ?Sized> Publish for Arc<P> {
    fn publication(&self) -> Publication<'_> {
        (**self).publication()
    }
}

impl Outbox {
    /// Writes `message`, or the one that an event wraps, into this outbox as part of the transaction
    /// open on `tx`. The transaction is neither begun nor committed here, and no second connection is
    /// used.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
    /// let billing = outbox::Outbox::builder().table("billing.outbox").build()?;
    /// billing.publish(&OrderPlaced { id: 42 }, tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Before anything is written: [`Error::is_not_in_transaction`],
    /// [`Error::is_invalid`], [`Error::is_too_large`], [`Error::is_config`] for a delay of more than
    /// 100 years. A message is invalid by its own rules, by a number that is infinite or NaN, which JSON lacks, and by
    /// more than 127 lists and objects in each other (100 on MySQL, 31 on MariaDB before 12.2). After that, the transaction must be rolled
    /// back: [`Error::is_timeout`] past the publish timeout, [`Error::is_schema_mismatch`] without
    /// the table, [`Error::is_retryable`] where the same transaction may succeed when run again,
    /// [`Error::is_connection`]. In a transaction in which a statement failed before, Postgres refuses
    /// this one as well, with its own error as the source.
    pub fn publish<'t, Via, P: Publish + ?Sized, T: Enlist<Via> + ?Sized>(
        &self,
        message: &P,
        tx: &'t mut T,
    ) -> Publishing<'t, Published> {
        message.publication().to(self).publish(tx)
    }

    /// Writes many messages in chunks of one statement each: events, publications mixed in type and
    /// options, or messages of one type, by value or by reference. The result is in their order. All go
    /// to this outbox, whatever [`Publication::to`] says.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use std::time::Duration;
    ///
    /// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
    /// let (now, later) = (OrderPlaced { id: 1 }, OrderPlaced { id: 2 });
    /// let mixed = [now.publication(), later.publication().delay(Duration::from_secs(60))];
    /// outbox::Outbox::default().publish_all(mixed, tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`publish`](Self::publish). Nothing is written if one of them is invalid.
    pub fn publish_all<'t, Via, P: Publish, T: Enlist<Via> + ?Sized>(
        &self,
        messages: impl IntoIterator<Item = P>,
        tx: &'t mut T,
    ) -> Publishing<'t, Vec<Published>> {
        let envelopes = messages
            .into_iter()
            .map(|message| message.publication().envelope(self))
            .collect();
        write(self.clone(), envelopes, tx.enlist())
    }
}

/// Writes envelopes on an enlisted connection.
fn write<'t>(
    outbox: Outbox,
    envelopes: Result<Vec<Envelope>, Error>,
    enlisted: Result<Enlisted<'t>, Error>,
) -> Publishing<'t, Vec<Published>> {
    Box::pin(async move {
        let (envelopes, Enlisted(mut on)) = (envelopes?, enlisted?);
        answered(&outbox, "publishing", async {
            depth::check(&outbox, &mut on, &envelopes).await?;
            store::insert(outbox.prepared(), on, &envelopes).await
        })
        .await
    })
}

/// Waits for the database no longer than the publish timeout.
pub(crate) async fn answered<T>(
    outbox: &Outbox,
    doing: &'static str,
    answer: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    // A driver that blocks has no runtime to keep the time, and other runtimes none of tokio's.
    if Handle::try_current().is_err() {
        return answer.await;
    }
    let after = outbox.settings().publish_timeout;
    timeout::within(after, pin!(answer))
        .await
        .unwrap_or_else(|| Err(Error::new(Kind::PublishTimeout { doing, after })))
}

//! Publishing inserts a message as a row, in the transaction that the caller already has open.
//!
//! The steps are always the same: validate and serialize, enlist in the transaction, then send one INSERT per chunk. Nothing is
//! written until every message of the call has passed its checks, so an invalid message never aborts the caller's transaction.

mod advice;
#[cfg(feature = "mysql")]
mod begin;
mod blocking;
mod depth;
#[cfg(feature = "testing")]
pub(crate) mod elsewhere;
mod enlist;
mod envelope;
mod finite;
pub(crate) mod guarded;
mod header_hook;
mod json;
pub(crate) mod publication;
mod read_back;
mod replace;
mod timeout;
pub(crate) mod trace_context;
pub(crate) mod validator;

use std::{
    future::Future,
    pin::{Pin, pin},
    sync::Arc,
};

use tokio::runtime::Handle;

pub use self::{
    blocking::{EnlistBlocking, EnlistedBlocking, blocking},
    enlist::{Enlist, Enlisted, Sqlx},
    header_hook::{NewHeaders, set_header_hook},
    publication::Publication,
    replace::Replacement,
};
pub(crate) use self::{
    enlist::EnlistedDatabase,
    envelope::{Contents, LONGEST_KEY, check_delay, check_json},
};
pub use crate::store::Fate;
use crate::{
    Error, Outbox, Published, cause,
    error::Kind,
    store::{self, Envelope},
};

/// The future that a publish returns. It is `Send`, and it is boxed so that a mistake at the call site causes only one compile error.
pub type Publishing<'t, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 't>>;

/// A value that can be published: a message, an event (which publishes the message in its variant), a [`Publication`] (a message with
/// options), or a reference, `Box` or `Arc` of one of these.
///
/// [`#[outbox::message]`](macro@crate::message) and [`#[derive(outbox::Event)]`](derive@crate::Event) implement this trait. They also
/// add inherent methods with the same names, so you don't need to import it. If your type already has methods with those names, turn
/// them off with `methods = false`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an outbox message",
    label = "can't be published: this type has no topic",
    note = "annotate the type with `#[outbox::message(topic = \"...\")]`, or an enum with `#[outbox::event(prefix = \"...\")]`, above its derives"
)]
pub trait Publish {
    /// Returns a publication on which you can set options, such as a delay, a dedup key, headers, an id or another outbox.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let order = OrderPlaced { id: 42 };
    /// order.publication().header("tenant", "a").publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    fn publication(&self) -> Publication<'_>;

    /// Writes the message to the default [`Outbox`], as part of the transaction `tx`.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let published = OrderPlaced { id: 42 }.publish(tx).await?;
    /// println!("message {}", published.id);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Outbox::publish`].
    #[rustfmt::skip] // The compiler quotes the next line to a caller who passes `&pool`.
    fn publish // takes `&mut tx`. If you have a pool, begin with `let mut tx = pool.begin().await?;` and commit afterwards
    <'t, Via, T: Enlist<Via> + ?Sized>(&self, tx: &'t mut T) -> Publishing<'t, Published>
    where
        Self: Sized,
    {
        self.publication().publish(tx)
    }

    /// Writes many messages, with one statement per chunk. The results are in the same order as `messages`.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let orders = [OrderPlaced { id: 1 }, OrderPlaced { id: 2 }];
    /// OrderPlaced::publish_all(&orders, tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Outbox::publish`]. If any message is invalid, nothing is written.
    #[rustfmt::skip] // The compiler quotes the next line to a caller who passes `&pool`.
    fn publish_all // takes `&mut tx`. If you have a pool, begin with `let mut tx = pool.begin().await?;` and commit afterwards
    <'t, 'm, Via, T: Enlist<Via> + ?Sized>(
        messages: impl IntoIterator<Item = &'m Self>,
        tx: &'t mut T,
    ) -> Publishing<'t, Vec<Published>>
    where
        Self: Sized + 'm,
    {
        Outbox::default().publish_all(messages, tx)
    }

    /// Like [`publish`](Self::publish), for a blocking driver such as diesel or rusqlite. It needs no async runtime. For other
    /// operations, use [`blocking()`].
    ///
    /// ```
    /// use outbox::Publish as _;
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # fn example(tx: &mut impl outbox::publish::EnlistBlocking) -> Result<(), outbox::Error> {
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

    /// Like [`publish_all`](Self::publish_all), for a blocking driver.
    ///
    /// ```
    /// use outbox::Publish as _;
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # fn example(tx: &mut impl outbox::publish::EnlistBlocking) -> Result<(), outbox::Error> {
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
    /// Writes `message` to this outbox, as part of the transaction `tx`. For an event, it writes the message that the event wraps.
    ///
    /// This neither begins nor commits the transaction, and uses no other connection.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let billing = outbox::Outbox::builder().table("billing.outbox").build()?;
    /// billing.publish(&OrderPlaced { id: 42 }, tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// These errors occur before anything is written:
    ///
    /// * [`Error::is_not_in_transaction`] if the connection has no open transaction.
    /// * [`Error::is_invalid`] if the message fails its validation rules, contains infinity or NaN (which JSON can't represent), or
    ///   nests arrays and objects more than 127 levels deep (100 on MySQL, 31 on MariaDB before 12.2).
    /// * [`Error::is_too_large`] if the payload or the headers exceed a size limit.
    /// * [`Error::is_config`] if an option is invalid, such as a delay of more than 100 years, if [`Publication::to`] names another
    ///   table or seal, or if the message's type is [`sealed`](crate::docs::sealing) and the outbox has no seal.
    ///
    /// After these errors, you must roll the transaction back:
    ///
    /// * [`Error::is_timeout`] if the publish timeout elapsed.
    /// * [`Error::is_schema_mismatch`] if the table does not exist.
    /// * [`Error::is_retryable`] if the transaction may succeed when you run it again.
    /// * [`Error::is_connection`] if the connection broke.
    /// * [`Error::is_config`] if a handler publishes with a dedup key that belongs to the message that it is handling. Call
    ///   [`replace`](Publication::replace) instead.
    ///
    /// If an earlier statement in the transaction failed, Postgres rejects the publish too, and its error is the source.
    #[rustfmt::skip] // The compiler quotes the next line to a caller who passes `&pool`.
    pub fn publish // takes `&mut tx`. If you have a pool, begin with `let mut tx = pool.begin().await?;` and commit afterwards
    <'t, Via, P: Publish + ?Sized, T: Enlist<Via> + ?Sized>(
        &self,
        message: &P,
        tx: &'t mut T,
    ) -> Publishing<'t, Published> {
        match message.publication().bound_for(self) {
            Ok(publication) => publication.to(self).publish(tx),
            Err(error) => Box::pin(async { Err(error) }),
        }
    }

    /// Writes many messages, with one statement per chunk. The results are in the same order as `messages`.
    ///
    /// You can pass events, messages of one type, or publications with different types and options, by value or by reference. All of
    /// them go to this outbox, so the call fails if [`Publication::to`] names another table or seal.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use std::time::Duration;
    ///
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let (now, later) = (OrderPlaced { id: 1 }, OrderPlaced { id: 2 });
    /// let mixed = [now.publication(), later.publication().delay(Duration::from_mins(1))];
    /// outbox::Outbox::default().publish_all(mixed, tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`publish`](Self::publish). If any message is invalid, nothing is written.
    #[rustfmt::skip] // The compiler quotes the next line to a caller who passes `&pool`.
    pub fn publish_all // takes `&mut tx`. If you have a pool, begin with `let mut tx = pool.begin().await?;` and commit afterwards
    <'t, Via, P: Publish, T: Enlist<Via> + ?Sized>(
        &self,
        messages: impl IntoIterator<Item = P>,
        tx: &'t mut T,
    ) -> Publishing<'t, Vec<Published>> {
        let envelopes = messages
            .into_iter()
            .map(|message| message.publication().bound_for(self)?.envelope(self))
            .collect::<Result<Vec<_>, _>>();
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
        let envelopes = envelopes?;
        let Enlisted(mut on) = enlisted?;
        let published = answered(&outbox, "publishing", async {
            depth::check(&outbox, &mut on, &envelopes).await?;
            store::insert(outbox.prepared(), on, &envelopes).await
        })
        .await?;
        for (envelope, published) in envelopes.iter().zip(&published) {
            check_not_handled(envelope, published)?;
        }
        Ok(published)
    })
}

/// Fails if a handler's message has the dedup key of the message that it is handling. A chain of messages would end there in silence.
///
/// A duplicate id is no error: a handler may pass its message on to another database under the same id, and be retried.
fn check_not_handled(envelope: &Envelope, published: &Published) -> Result<(), Error> {
    match published.fate {
        Fate::Duplicate { id, .. } if id != envelope.id && cause::handled().contains(&id) => {
            Err(Error::config(format!(
                "the message of topic `{}` was not published, because its dedup key belongs to the message that this handler is \
                 handling; to publish a successor under the same key, call `.replace(key, tx)` instead",
                envelope.topic
            )))
        }
        _ => Ok(()),
    }
}

/// Applies the publish timeout to a database operation.
pub(crate) async fn answered<T>(
    outbox: &Outbox,
    doing: &'static str,
    answer: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    // The timer needs tokio, which may be absent with a blocking driver or another async runtime.
    if Handle::try_current().is_err() {
        return answer.await;
    }
    let after = outbox.settings().publish_timeout;
    timeout::within(after, pin!(answer))
        .await
        .unwrap_or_else(|| Err(Error::new(Kind::PublishTimeout { doing, after })))
}

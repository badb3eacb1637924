//! What waits in an outbox, as a transaction sees it.

use std::{collections::BTreeMap, ops::Deref, time::Duration};

use uuid::Uuid;

use crate::{
    Enlist, Enlisted, Error, Message, Outbox, Publishing,
    decode::decode,
    error::Kind,
    publish::{REPLACES, answered},
    seal,
    store::{
        MessageVersion,
        testing::{READING, Waiting, waiting},
    },
};

/// A message that no relay has delivered yet; see [`undelivered`].
///
/// Derefs to the message and compares with it: `assert_eq!(undelivered, [OrderPlaced { id: 7 }])`.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Undelivered<M> {
    /// The message, decoded from its row.
    pub message: M,
    /// Its id.
    pub id: Uuid,
    /// Its key.
    pub key: Option<String>,
    /// Its headers, by name.
    pub headers: BTreeMap<String, String>,
    /// Its dedup key.
    pub dedup_key: Option<String>,
    /// How long after its publish it is due, to the millisecond; zero is at once. After a failed attempt,
    /// how long after its publish the next one is due.
    pub delay: Duration,
}

impl<M> Deref for Undelivered<M> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.message
    }
}

impl<M: PartialEq> PartialEq<M> for Undelivered<M> {
    fn eq(&self, message: &M) -> bool {
        self.message == *message
    }
}

/// The messages of type `M` that no relay has delivered yet, as the transaction sees them, in the order in which they were
/// published: `testing::undelivered::<OrderPlaced>(&mut tx).await?`. They are in the default [`Outbox`];
/// [`undelivered_in`] looks into another.
///
/// Those of this transaction are among them, before its commit, and so are those that were committed before it. Those that
/// another transaction has not committed are not. They are due, delayed, in backoff or in a handler; dead letters and delivered
/// rows that are kept don't count. Nothing is changed or locked.
///
/// `tx` is what a message can be published on. A transaction that joins by an adapter is handed over as
/// `&mut tx.enlist()?`.
///
/// ```no_run
/// # #[outbox::message(topic = "orders.placed")]
/// # #[derive(Debug, Clone, PartialEq)]
/// # struct OrderPlaced { id: i64 }
/// use outbox::testing;
///
/// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
/// OrderPlaced { id: 42 }.publish(tx).await?;
/// assert_eq!(testing::undelivered::<OrderPlaced>(tx).await?, [OrderPlaced { id: 42 }]);
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// [`Error::is_invalid`] for a row that is no message of this type, with its id and the path of the field;
/// [`Error::is_not_in_transaction`]; [`Error::is_schema_mismatch`] without the table; [`Error::is_timeout`] past
/// the outbox's publish timeout, 30 s by default; [`Error::is_connection`].
pub fn undelivered<'t, M: Message>(
    tx: &'t mut (impl Enlist + ?Sized),
) -> Publishing<'t, Vec<Undelivered<M>>> {
    undelivered_in(&Outbox::default(), tx)
}

/// The name of [`undelivered`] in the first version.
#[doc(hidden)]
pub fn published<'t, M: Message>(
    tx: &'t mut (impl Enlist + ?Sized),
) -> Publishing<'t, Vec<Undelivered<M>>> {
    undelivered(tx)
}

/// The name of [`undelivered_in`] in the first version.
#[doc(hidden)]
pub fn published_to<'t, M: Message>(
    outbox: &Outbox,
    tx: &'t mut (impl Enlist + ?Sized),
) -> Publishing<'t, Vec<Undelivered<M>>> {
    undelivered_in(outbox, tx)
}

/// The same as [`undelivered`], of messages in this outbox.
///
/// ```no_run
/// # #[outbox::message(topic = "orders.placed")]
/// # #[derive(Debug, Clone, PartialEq)]
/// # struct OrderPlaced { id: i64 }
/// use outbox::{Outbox, testing};
///
/// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
/// let billing = Outbox::builder().table("billing.outbox").build()?;
/// assert!(testing::undelivered_in::<OrderPlaced>(&billing, tx).await?.is_empty());
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// See [`undelivered`].
pub fn undelivered_in<'t, M: Message>(
    outbox: &Outbox,
    tx: &'t mut (impl Enlist + ?Sized),
) -> Publishing<'t, Vec<Undelivered<M>>> {
    let (outbox, enlisted) = (outbox.clone(), tx.enlist());
    Box::pin(async move {
        let Enlisted(on) = enlisted?;
        let version = MessageVersion::new(M::TOPIC, M::VERSION)?;
        let rows = waiting(outbox.prepared(), on, M::TOPIC, version);
        let rows = answered(&outbox, READING, rows).await?;
        rows.into_iter().map(|row| read(&outbox, row)).collect()
    })
}

fn read<M: Message>(outbox: &Outbox, mut row: Waiting) -> Result<Undelivered<M>, Error> {
    let unreadable = |reason: String| {
        Error::new(Kind::Undecodable {
            id: row.id,
            topic: M::TOPIC,
            reason,
        })
    };
    if row.unreadable {
        return Err(unreadable(
            "its keys, payload or headers are not UTF-8".to_owned(),
        ));
    }
    if seal::looks_sealed(&row.payload) {
        let opened = seal::open(outbox.settings().seal.as_ref(), M::TOPIC, &row.payload);
        row.payload = opened.map_err(|why| unreadable(why.to_string()))?;
    }
    let headers = row.headers.as_deref().map(serde_json::from_str);
    let mut headers = headers.unwrap_or(Ok(BTreeMap::new())).map_err(|_| {
        // serde's text would quote a value.
        unreadable("headers are not a JSON object of strings".to_owned())
    })?;
    headers.remove(REPLACES);
    Ok(Undelivered {
        message: decode(M::VERSION, &row.payload).map_err(|why| unreadable(why.to_string()))?,
        headers,
        id: row.id,
        key: row.key,
        dedup_key: row.dedup_key,
        // The databases read their clocks for the due time and for the publish one after the other.
        delay: Duration::from_millis(u64::try_from((row.delay + 500) / 1_000).unwrap_or(0)),
    })
}

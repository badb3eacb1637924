//! Reads the undelivered messages of an outbox, as a transaction sees them.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Deref,
    time::Duration,
};

use uuid::Uuid;

use crate::{
    Error, Outbox,
    error::Kind,
    event::{OwnedMessages, Stored},
    publish::{Enlist, Enlisted, Publishing, answered},
    row::route::Variant,
    seal,
    store::testing::{READING, Waiting, waiting},
};

/// A message that no relay has delivered yet; see [`undelivered`].
///
/// It dereferences to the message, and you can compare it with one: `assert_eq!(undelivered, [OrderPlaced { id: 7 }])`.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Undelivered<M> {
    /// The message, decoded from its row.
    pub message: M,
    /// The message's id.
    pub id: Uuid,
    /// The message's key, if it has one.
    pub key: Option<String>,
    /// The message's headers, by name.
    pub headers: BTreeMap<String, String>,
    /// The message's dedup key, if it has one.
    pub dedup_key: Option<String>,
    /// The time from publishing until the message is due, rounded to milliseconds. Zero means that it is due immediately. After a
    /// failed attempt, this is the time from publishing until the next attempt is due.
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

/// Returns the messages of type `M` that no relay has delivered yet, in the order in which they were published.
/// The variants of an event enum are in the order of their ids, which is the same unless you choose the ids.
///
/// Call it as `testing::undelivered::<OrderPlaced>(&mut tx).await?`. It reads the default [`Outbox`]. To read another outbox, use
/// [`undelivered_in`].
///
/// The result is what `tx` can see: its own uncommitted messages and previously committed ones, but not the uncommitted messages
/// of other transactions. It includes messages that are due, delayed, in backoff or in flight. It excludes dead letters and
/// retained delivered rows. The function changes and locks nothing.
///
/// `tx` can be any transaction that you can publish in. If it needs an adapter, as with diesel-async, pass `&mut tx.enlist()?`. With
/// diesel or rusqlite, write `blocking(conn, |tx| undelivered::<M>(tx))?`.
///
/// ```no_run
/// # #[outbox::message(topic = "orders.placed")]
/// # #[derive(Debug, Clone, PartialEq)]
/// # struct OrderPlaced { id: i64 }
/// use outbox::testing;
///
/// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
/// OrderPlaced { id: 42 }.publish(tx).await?;
/// assert_eq!(testing::undelivered::<OrderPlaced>(tx).await?, [OrderPlaced { id: 42 }]);
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// [`Error::is_invalid`] if a row can't be decoded as `M`; the error names the message's id and the path of the field.
/// [`Error::is_schema_mismatch`] if the table is missing. [`Error::is_timeout`] if the read takes longer than the outbox's
/// publish timeout, which is 30 s by default. Also [`Error::is_not_in_transaction`] and [`Error::is_connection`].
pub fn undelivered<'t, M: OwnedMessages + Send + 'static>(
    tx: &'t mut (impl Enlist + ?Sized),
) -> Publishing<'t, Vec<Undelivered<M>>> {
    undelivered_in(&Outbox::default(), tx)
}

/// Like [`undelivered`], but reads the given outbox.
///
/// ```no_run
/// # #[outbox::message(topic = "orders.placed")]
/// # #[derive(Debug, Clone, PartialEq)]
/// # struct OrderPlaced { id: i64 }
/// use outbox::{Outbox, testing};
///
/// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
/// let billing = Outbox::builder().table("billing.outbox").build()?;
/// assert!(testing::undelivered_in::<OrderPlaced>(&billing, tx).await?.is_empty());
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// See [`undelivered`].
pub fn undelivered_in<'t, M: OwnedMessages + Send + 'static>(
    outbox: &Outbox,
    tx: &'t mut (impl Enlist + ?Sized),
) -> Publishing<'t, Vec<Undelivered<M>>> {
    let outbox = outbox.clone();
    let enlisted = tx.enlist();
    Box::pin(async move {
        let Enlisted(mut on) = enlisted?;
        let mut all = Vec::new();
        let routes = BTreeSet::from_iter(
            M::OUTBOX_TYPES
                .iter()
                .map(|message| (message.topic, message.lineage.version)),
        );
        for &(topic, version) in &routes {
            let rows = waiting(
                outbox.prepared(),
                on.reborrow(),
                topic,
                Variant::new(topic, version)?.version,
            );
            for row in answered(&outbox, READING, rows).await? {
                all.push(read(&outbox, topic, version, row)?);
            }
        }
        if routes.len() > 1 {
            all.sort_by_key(|message| message.id);
        }
        Ok(all)
    })
}

fn read<M: OwnedMessages>(
    outbox: &Outbox,
    topic: &'static str,
    version: u32,
    mut row: Waiting,
) -> Result<Undelivered<M>, Error> {
    let unreadable = |reason: String| {
        Error::new(Kind::Undecodable {
            id: row.id,
            topic,
            reason,
        })
    };
    if row.unreadable {
        return Err(unreadable(
            "its keys, payload or headers are not UTF-8".to_owned(),
        ));
    }
    if seal::looks_sealed(&row.payload) {
        let opened = seal::open(outbox.settings().seal.as_ref(), topic, &row.payload);
        row.payload = opened.map_err(|why| unreadable(why.to_string()))?;
    }
    let headers = row.headers.as_deref().map(serde_json::from_str);
    let headers = headers.unwrap_or(Ok(BTreeMap::new())).map_err(|_| {
        // serde's error would quote a header value.
        unreadable("headers are not a JSON object of strings".to_owned())
    })?;
    Ok(Undelivered {
        message: M::outbox_decode(Stored {
            topic,
            version,
            payload: &row.payload,
        })
        .map_err(|why| unreadable(why.to_string()))?,
        headers,
        id: row.id,
        key: row.key,
        dedup_key: row.dedup_key,
        // Round, because the database reads its clock separately for the due time and the publish time.
        delay: Duration::from_millis(u64::try_from((row.delay + 500) / 1_000).unwrap_or(0)),
    })
}

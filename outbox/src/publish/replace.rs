//! Replacements: a message takes the place of the one with its dedup key, unless that one was tried.

use std::{collections::BTreeMap, slice, time::Duration};

use uuid::Uuid;

use super::{Enlist, Enlisted, Publication, Publishing, answered, depth};
use crate::{
    Error, Outbox,
    error::Kind,
    expiry::{EXPIRES, Expires},
    store::{self, Due, Envelope, On, Predecessor},
};

/// The header of a message that `replace` has published: how often it was replaced while it was [`LATE`]. No handler and no
/// sink sees it.
pub(crate) const REPLACES: &str = "outbox-replaces";

/// Claims skip a locked row, so replacements that overlap could keep it from every relay. A message that has been due for this long
/// takes [`MOST_LATE`] more, and is then left to the relays.
const LATE: Duration = Duration::from_secs(5);
const MOST_LATE: u32 = 100;

/// What became of a message that was to [replace](Publication::replace) another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Replacement {
    /// No message had the dedup key; a row was written.
    New {
        /// The id of the new message.
        id: Uuid,
    },
    /// A message that was never tried has the new payload now, and keeps its id and its due time.
    Replaced {
        /// The id of that message.
        id: Uuid,
    },
    /// It was too late to change the message with the dedup key. That one goes on without the key, and a row was written.
    Added {
        /// The id of the new message.
        id: Uuid,
        /// The id of the message that had the dedup key.
        earlier: Uuid,
    },
}

impl Replacement {
    /// The id of the message that has the new payload.
    #[must_use]
    pub fn id(self) -> Uuid {
        match self {
            Self::New { id } | Self::Replaced { id } | Self::Added { id, .. } => id,
        }
    }
}

impl Publication<'_> {
    /// Writes the message in place of the one with its [dedup key](Self::dedup_key), as part of the transaction open on `tx`. If
    /// there is none, or it was tried, this one is a message of its own. The page [Replace](crate::docs::replacing) says more.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "carts.changed")]
    /// # struct CartChanged { items: u32 }
    /// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
    /// let cart = CartChanged { items: 3 };
    /// let replacement = cart.publication().dedup_key("cart-42").replace(tx).await?;
    /// println!("message {}", replacement.id());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Outbox::publish`]. [`Error::is_config`], before anything is sent: without a dedup key, with an [id](Self::id), for an
    /// ordered topic, and for an outbox with `captured(true)`.
    pub fn replace<'t, Via, T: Enlist<Via> + ?Sized>(
        self,
        tx: &'t mut T,
    ) -> Publishing<'t, Replacement> {
        let outbox = self.outbox.clone();
        let (envelope, enlisted) = (self.replacing(&outbox), tx.enlist());
        Box::pin(async move {
            let (envelope, Enlisted(on)) = (envelope?, enlisted?);
            answered(&outbox, "replacing a message", write(&outbox, on, envelope)).await
        })
    }

    fn replacing(mut self, outbox: &Outbox) -> Result<Envelope, Error> {
        if self.addressed.dedup_key.is_none() {
            return Err(Error::config(
                "`replace` finds the earlier message by its dedup key; give one: `.dedup_key(key).replace(tx)`",
            ));
        }
        if self.addressed.id.is_some() {
            return Err(Error::config(
                "a replaced message keeps its id; leave `.id(..)` out, and read `Replacement::id`",
            ));
        }
        if outbox.settings().captured {
            return Err(Error::config(
                "a message of an outbox with `captured(true)` can't be replaced: its reader takes it at once",
            ));
        }
        self.addressed.replaces = true;
        self.envelope(outbox)
    }
}

/// Tries the INSERT first: it waits for a transaction that writes the same key, and on MySQL a look for a missing key would lock
/// the gap in which others insert.
async fn write(outbox: &Outbox, mut on: On<'_>, mut new: Envelope) -> Result<Replacement, Error> {
    /// How often a message that was in the way may be gone when it is looked for.
    const ROUNDS: usize = 20;
    depth::check(outbox, &mut on, slice::from_ref(&new)).await?;
    let (outbox, id) = (outbox.prepared(), new.id);
    let mut written = Replacement::New { id };
    for _ in 0..ROUNDS {
        let published = store::insert(outbox, on.reborrow(), slice::from_ref(&new)).await?;
        if !published[0].is_duplicate() {
            return Ok(written);
        }
        let Some(earlier) = store::predecessor(outbox, &mut on, &new).await? else {
            continue;
        };
        let late = late_replacements(&earlier);
        if earlier.is_untried && late <= MOST_LATE {
            new.headers = Some(headers_in_place_of(&earlier, &new, late));
            store::replace(outbox, &mut on, earlier.id, &new).await?;
            return Ok(Replacement::Replaced { id: earlier.id });
        }
        store::free_dedup_key(outbox, &mut on, earlier.id).await?;
        written = Replacement::Added {
            id,
            earlier: earlier.id,
        };
    }
    Err(Error::new(Kind::Skipped))
}

/// How often the message was replaced while it was [`LATE`], this time included.
fn late_replacements(earlier: &Predecessor) -> u32 {
    if earlier.overdue < LATE {
        return 0;
    }
    let before = headers(earlier.headers.as_deref()).remove(REPLACES);
    let before = before.and_then(|count| count.parse().ok());
    before.unwrap_or(0_u32).saturating_add(1)
}

/// The new headers, for a row that has the times of the earlier message. The new payload gets the whole of its time to expire in.
fn headers_in_place_of(earlier: &Predecessor, new: &Envelope, late: u32) -> String {
    let mut headers = headers(new.headers.as_deref());
    headers.insert(REPLACES.to_owned(), late.to_string());
    if let Some(value) = headers.get_mut(EXPIRES)
        && let Ok(Some(mut expires)) = Expires::read(value)
    {
        expires.after += earlier.overdue;
        *value = expires.header(Due::In(earlier.delay));
    }
    serde_json::json!(headers).to_string()
}

/// What plain SQL has written in another form counts as no headers.
fn headers(json: Option<&str>) -> BTreeMap<String, String> {
    let headers = json.and_then(|json| serde_json::from_str(json).ok());
    headers.unwrap_or_default()
}

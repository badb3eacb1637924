//! Replacing: a message overwrites the pending message with the same dedup key, unless that message has already been attempted.

use std::{slice, time::Duration};

use uuid::Uuid;

use super::{Enlist, Enlisted, Publication, Publishing, answered, depth};
use crate::{
    Error, Outbox,
    error::Kind,
    store::{self, Envelope, Fate, On, Predecessor},
};

/// Claims skip locked rows, so overlapping replacements could keep a message from every relay indefinitely. Once a message has been
/// due for this long, it accepts only [`MOST_LATE`] more replacements, and is then left to the relays.
const LATE: Duration = Duration::from_secs(5);
const MOST_LATE: u32 = 100;

/// The result of [`replace`](Publication::replace).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Replacement {
    /// No message had the dedup key, so a new message was written.
    New {
        /// The id of the new message.
        id: Uuid,
    },
    /// A message that had not been attempted yet received the new payload. It keeps its id and its due time.
    Replaced {
        /// The id of the existing message.
        id: Uuid,
    },
    /// It was too late to change the message with the dedup key. That message continues without its dedup key, and a new message was
    /// written.
    Added {
        /// The id of the new message.
        id: Uuid,
        /// The id of the message that had the dedup key.
        earlier: Uuid,
    },
}

impl Replacement {
    /// Returns the id of the message that has the new payload.
    #[must_use]
    pub fn id(self) -> Uuid {
        match self {
            Self::New { id } | Self::Replaced { id } | Self::Added { id, .. } => id,
        }
    }
}

impl Publication<'_> {
    /// Replaces the message that has the same [dedup key](Self::dedup_key), as part of the transaction `tx`.
    ///
    /// If there is no such message, or it has already been attempted, this one is published as a new message. See
    /// [Replace](crate::docs::replacing) and its [limits](crate::docs::message_limits).
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "carts.changed")]
    /// # struct CartChanged { items: u32 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let cart = CartChanged { items: 3 };
    /// let replacement = cart.publication().dedup_key("cart-42").replace(tx).await?;
    /// println!("message {}", replacement.id());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`], before anything is sent, if the publication has no dedup key, has an [id](Self::id) or a dedup window, is
    /// for an ordered topic, or is for an outbox with `captured(true)`. Also, without changing anything, if the existing message is
    /// [sealed](crate::docs::sealing) and this one is not. See [`Outbox::publish`] for other errors.
    pub fn replace<'t, Via, T: Enlist<Via> + ?Sized>(
        self,
        tx: &'t mut T,
    ) -> Publishing<'t, Replacement> {
        let outbox = self.outbox.clone().unwrap_or_default();
        let envelope = self.replacing(&outbox);
        let enlisted = tx.enlist();
        Box::pin(async move {
            let envelope = envelope?;
            let Enlisted(on) = enlisted?;
            answered(&outbox, "replacing a message", write(&outbox, on, envelope)).await
        })
    }

    fn replacing(mut self, outbox: &Outbox) -> Result<Envelope, Error> {
        if self.addressed.dedup_key.is_none() {
            return Err(Error::config(
                "`replace` needs a dedup key to find the earlier message; write `.dedup_key(key).replace(tx)`",
            ));
        }
        if self.addressed.id.is_some() {
            return Err(Error::config(
                "a replaced message keeps its id; remove `.id(..)`, and get the id from `Replacement::id`",
            ));
        }
        if outbox.settings().captured {
            return Err(Error::config(
                "a message of an outbox with `captured(true)` can't be replaced, because change data capture reads it immediately",
            ));
        }
        self.addressed.replaces = true;
        self.envelope(outbox)
    }
}

/// Inserts or replaces the message. The INSERT comes first for two reasons: it waits for a transaction that is writing the same key,
/// and on MySQL a locking read of a missing key would lock the gap into which other transactions insert.
async fn write(outbox: &Outbox, mut on: On<'_>, mut new: Envelope) -> Result<Replacement, Error> {
    /// Limits the retries when the conflicting message disappears between the INSERT and the lookup.
    const ROUNDS: usize = 20;
    depth::check(outbox, &mut on, slice::from_ref(&new)).await?;
    let outbox = outbox.prepared();
    let id = new.id;
    let mut written = Replacement::New { id };
    for _ in 0..ROUNDS {
        let published = store::insert(outbox, on.reborrow(), slice::from_ref(&new)).await?;
        let Fate::Duplicate { id: found, .. } = published[0].fate else {
            return Ok(written);
        };
        let Some(earlier) = store::predecessor(outbox, &mut on, &new, found).await? else {
            continue;
        };
        if earlier.is_sealed && !new.variant.sealed {
            return Err(Error::config(format!(
                "the message of topic `{}` with this dedup key is sealed, and its replacement would be stored unencrypted; \
                 write `.to(&outbox).replace(tx)` with an outbox that has the seal",
                new.topic
            )));
        }
        let late = late_replacements(&earlier);
        if earlier.is_untried && late <= MOST_LATE {
            if let Some(expires) = &mut new.expires {
                // The row keeps its due time, from which the expiry counts. The new payload still gets its full time limit.
                expires.after += earlier.overdue;
            }
            store::replace(outbox, &mut on, earlier.id, &new, late).await?;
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

/// The number of replacements since the message became [`LATE`], including this one.
fn late_replacements(earlier: &Predecessor) -> u32 {
    if earlier.overdue < LATE {
        return 0;
    }
    earlier.late_replacements.saturating_add(1)
}

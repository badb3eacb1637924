//! Replacing: a message takes the place of the one with the same dedup key. It overwrites a message that was never attempted, and
//! supersedes any other. The fan-out does the same for subscribers' copies.

use std::{
    slice,
    time::{Duration, SystemTime},
};

use uuid::Uuid;

use super::{Enlist, Enlisted, Publication, Publishing, answered, depth};
use crate::{
    Error, Outbox, cause,
    error::Kind,
    store::{self, Due, Envelope, Fate, On, Stage},
};

/// The result of [`replace`](Publication::replace).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Replacement {
    /// No undelivered message had the key, so a new message was written. If subscribers still have copies of an earlier message, those
    /// get no further attempt once this one is due, or at once if you have set its time with [`at`](Publication::at).
    New {
        /// The id of the new message.
        id: Uuid,
    },
    /// A message that had not been attempted yet received the new payload. It keeps its id, and also its due time unless you set one
    /// with [`at`](Publication::at).
    Replaced {
        /// The id of the existing message.
        id: Uuid,
    },
    /// The message with the key had already been attempted, or is in flight. It gets no further attempt, and a new message was written.
    Superseded {
        /// The id of the new message.
        id: Uuid,
        /// The id of the message that had the key.
        earlier: Uuid,
    },
}

impl Replacement {
    /// Returns the id of the message that has the new payload.
    #[must_use]
    pub fn id(self) -> Uuid {
        match self {
            Self::New { id } | Self::Replaced { id } | Self::Superseded { id, .. } => id,
        }
    }
}

impl Publication<'_> {
    /// Publishes the message in place of the undelivered one of its topic that has this key, as part of the transaction `tx`.
    ///
    /// Use it where only the latest message counts. The earlier message gets no further attempt, but a call that is in flight is not
    /// interrupted: the new message waits for it. The key is the message's dedup key, by which you can also [cancel](Outbox::cancel) it, and is limited to 1,024
    /// bytes. See [Replace](crate::docs::replacing) and its [limits](crate::docs::message_limits).
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "carts.changed")]
    /// # struct CartChanged { items: u32 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let cart = CartChanged { items: 3 };
    /// let replacement = cart.publication().replace("cart-42", tx).await?;
    /// println!("message {}", replacement.id());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`], before anything is sent, if the publication has an [id](Self::id), a dedup key or a dedup window, is
    /// for an ordered topic, or is for an outbox with `captured(true)`. Also, without changing anything, if the existing message is
    /// [sealed](crate::docs::sealing) and this one is not. See [`Outbox::publish`] for other errors.
    #[rustfmt::skip] // The compiler quotes the next line to a caller who passes `&pool`.
    pub fn replace // takes `&mut tx`. If you have a pool, begin with `let mut tx = pool.begin().await?;` and commit afterwards
    <'t, Via, T: Enlist<Via> + ?Sized>(
        self,
        key: impl Into<String>,
        tx: &'t mut T,
    ) -> Publishing<'t, Replacement> {
        let outbox = self.outbox.clone().unwrap_or_default();
        let envelope = self.replacing(key.into(), &outbox);
        let enlisted = tx.enlist();
        Box::pin(async move {
            let envelope = envelope?;
            let Enlisted(on) = enlisted?;
            answered(&outbox, "replacing a message", write(&outbox, on, envelope)).await
        })
    }

    fn replacing(mut self, key: String, outbox: &Outbox) -> Result<Envelope, Error> {
        if self.addressed.dedup_key.is_some() {
            return Err(Error::config(
                "`replace` takes its key itself, and frees it with the delivery; remove `.dedup_key(..)`",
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
        self.addressed.dedup_key = Some(key);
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
    // The message that the new one follows, and whether that is running.
    let mut follows = None;
    for _ in 0..ROUNDS {
        let published = store::insert(outbox, on.reborrow(), slice::from_ref(&new)).await?;
        let Fate::Duplicate { id: found, .. } = published[0].fate else {
            if let Some((earlier, is_running)) = follows {
                store::follow(outbox, &mut on, id, Some(earlier), is_running).await?;
            }
            return Ok(written);
        };
        let handled = cause::handled();
        let Some(earlier) = store::predecessor(outbox, &mut on, &new, found, &handled).await?
        else {
            continue;
        };
        if earlier.is_sealed && !new.variant.sealed {
            return Err(Error::config(format!(
                "the message of topic `{}` with this dedup key is sealed, and its replacement would be stored unencrypted; \
                 write `.to(&outbox).replace(key, tx)` with an outbox that has the seal",
                new.topic
            )));
        }
        let mut copied = earlier.copied;
        // In a chain of reminders, one subscriber's successor must not cancel the current reminder of the others.
        if let (Some(message), Due::At(_)) = (copied, new.due)
            && !handled.contains(&message)
            && !store::cancel_copies(outbox, &mut on, &earlier, message).await?
        {
            copied = None;
        }
        if earlier.stage == Stage::Untried {
            if copied != earlier.copied {
                store::follow(outbox, &mut on, earlier.id, None, false).await?;
            }
            if let (Some(expires), Due::In(_)) = (&mut new.expires, new.due) {
                // The row keeps its due time, from which the expiry counts. The new payload still gets its full time limit.
                expires.after += earlier.overdue;
            }
            store::replace(outbox, &mut on, earlier.id, &new).await?;
            return Ok(Replacement::Replaced { id: earlier.id });
        }
        store::supersede(outbox, &mut on, &earlier).await?;
        follows = match earlier.stage {
            // Every step of a chain would otherwise stay among the rows in flight, which must be few, until it is due.
            Stage::Running if handled.contains(&earlier.id) && is_distant(new.due) => None,
            Stage::Running => Some((earlier.id, true)),
            _ => copied.map(|message| (message, false)),
        };
        if !matches!(earlier.stage, Stage::Stub | Stage::Delivered) {
            written = Replacement::Superseded {
                id,
                earlier: earlier.id,
            };
        }
    }
    Err(Error::new(Kind::Skipped))
}

/// Whether a handler that publishes a message with this due time will have ended long before.
fn is_distant(due: Due) -> bool {
    let wait = match due {
        Due::In(delay) => delay,
        Due::At(time) => time.duration_since(SystemTime::now()).unwrap_or_default(),
    };
    wait >= Duration::from_hours(1)
}

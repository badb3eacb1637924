//! Judges a sink's answers that could mean an outage or a fault of the message, such as a 404 or a timeout.

use uuid::Uuid;

use super::{availability::Admitted, rows::Rows};
use crate::{
    error::Context as _,
    handler::Failed,
    relay::{Run, Served, connection::within},
    store::{Target, Verdict},
};

/// Begins the stored error of a blamed message. From it, other relays and later runs learn of the blame without further traffic.
const BLAMED: &str = "the destination accepts other messages, but not this one: ";

impl Run {
    /// Settles a message that got an ambiguous answer. `was_alone` is true if the call had no other message.
    pub(super) async fn settle_ambiguous(
        &self,
        served: &Served,
        rows: &mut Rows,
        admitted: &Admitted,
        (number, failed): (usize, Failed),
        was_alone: bool,
    ) {
        let Some(row) = &rows.all[number] else {
            return;
        };
        let (id, attempt) = (row.leased.row.id, row.leased.row.attempts);
        let was_blamed = was_alone && attempt > 1 && self.was_blamed(id).await;
        let postponed = match was_blamed {
            true => None,
            false => served.availability.ambiguous(admitted, id, was_alone),
        };
        let chance = rows.chance;
        rows.settle(number, |leased| match postponed {
            Some(delay) => self.postponed(served, delay, self.setup.error_texts.of(&failed.text)),
            None => match self.failed(served, leased, &failed, chance) {
                Verdict::Retry { delay, text } => Verdict::Retry {
                    delay,
                    text: text.after(BLAMED),
                },
                Verdict::Dead { text } => {
                    // After a redrive, the message must be blamed anew.
                    served.availability.forget(id);
                    let text = text.after(BLAMED);
                    Verdict::Dead { text }
                }
                other => other,
            },
        });
    }

    /// Whether the message was blamed for its last counted failure. If its row cannot be read, it is not blamed this time.
    async fn was_blamed(&self, id: Uuid) -> bool {
        const READING: &str = "reading a message's errors";
        let (admin, id) = (self.setup.store.admin(), Target::Id(id));
        let read = async { admin.message(&id).await.context(READING) };
        let row = within(self.setup.config.store_timeout, READING, read).await;
        let last = row.ok().flatten().and_then(|mut row| row.errors.pop());
        last.is_some_and(|failure| failure.text.starts_with(BLAMED))
    }
}

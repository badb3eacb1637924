//! Judges a sink's answers that could mean an outage or a fault of the message, such as a 404 or a timeout.

use uuid::Uuid;

use super::{Deliveries, rows::CallRows};
use crate::{
    handler::Failed,
    relay::{connection::with_session, scheduler::availability::Admitted, setup::served::Served},
    store::Verdict,
};

/// Begins the stored error of a blamed message. From it, other relays and later runs learn of the blame without further traffic.
const BLAMED: &str = "the destination accepts other messages, but not this one: ";

impl Deliveries {
    /// Settles a message that got an ambiguous answer. `was_alone` is true if the call had no other message.
    pub(super) async fn settle_ambiguous(
        &self,
        served: &Served,
        rows: &mut CallRows,
        admitted: &Admitted,
        (number, failed): (usize, Failed),
        was_alone: bool,
    ) {
        let Some(row) = &rows.all[number] else {
            return;
        };
        let id = row.leased.row.id;
        let attempt = row.leased.row.attempts;
        let was_blamed = was_alone && attempt > 1 && self.was_blamed(id).await;
        let postponed = served
            .availability
            .ambiguous(admitted, id, was_alone, was_blamed);
        let chance = rows.chance;
        rows.settle(number, |leased| match postponed {
            Some(delay) => {
                let why = leased.error_text(&failed.text, None).stored().to_owned();
                self.postponed(served, leased, delay, why)
            }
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
        let mut connection = self.connection.lock().await;
        let last = with_session!(connection, "reading a message's errors", |session| session
            .last_error(id));
        matches!(last, Ok(Some(text)) if text.starts_with(BLAMED))
    }
}

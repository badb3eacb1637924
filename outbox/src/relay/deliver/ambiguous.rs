//! Judges a sink's answers that could mean an outage or a fault of the message, such as a 404 or a timeout.

use super::{Deliveries, leased::Leased, rows::CallRows};
use crate::{
    handler::Failed,
    relay::{scheduler::availability::Admitted, setup::served::Served},
    store::Verdict,
};

/// Begins the stored error of a blamed message. From it, other relays and later runs learn of the blame without further traffic.
const BLAMED: &str = "the destination accepts other messages, but not this one: ";

impl Deliveries {
    /// Settles a message that got an ambiguous answer. `was_alone` is true if the call had no other message.
    pub(super) fn settle_ambiguous(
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
        let was_blamed = row.leased.was_blamed();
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
}

impl Leased {
    /// Whether the message was blamed for its last counted failure.
    pub(super) fn was_blamed(&self) -> bool {
        let failure = self.row.last_failure();
        failure.is_some_and(|failure| failure.text.starts_with(BLAMED))
    }
}

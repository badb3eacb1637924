//! How a publisher tells relays where its rows are, so that they can claim without a probe.

use std::{fmt, time::Duration};

use uuid::Uuid;

use crate::{
    row::{fnv::hash_32, route::Variant},
    store::{Due, Envelope, Published},
};

/// Says that due rows were published to a route, or were copied from it for the topic's subscribers.
///
/// It is only a hint. Any role can send and receive notifications, so an announcement contains a hash instead of the topic, and a wrong
/// one costs no more than an empty claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Announcement {
    /// The result of [`Announcement::topic`].
    pub(crate) topic: u32,
    pub(crate) variant: Variant,
    /// The column `lane`, which is 0 outside lanes, or [`Self::ANY_LANE`]. The variant is ignored in lanes.
    pub(crate) lane: i16,
    pub(crate) is_copy: bool,
}

/// Tells the relays in this process of a write that may not be committed yet. The default stands for a change to any message.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Written {
    /// A relay that claims this message knows that the transaction has committed.
    pub(crate) message: Option<Uuid>,
    pub(crate) announcement: Option<Announcement>,
}

impl Written {
    /// Describes the first row of each route.
    pub(in crate::store) fn all(rows: &[Envelope], results: &[Published]) -> Vec<Self> {
        let mut all = Vec::<Self>::new();
        for (row, result) in rows.iter().zip(results) {
            let written = if result.is_duplicate() {
                // The transaction may lock or replace the existing message, which a claim skips until the commit.
                Self::default()
            } else {
                Self {
                    message: Some(row.id),
                    announcement: Announcement::of(row),
                }
            };
            if all
                .iter()
                .all(|other| other.announcement != written.announcement)
            {
                all.push(written);
            }
        }
        all
    }
}

impl Announcement {
    /// Announces copies in several lanes.
    pub(crate) const ANY_LANE: i16 = -1;

    pub(in crate::store) fn of_copies(topic: &str, variant: Variant, lane: i16) -> Self {
        Self {
            topic: Self::topic(topic),
            variant,
            lane,
            is_copy: true,
        }
    }

    pub(crate) fn topic(topic: &str) -> u32 {
        hash_32(topic)
    }

    /// Returns `None` unless the row is due at once.
    fn of(row: &Envelope) -> Option<Self> {
        (row.due == Due::In(Duration::ZERO)).then(|| Self {
            topic: Self::topic(row.topic),
            variant: row.variant,
            lane: row.lane,
            is_copy: false,
        })
    }

    /// Returns the payload for these rows. It is empty, which makes relays probe, unless all rows are due and have the same route.
    pub(in crate::store) fn payload(rows: &[&Envelope]) -> String {
        let mut announcements = rows.iter().map(|row| Self::of(row));
        match announcements.next().flatten() {
            Some(first) if announcements.all(|other| other == Some(first)) => first.to_string(),
            _ => String::new(),
        }
    }

    #[cfg(feature = "postgres")]
    pub(in crate::store) fn read(payload: &str) -> Option<Self> {
        let mut fields = payload.split(' ');
        let announcement = Self {
            is_copy: match fields.next()? {
                "due" => false,
                "copied" => true,
                _ => return None,
            },
            topic: fields.next()?.parse().ok()?,
            variant: Variant {
                version: fields.next()?.parse().ok()?,
                sealed: fields.next()?.parse().ok()?,
                share: fields.next()?.parse().ok()?,
            },
            lane: fields.next()?.parse().ok()?,
        };
        fields.next().is_none().then_some(announcement)
    }
}

/// The payload. A relay that does not know its first word probes instead.
impl fmt::Display for Announcement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Variant {
            version,
            sealed,
            share,
        } = self.variant;
        let kind = if self.is_copy { "copied" } else { "due" };
        write!(
            f,
            "{kind} {} {version} {sealed} {share} {}",
            self.topic, self.lane
        )
    }
}

//! The payload with which a publisher tells relays where its rows are, so that they can claim without a probe.

use crate::row::{fnv::hash_32, route::Variant};

/// Says that due rows were published to a route.
///
/// It is only a hint. Any role can send and receive notifications, so an announcement contains a hash instead of the topic, and a wrong
/// one costs no more than an empty claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Announcement {
    /// The result of [`Announcement::topic`].
    pub(crate) topic: u32,
    pub(crate) variant: Variant,
    /// The column `lane`, which is 0 outside lanes.
    pub(crate) lane: i16,
}

impl Announcement {
    pub(crate) fn topic(topic: &str) -> u32 {
        hash_32(topic)
    }

    /// Returns the payload for these rows. It is empty, which makes relays probe, unless all rows are due and have the same route.
    pub(super) fn payload(rows: &[&super::Envelope]) -> String {
        let is_like = |first: &super::Envelope, row: &super::Envelope| {
            (row.topic, row.variant, row.lane) == (first.topic, first.variant, first.lane)
                && row.due == super::Due::In(std::time::Duration::ZERO)
        };
        match rows.first() {
            Some(first) if rows.iter().all(|row| is_like(first, row)) => {
                let Variant {
                    version,
                    sealed,
                    share,
                } = first.variant;
                let (topic, lane) = (Self::topic(first.topic), first.lane);
                format!("due {topic} {version} {sealed} {share} {lane}")
            }
            _ => String::new(),
        }
    }

    #[cfg(feature = "postgres")]
    pub(super) fn read(payload: &str) -> Option<Self> {
        let mut fields = payload.strip_prefix("due ")?.split(' ');
        let announcement = Self {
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

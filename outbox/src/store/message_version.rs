//! The `version` column: the version of a message, plus a version tag for rows that only some relays may claim.
//!
//! A tagged version has the digits `214 S TT VVVV`, where `S` says whether the payload is sealed (encrypted), `TT` is the tenant's
//! share, and `VVVV` is the message's version. Every index that claims use begins with topic and version, so a tag creates a separate
//! route without a new column or index. Dedup keys, pauses and filters use only the topic, and are not affected. Older relays leave
//! tagged rows alone, because they only claim versions that they know.

use crate::{
    Error,
    lane::{LANES, LaneKey},
};

const TAGGED: i32 = 2_140_000_000;
const SEALED: i32 = 1_000_000;
const SHARE: i32 = 10_000;

/// Tenants are hashed to shares in the same way as keys are hashed to lanes.
const SHARES: i32 = LANES as i32;

/// The version tag: the tenant's share, and whether the payload is sealed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tag {
    /// Shares are numbered from 1. A message without a tenant has 0.
    share: i32,
    pub(crate) is_sealed: bool,
}

impl Tag {
    pub(crate) fn of(tenant: Option<&str>) -> Self {
        let share = tenant.map_or(0, |tenant| LaneKey::of(Some(tenant)).lane() as i32 + 1);
        Self {
            share,
            is_sealed: false,
        }
    }

    pub(crate) fn sealed(self) -> Self {
        Self {
            is_sealed: true,
            ..self
        }
    }

    /// All tags that the rows of a topic can have, starting with the empty tag.
    pub(crate) fn all(has_tenants: bool, has_seal: bool) -> Vec<Self> {
        let shares = 0..=if has_tenants { SHARES } else { 0 };
        let tags =
            shares.flat_map(|share| [false, true].map(|is_sealed| Self { share, is_sealed }));
        tags.filter(|tag| has_seal || !tag.is_sealed).collect()
    }

    pub(crate) fn has_tenant(self) -> bool {
        self.share > 0
    }
}

/// The version of a message as it is stored in the `version` column, including any tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
pub(crate) struct MessageVersion(i32);

impl MessageVersion {
    /// # Errors
    ///
    /// [`Error::is_config`] if the version does not fit the column.
    pub(crate) fn new(topic: &str, version: u32) -> Result<Self, Error> {
        let column = i32::try_from(version);
        column.map(Self).map_err(|_| {
            Error::config(format!(
                "version {version} of topic `{topic}` is too large; the maximum is {}",
                i32::MAX
            ))
        })
    }

    pub(super) fn of_column(column: i32) -> Self {
        Self(column)
    }

    pub(crate) fn column(self) -> i32 {
        self.0
    }

    /// Adds a tag to a version that was created by [`new`](Self::new).
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the version is too large to leave room for a tag.
    pub(crate) fn tagged(self, topic: &str, tag: Tag) -> Result<Self, Error> {
        if tag == Tag::default() {
            return Ok(self);
        }
        if self.0 >= SHARE {
            return Err(Error::config(format!(
                "version {} of topic `{topic}` is too large for a message that is sealed or has a tenant; the maximum is {}",
                self.0,
                SHARE - 1
            )));
        }
        let sealed = i32::from(tag.is_sealed) * SEALED;
        Ok(Self(TAGGED + sealed + tag.share * SHARE + self.0))
    }

    pub(crate) fn tag(self) -> Tag {
        // The SQL statements that remove a tag use the same range.
        match self.0 {
            2_140_010_000..=2_141_169_999 => Tag {
                share: self.0 % SEALED / SHARE,
                is_sealed: self.0 >= TAGGED + SEALED,
            },
            _ => Tag::default(),
        }
    }

    /// The message's version without the tag. Returns zero if the column is negative.
    pub(crate) fn number(self) -> u32 {
        let number = match self.tag() == Tag::default() {
            true => self.0,
            false => self.0 % SHARE,
        };
        u32::try_from(number).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tag_is_read_back() {
        for tag in Tag::all(true, true) {
            for number in [1, 9_999] {
                let version = MessageVersion(number).tagged("a", tag).expect("fits");
                assert_eq!(
                    (version.tag(), version.number()),
                    (tag, number.unsigned_abs())
                );
            }
        }
    }

    #[test]
    fn the_share_of_a_tenant_never_changes() {
        let version = MessageVersion(2).tagged("a", Tag::of(Some("42")).sealed());
        assert_eq!(version.expect("fits").column(), 2_141_050_002);
    }

    #[test]
    fn a_large_version_has_no_tag() {
        for number in [10_000, 20_261_225, 2_026_122_501, i32::MAX] {
            let version = MessageVersion(number);
            assert_eq!(version.number(), number.unsigned_abs());
            assert!(version.tagged("a", Tag::of(None).sealed()).is_err());
        }
    }
}

//! The id of one run of a relay. It includes a checksum of the relay's name, because the table of relays has no column for a name.

use uuid::Uuid;

use super::LiveRelay;
use crate::fnv::hash_32;

/// The bytes of the id that hold the checksum.
const NAME: std::ops::Range<usize> = 12..16;

/// Creates the id of a run. For a named relay, the id is a version 8 UUID whose last four bytes are a checksum of the name.
pub(crate) fn of_run(name: Option<&str>) -> Uuid {
    let id = Uuid::now_v7();
    let Some(name) = name else { return id };
    let mut bytes = id.into_bytes();
    bytes[6] = 0x80 | bytes[6] & 0x0f;
    bytes[NAME].copy_from_slice(&checksum(name));
    Uuid::from_bytes(bytes)
}

/// Creates a fencing token. It includes a checksum of the relay's id, so that an operator can see which relay holds a message.
pub(crate) fn token(relay: Uuid) -> Uuid {
    let mut bytes = Uuid::new_v4().into_bytes();
    bytes[6] = 0x80 | bytes[6] & 0x0f;
    bytes[NAME].copy_from_slice(&drawer(relay));
    Uuid::from_bytes(bytes)
}

/// Whether this relay created the token.
pub(crate) fn drew(relay: Uuid, token: Uuid) -> bool {
    token.get_version_num() == 8 && token.as_bytes()[NAME] == drawer(relay)
}

fn drawer(relay: Uuid) -> [u8; 4] {
    checksum(&relay.to_string())
}

impl LiveRelay {
    /// Returns true if the relay has this [name](crate::RelayBuilder::name).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let relays = outbox::Outbox::default().stats(pool).await?.relays;
    /// let copies = relays.iter().filter(|relay| relay.is_named("billing")).count();
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_named(&self, name: &str) -> bool {
        self.id.get_version_num() == 8 && self.id.as_bytes()[NAME] == checksum(name)
    }
}

/// The checksum must be stable across compiler versions, because other builds compare it.
fn checksum(name: &str) -> [u8; 4] {
    hash_32(name).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use std::{
        collections::HashSet,
        time::{Duration, SystemTime},
    };

    use super::*;

    #[test]
    fn a_name_is_found_in_the_id_and_ids_differ() {
        let live = |name| LiveRelay {
            id: of_run(name),
            routes: Vec::new(),
            started_at: SystemTime::now(),
            seen: Duration::ZERO,
            unavailable: Vec::new(),
            claims: Vec::new(),
            ordered: Vec::new(),
        };
        assert!(live(Some("billing")).is_named("billing"));
        assert!(!live(Some("billing")).is_named("shop"));
        assert!(!live(None).is_named("billing"));
        let ids: HashSet<_> = (0..1_000).map(|_| of_run(Some("billing"))).collect();
        assert_eq!(ids.len(), 1_000);
    }
}

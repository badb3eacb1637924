//! The ids of subscribers' copies.

use uuid::Uuid;

use super::{fnv::hash_64, route::UNNAMED};

/// The id of the copy that a fan-out inserts for this value of the column `subscriber`.
pub(crate) fn id_for(message: Uuid, subscriber: &str) -> Uuid {
    id_of_copy(message, hash_64(subscriber))
}

/// The id that a row's handler sees. The unnamed handler always sees the published id, also if that id has stayed with a stub, so that
/// adding a subscriber or a dedup key changes nothing for the handler.
pub(crate) fn delivery_id(row: Uuid, message: Option<Uuid>) -> Uuid {
    message
        .filter(|message| id_for(*message, UNNAMED) == row)
        .unwrap_or(row)
}

/// Derives the id of a subscriber's copy from the message's id and the hash of the subscriber's name. The result must be the same
/// in every release, because consumers deduplicate by it.
///
/// The first eight bytes and the variant bits are kept, so the copy has the message's timestamp and sorts next to it. The other 62
/// bits go through the finalizer of splitmix64, reduced to that width. Each step is a bijection, so two messages never get the same
/// id for one subscriber. A plain XOR would let the copies of consecutive ids collide between subscribers.
pub(crate) fn id_of_copy(message: Uuid, name_hash: u64) -> Uuid {
    const MIXED: u64 = u64::MAX >> 2;
    let (high, low) = message.as_u64_pair();
    let mut bits = (low ^ name_hash) & MIXED;
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9) & MIXED;
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) & MIXED;
    Uuid::from_u64_pair(high, (low & !MIXED) | (bits ^ (bits >> 31)))
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn the_id_of_a_copy_never_changes() {
        let message = Uuid::from_u128(0x0192_f3a4_5b6c_7d8e_9fa0_b1c2_d3e4_f506);
        for (name, expected) in [
            ("mailer", "0192f3a4-5b6c-7d8e-b389-902fc571a8df"),
            ("search", "0192f3a4-5b6c-7d8e-8541-4a3899d59594"),
        ] {
            assert_eq!(id_of_copy(message, hash_64(name)).to_string(), expected);
        }
    }

    #[test]
    fn copies_of_consecutive_ids_are_distinct() {
        let mut ids = HashSet::new();
        for message in (0..10_000).map(Uuid::from_u128) {
            assert!(ids.insert(message));
            for name in ["a", "b", "c"] {
                assert!(ids.insert(id_of_copy(message, hash_64(name))));
            }
        }
    }
}

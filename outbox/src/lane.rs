//! The names under which the messages of an ordered topic are stored.
//!
//! Each key belongs to one of 16 lanes, such as `accounts.changed/07`. A key that is blocked by a failed message gets its own queue
//! (`line` in the code), named after its lane: `accounts.changed/07k0123456789abcdef`. A topic can't contain `/`, so these names never
//! collide with a topic, and older relays that don't support lanes ignore them.

use crate::fnv::hash_64;

/// Whether the messages of a key are delivered in order, one at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// Unordered.
    None,
    /// Ordered. A dead letter blocks its key until an operator resolves it.
    Hold,
    /// Ordered. The key's later messages continue after a dead letter.
    Pass,
}

/// The number of lanes of a topic. It must never change, or keys would move to other lanes while their messages are pending.
pub(crate) const LANES: usize = 16;

/// The maximum length of an ordered topic's name. The names of its keys' queues must fit into the column.
pub(crate) const LONGEST: usize = 255 - "/00k0123456789abcdef".len();

/// A key of an ordered topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LaneKey(u64);

impl LaneKey {
    /// Hashes a key. The result must be the same in every release and on every platform. A missing key counts as the empty key.
    pub(crate) fn of(key: Option<&str>) -> Self {
        Self(hash_64(key.unwrap_or_default()))
    }

    /// The number of the key's lane.
    pub(crate) fn lane(self) -> usize {
        // The hash's low bits depend only on the low bits of the key's bytes, so mix in the high half.
        ((self.0 >> 32 ^ self.0) & 0xf) as usize
    }

    /// The name of the queue in which the key's messages wait while the key is blocked.
    pub(crate) fn line(self, topic: &str) -> String {
        format!("{}k{:016x}", lane(topic, self.lane()), self.0)
    }

    /// Returns the key that this queue belongs to, or `None` if the name is not that of a queue.
    pub(crate) fn of_line(line: &str) -> Option<Self> {
        let (_, hash) = line.split_once('/')?.1.split_once('k')?;
        u64::from_str_radix(hash, 16).ok().map(Self)
    }
}

/// The name of the topic's lane with this number.
pub(crate) fn lane(topic: &str, number: usize) -> String {
    format!("{topic}/{number:02}")
}

/// Whether this names a lane or a key's queue, rather than a topic.
pub(crate) fn is_in_order(place: &str) -> bool {
    place.contains('/')
}

/// Whether this names a lane, rather than a key's queue or a topic.
pub(crate) fn is_lane(place: &str) -> bool {
    is_in_order(place) && LaneKey::of_line(place).is_none()
}

/// The lane number in the name of a lane or of a key's queue.
pub(crate) fn number_at(place: &str) -> Option<&str> {
    place.split_once('/')?.1.get(..2)
}

/// Strips the suffix of a lane or a key's queue from a name.
pub(crate) fn topic_of(place: &str) -> &str {
    place.split_once('/').map_or(place, |(topic, _)| topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lane_of_a_key_never_changes() {
        for (key, lane, line) in [
            (None, 1, "a/01kcbf29ce484222325"),
            (Some("a"), 0, "a/00kaf63dc4c8601ec8c"),
            (Some("42"), 4, "a/04k07ee7e07b4b19223"),
            (Some("Zoë"), 1, "a/01k17a3b76d1a6f5cbc"),
        ] {
            let key = LaneKey::of(key);
            assert_eq!((key.lane(), &*key.line("a")), (lane, line));
            assert_eq!(LaneKey::of_line(&key.line("a.b")), Some(key));
            assert_eq!(topic_of(&key.line("a.b")), "a.b");
            assert_eq!(number_at(line), Some(&line[2..4]));
        }
    }

    #[test]
    fn keys_are_spread_evenly() {
        let mut lanes = [0_u32; LANES];
        for n in 0..16_000 {
            lanes[LaneKey::of(Some(&n.to_string())).lane()] += 1;
        }
        assert!(
            lanes.iter().all(|keys| (800..1_200).contains(keys)),
            "{lanes:?}"
        );
    }
}

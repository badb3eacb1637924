//! Claims from the queues of blocked keys. The keys take turns with each other and with the lanes, so that neither many failing keys
//! nor a long backlog can keep the other from being delivered.

use std::{collections::hash_map::Entry, time::Instant};

use super::{
    Holder, Lane, Step,
    fan_out::Readers,
    fetch::{Room, Source, number_of},
};
use crate::{
    Error,
    lane::{LANES, LaneKey},
    store::Place,
};

impl Holder<'_> {
    /// Claims from the next few of these due keys.
    pub(super) async fn claim_blocked(
        &mut self,
        topic: usize,
        mut keys: Vec<LaneKey>,
    ) -> Result<Step, Error> {
        let known = &self.topics[topic];
        keys.retain(|key| known.lanes[key.lane()] == Lane::Held);
        keys.sort_unstable_by_key(|key| (Some(*key) <= known.last_key, *key));
        // A fan-out does not report its rows by key. After a failure, a locked row must not keep stalling other keys.
        let at_once = match known.readers == Readers::Several || known.is_refused {
            true => 1,
            false => 2 * self.run.setup.store.lanes_at_once().max(2),
        };
        for keys in keys.chunks(at_once) {
            if self.run.stop.is_cancelled() {
                break;
            }
            if self.claim_keys(topic, keys).await? {
                return Ok(Step::Again);
            }
        }
        Ok(Step::Idle(None))
    }

    /// Claims from the queues of as many of these keys as there is room for. Returns whether that changed anything.
    async fn claim_keys(&mut self, topic: usize, keys: &[LaneKey]) -> Result<bool, Error> {
        let mut lanes = Vec::from_iter(keys.iter().map(|key| key.lane()));
        lanes.sort_unstable();
        lanes.dedup();
        let Some(room) = self.room_for(topic, &lanes, Source::Lines) else {
            return Ok(false);
        };
        let places = places(keys, &lanes, &room);
        let asked = Vec::from_iter(places.iter().filter_map(|place| place.blocked_key));
        let known = &mut self.topics[topic];
        known.last_key = asked.last().copied();
        let was_refused = std::mem::replace(&mut known.is_refused, true);
        let claimed = self.claim(topic, places, &room, Source::Lines).await?;
        let known = &mut self.topics[topic];
        known.is_refused = was_refused;
        let mut has_changed = false;
        for key in asked {
            if claimed.keys.contains(&key) {
                known.in_vain.remove(&key);
                (known.lanes_go_first, has_changed) = (true, true);
            } else if let Entry::Vacant(in_vain) = known.in_vain.entry(key) {
                // The queue is empty, or its first message was postponed. Listing the blocked keys again shows which. That listing
                // ignores which versions this relay reads, so a key can also be listed and still have nothing to claim.
                in_vain.insert(Instant::now());
                (known.looked_at, has_changed) = (None, true);
            }
        }
        Ok(has_changed)
    }
}

/// Divides the room of each lane among its keys. The limits add up to at most `room.limit`, so a key that returns no rows has none.
fn places(keys: &[LaneKey], lanes: &[usize], room: &Room) -> Vec<Place> {
    let (mut of_lanes, mut left) = ([0; LANES], room.limit);
    for (lane, limit) in lanes.iter().zip(&room.limits) {
        of_lanes[*lane] = *limit;
    }
    let mut places = Vec::new();
    for (n, key) in keys.iter().enumerate() {
        let later = keys[n..].iter().filter(|it| it.lane() == key.lane());
        let limit = of_lanes[key.lane()].div_ceil(later.count()).min(left);
        if limit == 0 {
            continue;
        }
        of_lanes[key.lane()] -= limit;
        left -= limit;
        places.push(Place {
            number: key.lane(),
            was_written: true,
            watermark: None,
            blocked_key: Some(*key),
            limit: number_of(limit),
        });
    }
    places
}

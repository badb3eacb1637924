//! Decides how many lanes of a topic a relay should hold, and which ones it prefers.

use crate::row::lane::LANES;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LaneQuota {
    /// At least 1.
    pub(crate) lanes: usize,
    /// The relay prefers the lanes from this one on, so that relays rarely try to acquire the same lane.
    first: usize,
}

impl LaneQuota {
    /// The quota of the relay at `position` among `relays`. Topics with different offsets give their odd lanes to different relays.
    pub(crate) fn of(position: usize, relays: usize, offset: u32) -> Self {
        let position = (position + offset as usize % relays) % relays;
        let [first, end] = [position, position + 1].map(|position| position * LANES / relays);
        Self {
            lanes: (end - first).max(1),
            first,
        }
    }

    /// Lower for lanes that the relay prefers.
    pub(crate) fn distance(self, lane: usize) -> usize {
        (lane + LANES - self.first) % LANES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_lane_is_in_the_quota_of_exactly_one_relay() {
        for (relays, lane) in
            (1..=LANES).flat_map(|relays| (0..LANES).map(move |lane| (relays, lane)))
        {
            let quotas = (0..relays).map(|position| LaneQuota::of(position, relays, u32::MAX));
            assert_eq!(
                quotas
                    .filter(|quota| quota.distance(lane) < quota.lanes)
                    .count(),
                1
            );
        }
    }
}

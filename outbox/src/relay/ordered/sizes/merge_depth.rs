//! Chooses how many rows a group's claim reads from one topic in each lane.
//!
//! The claim ends a lane as soon as the rows of one topic run out, and any rows that it has read beyond that are wasted.

/// Lower limit on the depth.
const LEAST: usize = 4;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct MergeDepth {
    /// The topic's part of a lane's rows in the recent claims, from 0 to 1.
    part: f64,
}

impl MergeDepth {
    /// The rows to expect among `limit` rows of all topics, plus two standard deviations for randomly mixed topics.
    pub(crate) fn for_limit(self, limit: usize) -> usize {
        let expected = self.part * limit as f64;
        LEAST.max((expected + 2.0 * expected.sqrt()) as usize + 2)
    }

    /// Records the most rows that a claim has returned from any lane: those of this topic, and those of all topics.
    pub(crate) fn claimed(&mut self, depth: usize, own: usize, all: usize) {
        // If the depth has ended a lane, the topic may fill all of that lane. This about doubles the depth.
        let own = if own >= depth { all.min(3 * own) } else { own };
        if all > 0 {
            self.part = self.part.midpoint(own as f64 / all as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_depth_follows_a_burst_and_then_returns_to_the_usual_part() {
        let mut depth = MergeDepth::default();
        depth.claimed(LEAST, LEAST, LEAST);
        depth.claimed(LEAST, 0, 0);
        assert!(depth.for_limit(500) > 250);
        (0..10).for_each(|_| depth.claimed(depth.for_limit(500), 16, 500));
        assert!((24..32).contains(&depth.for_limit(500)));
        assert_eq!(depth.for_limit(8), LEAST);
        // The topic fills one lane, and other topics fill the others.
        (0..5).for_each(|_| depth.claimed(depth.for_limit(500), depth.for_limit(500), 500));
        assert!(depth.for_limit(500) > 250);
    }
}

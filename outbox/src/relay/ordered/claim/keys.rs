//! Claims from the queues of blocked keys.
//!
//! These claims compete with those from the lanes for the same room in the relay. If blocked keys always went first, a thousand keys that
//! keep failing would stop all healthy ones. If the lanes did, a retry would wait for the end of any backlog. So the two kinds alternate,
//! and each claim from the queues continues with the keys that the last one did not reach.

use tokio::time::Instant;

use super::{ClaimKind, LaneClaims, number_of};
use crate::{
    Error,
    relay::{
        ordered::{held_lanes::HeldLanes, readers::Readers, sizes::claim_size::LaneLimits},
        task::polling::Step,
    },
    row::lane::{LANES, LaneKey},
    store::Scan,
};

impl LaneClaims<'_> {
    /// Claims from the next few of these due keys.
    pub(super) async fn claim_blocked(
        &mut self,
        held: &mut HeldLanes<'_>,
        topic: usize,
        mut keys: Vec<LaneKey>,
        kind: ClaimKind,
    ) -> Result<Step, Error> {
        let holding = &self.topics[topic];
        keys.retain(|key| held.holds.is_open(topic, key.lane()));
        held.blocked.topics[topic].sort(&mut keys);
        // A fan-out does not report its rows by key.
        let at_once = if held.readers.of(topic) == Readers::Several || kind == ClaimKind::Suspect {
            1
        } else {
            2 * LANES
        };
        for keys in holding.backoffs.batches(
            &keys,
            |key| (key.lane(), Some(key)),
            at_once,
            Instant::now(),
        ) {
            if self.run.stop.is_cancelled() {
                break;
            }
            held.renew().await?;
            if self.claim_keys(held, topic, &keys, kind).await? {
                return Ok(Step::Again);
            }
        }
        Ok(Step::Idle(None))
    }

    /// Claims from the queues of as many of these keys as there is room for. Returns whether that changed anything.
    async fn claim_keys(
        &mut self,
        held: &mut HeldLanes<'_>,
        topic: usize,
        keys: &[LaneKey],
        kind: ClaimKind,
    ) -> Result<bool, Error> {
        let mut lanes: Vec<_> = keys.iter().map(|key| key.lane()).collect();
        lanes.sort();
        lanes.dedup();
        let Some(granted) = self.ask(held, topic, &lanes, kind) else {
            return Ok(false);
        };
        let scans = scans(keys, &lanes, &granted.limits);
        let asked: Vec<_> = scans.iter().filter_map(|scan| scan.blocked_key).collect();
        held.blocked.topics[topic].asked(&asked);
        if kind == ClaimKind::Suspect {
            self.ordered.topics[topic].remove_suspect(keys[0]);
        }
        let Some(claimed) = self.claim(held, topic, scans, &granted, kind).await? else {
            return Ok(true);
        };
        let blocked = &mut held.blocked.topics[topic];
        let mut has_changed = kind == ClaimKind::Suspect;
        for key in asked {
            if claimed.keys.contains(&key) {
                blocked.had_rows(key);
                self.topics[topic].lanes_go_first = true;
                has_changed = true;
            } else if !claimed.is_cut {
                has_changed |= blocked.had_no_rows(key);
            }
        }
        Ok(has_changed)
    }
}

/// Divides the limit of each lane among its keys. The limits add up to at most `limits.rows`, so a key that returns no rows has none,
/// unless the claim was cut.
fn scans(keys: &[LaneKey], lanes: &[usize], limits: &LaneLimits) -> Vec<Scan> {
    let mut of_lanes = [0; LANES];
    let mut left = limits.rows;
    for (lane, limit) in lanes.iter().zip(&limits.per_lane) {
        of_lanes[*lane] = *limit;
    }
    let mut scans = Vec::new();
    for (n, key) in keys.iter().enumerate() {
        let later = keys[n..].iter().filter(|other| other.lane() == key.lane());
        let limit = of_lanes[key.lane()].div_ceil(later.count()).min(left);
        if limit == 0 {
            continue;
        }
        of_lanes[key.lane()] -= limit;
        left -= limit;
        scans.push(Scan {
            number: key.lane(),
            was_written: true,
            watermark: None,
            blocked_key: Some(*key),
            limit: number_of(limit),
        });
    }
    scans
}

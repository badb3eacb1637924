//! The position at which the scan of a lane begins.
//!
//! On Postgres, delivered rows stay in the index until a vacuum, so a scan from the lane's start gets slower with each message. Starting
//! after the last claimed row would be fast, but would skip a message whose transaction commits late, and later messages of its key could
//! overtake it. So the watermark stays behind the oldest open transaction. While one stays open, the scans get slower again. Once in each
//! poll interval, a scan begins at the start all the same.

use crate::store::{DbTime, Snapshot};

/// The only waiting rows before the watermark are those that were updated after they were published.
///
/// A message gets its position in the lane after its transaction has been assigned an id. So once every transaction with a lower id
/// than a claim's has ended, no message can appear with a position before the time of that claim.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::relay::ordered) struct LaneWatermark {
    at: Option<DbTime>,
    /// Every message published before this time has been committed or rolled back.
    complete: Option<DbTime>,
    /// The time and transaction id of a claim. The time becomes `complete` when all older transactions have ended.
    next: Option<(DbTime, i64)>,
}

impl LaneWatermark {
    pub(in crate::relay::ordered) fn at(&self) -> Option<DbTime> {
        self.at
    }

    /// Advances the watermark after a claim that started at it. `last` is the position of the last claimed row.
    pub(in crate::relay::ordered) fn claimed(&mut self, last: DbTime, snapshot: Snapshot) {
        if let Some((time, number)) = self.next
            && snapshot.oldest >= number
        {
            self.complete = Some(time);
            self.next = None;
        }
        self.at = self.complete.map(|complete| complete.min(last));
        self.next.get_or_insert((snapshot.at, snapshot.own));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the watermark after each claim. A claim is `[last row, time, oldest open transaction, own transaction]`.
    fn after<const N: usize>(claims: [[i64; 4]; N]) -> [Option<i64>; N] {
        let mut watermark = LaneWatermark::default();
        claims.map(|[last, at, oldest, own]| {
            let at = DbTime::from_micros(at);
            watermark.claimed(DbTime::from_micros(last), Snapshot { at, oldest, own });
            watermark.at().map(DbTime::micros)
        })
    }

    #[test]
    fn watermark_waits_for_older_transactions_to_end() {
        // Transaction 7 is open during two claims, and may have published a message before time 100.
        let claims = [[100, 101, 7, 9], [200, 201, 7, 12], [300, 301, 9, 15]];
        assert_eq!(after(claims), [None, None, Some(101)]);
    }

    #[test]
    fn watermark_follows_each_claim_in_a_backlog() {
        // Transaction 10 stays open, but it began after all of these rows were published.
        let claims = [[100, 900, 9, 9], [200, 901, 10, 11], [300, 902, 10, 12]];
        assert_eq!(after(claims), [None, Some(200), Some(300)]);
    }
}

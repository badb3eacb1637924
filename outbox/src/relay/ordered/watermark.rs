//! From where on a lane is read.

use crate::store::{DbTime, Snapshot};

/// Before it nothing of a lane waits that was not written since it was published. A message gets its place after its transaction has
/// its number. So once all transactions have ended that got theirs before a claim did, nothing can turn up before the time of that claim.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LaneWatermark {
    at: Option<DbTime>,
    /// All that was published before this time is committed, or never will be.
    complete: Option<DbTime>,
    /// The time of a claim, and the number of its transaction.
    next: Option<(DbTime, i64)>,
}

impl LaneWatermark {
    pub(super) fn at(&self) -> Option<DbTime> {
        self.at
    }

    /// A claim from the watermark on has brought rows up to this one.
    pub(super) fn claimed(&mut self, last: DbTime, snapshot: Snapshot) {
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

    /// Where it stands after each claim: its last row, its time, the oldest transaction and its own.
    fn after<const N: usize>(claims: [[i64; 4]; N]) -> [Option<i64>; N] {
        let mut watermark = LaneWatermark::default();
        claims.map(|[last, at, oldest, own]| {
            let at = DbTime::from_micros(at);
            watermark.claimed(DbTime::from_micros(last), Snapshot { at, oldest, own });
            watermark.at().map(DbTime::micros)
        })
    }

    #[test]
    fn it_waits_for_the_transactions_of_its_time() {
        // Transaction 7 is open during two claims, and may have published something before 100.
        let claims = [[100, 101, 7, 9], [200, 201, 7, 12], [300, 301, 9, 15]];
        assert_eq!(after(claims), [None, None, Some(101)]);
    }

    #[test]
    fn in_a_backlog_it_follows_each_claim() {
        // Transaction 10 stays open, but began after all of these were published.
        let claims = [[100, 900, 9, 9], [200, 901, 10, 11], [300, 902, 10, 12]];
        assert_eq!(after(claims), [None, Some(200), Some(300)]);
    }
}

//! The ids of new messages.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use uuid::Uuid;

/// Returns a UUIDv7 whose first eight bytes are greater than those of the previous one in this process.
///
/// On Postgres, ids break the ties between ordered messages with the same due time, and a subscriber's copy keeps only those bytes.
/// They hold the milliseconds and a counter of 12 bits, which carries into the time. The other 62 bits are random.
pub(crate) fn ascending() -> Uuid {
    static LAST: AtomicU64 = AtomicU64::new(0);
    let now = std::time::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_millis() as u64;
    LAST.fetch_max(now << 12, Relaxed);
    let next = LAST.fetch_add(1, Relaxed);
    Uuid::from_u64_pair(
        ((next >> 12) << 16) | 0x7000 | (next & 0xfff),
        Uuid::new_v4().as_u64_pair().1,
    )
}

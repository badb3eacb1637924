//! Splits messages into batches.

use super::rows::Joining;
use crate::{
    relay::setup::served::Served,
    router::{Callee, Work},
};

/// A batch that still has room.
struct Open {
    attempt: u32,
    is_limited: bool,
    bytes: usize,
    rows: Vec<Joining>,
}

/// Splits rows of one route into batches, preserving their order.
///
/// When a handler's whole call fails, the relay can't tell which message caused it. A handler's batch therefore contains only messages
/// with the same attempt number, and batches shrink with each attempt. A sink answers for each message, so it needs neither rule.
/// A trial, and a message that got an ambiguous answer, have a call of their own. Messages that have hung share none with others.
pub(super) fn grouped(
    served: &Served,
    rows: impl IntoIterator<Item = Joining>,
) -> Vec<Vec<Joining>> {
    let is_sink = matches!(served.work, Work::Many(Callee::Sink(_)));
    let mut groups = Vec::new();
    let mut open = Vec::<Open>::new();
    for row in rows {
        if served.availability.goes_alone(row.leased.row.id) || row.leased.was_blamed() {
            groups.push(vec![row]);
            continue;
        }
        let (attempt, most) = match (is_sink, row.leased.row.attempts) {
            (true, _) => (0, served.batch),
            (false, attempt) => (attempt, served.retry.batch_size(attempt, served.batch)),
        };
        let bytes = row.leased.row.payload.len();
        let is_limited = row.leased.is_limited();
        let at = open
            .iter()
            .position(|group| (group.attempt, group.is_limited) == (attempt, is_limited));
        let at = at.unwrap_or_else(|| {
            open.push(Open {
                attempt,
                is_limited,
                bytes: 0,
                rows: Vec::new(),
            });
            open.len() - 1
        });
        let group = &mut open[at];
        let is_too_large = group.bytes.saturating_add(bytes) > served.batch_bytes;
        if group.rows.len() >= most || (is_too_large && !group.rows.is_empty()) {
            groups.push(std::mem::take(&mut group.rows));
            group.bytes = 0;
        }
        group.rows.push(row);
        group.bytes += bytes;
    }
    groups.extend(open.into_iter().map(|group| group.rows));
    groups
}

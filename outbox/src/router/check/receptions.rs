//! Checks that a received message is not forwarded to the kind of broker that it came from.

use super::{ConstString, same};
use crate::{
    Router,
    router::{Callee, Entry, Work},
    source::entry::Reception,
};

/// Panics if the router, or one that it joins, forwards one of these messages back.
#[track_caller]
pub(crate) const fn assert_not_forwarded_back<S>(receptions: &[Reception<S>], router: &Router<S>) {
    let mut at = 0;
    while at < receptions.len() {
        if let Some(error) = forwarded_back(&receptions[at], router.entries) {
            error.panic();
        }
        at += 1;
    }
    let mut at = 0;
    while at < router.joined.len() {
        assert_not_forwarded_back(receptions, &router.joined[at]);
        at += 1;
    }
}

/// Returns the error if one of the entries forwards this message back.
pub(crate) const fn forwarded_back<S>(
    reception: &Reception<S>,
    entries: &[Entry<S>],
) -> Option<ConstString> {
    let (mut at, count) = (
        0,
        if reception.not_back_to.is_empty() {
            0
        } else {
            entries.len()
        },
    );
    while at < count {
        let Entry { promise, work, .. } = &entries[at];
        if let Work::Many(Callee::Sink(exit)) = work
            && same(exit.broker, reception.not_back_to)
            && same(promise.topic, reception.topic)
        {
            let error = ConstString::new()
                .and_handler(*promise)
                .and(" sends a message back to ")
                .and(exit.broker)
                .and(", where it came from, so it could circle forever\nif the source never reads that destination, write `receives ")
                .and(reception.name)
                .and("(forward_back)`");
            return Some(error);
        }
        at += 1;
    }
    None
}

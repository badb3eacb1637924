//! The headers that a sink leaves out of a message.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use parking_lot::Mutex;

use super::Outgoing;
use crate::{
    meter,
    row::headers::{MODEST, is_essential, trim, weight},
};

#[derive(Default)]
pub(super) struct Omissions {
    /// The remaining headers, once some have been removed for their size.
    pub(super) kept: Option<BTreeMap<String, String>>,
    skipped: AtomicUsize,
}

impl Outgoing {
    /// Whether the message was [received from a source](crate::docs::receiving), so that its headers are another producer's. It can be
    /// false for a record that had neither an id nor a header.
    pub fn is_received(&self) -> bool {
        self.item.delivery.is_received()
    }

    /// Removes headers from a message that the destination has refused as too large. If it returns true, send the message again.
    ///
    /// It removes the [large headers](Self::drop_large_headers) or, if there are none, all but `outbox-*` and `traceparent`.
    ///
    /// Only a message that was [received from a source](crate::docs::receiving) loses headers, because you cannot change what its
    /// producer sends. The relay counts and logs the loss when you [`ack`](Self::ack) the message.
    pub fn shrink_headers(&mut self) -> bool {
        self.drop_large_headers()
            || self
                .remove_headers(|headers| headers.retain(|name, value| is_essential(name, value)))
    }

    /// Like [`shrink_headers`](Self::shrink_headers), for a refusal that may have another cause. It keeps the smallest headers, up to
    /// about 4 KiB, so it leaves an ordinary message unchanged.
    pub fn drop_large_headers(&mut self) -> bool {
        self.remove_headers(|headers| trim(headers, MODEST, weight))
    }

    /// Sets how many of the [headers](Self::headers) you do not send, for example because the destination reserves their names. The
    /// relay counts them when you [`ack`](Self::ack) the message.
    pub fn set_skipped_headers(&self, count: usize) {
        self.omissions.skipped.store(count, Relaxed);
    }

    fn remove_headers(&mut self, remove: fn(&mut BTreeMap<String, String>)) -> bool {
        if !self.is_received() {
            return false;
        }
        let mut kept = self.headers().clone();
        remove(&mut kept);
        let has_shrunk = kept.len() < self.headers().len();
        self.omissions.kept = Some(kept);
        has_shrunk
    }

    pub(super) fn report_omissions(&self) {
        static WARNED: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
        let Omissions { kept, skipped } = &self.omissions;
        let topic = self.topic();
        let removed = kept
            .as_ref()
            .map_or(0, |kept| self.item.delivery.headers().len() - kept.len());
        if let omitted @ 1.. = removed + skipped.load(Relaxed) {
            meter::omitted_headers(topic, omitted);
        }
        if removed > 0 && WARNED.lock().insert(topic) {
            tracing::warn!(topic, id = %self.id(), "headers were left out, because the destination refuses their size; further cases are only counted");
        }
    }
}

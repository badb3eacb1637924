//! Remembers which of the messages that this process has published are meant for another program.
//!
//! The test kit must not expect a handler for those. It sees only rows and a router, and neither of them names such a type.

use std::collections::BTreeSet;

use parking_lot::RwLock;

use crate::Message;

static PUBLISHED: RwLock<BTreeSet<(&str, u32)>> = RwLock::new(BTreeSet::new());

pub(super) fn note<M: Message>() {
    if (M::OUTBOX_IS_READ_ELSEWHERE || !M::IS_READ) && !is_read_elsewhere(M::TOPIC, M::VERSION) {
        let mut published = PUBLISHED.write();
        published.insert((M::TOPIC, M::VERSION));
    }
}

pub(crate) fn is_read_elsewhere(topic: &str, version: u32) -> bool {
    let published = PUBLISHED.read();
    published.contains(&(topic, version))
}

//! Ordered topics: one task holds their lanes and claims from them, and each key's messages are delivered one after another.
//!
//! Each part owns its state, and uses only the parts above it in this list:
//!
//! * [`deliver`] runs the claimed rows of each key in order.
//! * [`holds`] acquires, renews, restores and releases lanes. [`readers`] knows whether a topic is handled or fanned out.
//!   [`blocked`] knows which keys wait behind a failed message. [`held_lanes`] bundles these three with the task's connection.
//! * [`claim`] claims from the lanes and the blocked keys of one topic.
//! * [`group`] claims for several topics at once, and from announced lanes.
//! * [`holder`] is the task. It decides what happens in each round.

mod blocked;
mod claim;
pub(super) mod deliver;
mod group;
mod held_lanes;
pub(super) mod holder;
mod holds;
mod readers;

//! Ordered topics.

mod amendments;
mod busy_lanes;
mod clock;
mod group_claims;
mod group_drains;
mod group_subscribers;
mod groups;
mod in_hand;
mod lanes;
mod ordered;
mod ordered_faults;
mod ordered_replays;
mod ordered_subscribers;
mod plain_rows;
mod unordered_types;
mod versions;

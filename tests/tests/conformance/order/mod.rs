//! Ordered topics.

mod in_hand;
mod lanes;
mod ordered;
mod ordered_faults;
mod ordered_subscribers;

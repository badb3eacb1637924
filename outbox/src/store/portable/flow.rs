//! The columns `endpoints` and `activity` of the register: where a relay's messages come from and go to, and how fast.

use serde::{Deserialize, Serialize};

/// A source, handler or destination of a topic, in one relay.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Endpoint {
    /// The topic.
    pub topic: String,
    /// What the endpoint does with the topic's messages.
    pub role: EndpointRole,
    /// The name under which a handler or destination [subscribes](crate::docs::subscribers), if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriber: Option<String>,
    /// The name of the source, of the handler's function, or of the sink.
    pub name: String,
    /// The crate of the handler's function.
    #[serde(rename = "crate", skip_serializing_if = "Option::is_none")]
    pub crate_name: Option<String>,
    /// Why a source currently receives nothing. For the other roles, see [`LiveRelay::unavailable`](crate::operator::LiveRelay::unavailable).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// What an [`Endpoint`] does with a topic's messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum EndpointRole {
    /// Receives them from a broker.
    Source,
    /// Handles them in the relay's process.
    Handler,
    /// Forwards them to a broker or a webhook.
    Destination,
}

/// One relay's work on one queue during its last few heartbeats.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RecentWork {
    pub(crate) topic: String,
    pub(crate) subscriber: String,
    /// The length of the period that the counts cover.
    pub(crate) period_ms: u64,
    pub(crate) delivered: u64,
    pub(crate) failed: u64,
    /// The calls of the handler or sink that ended, and their total duration.
    pub(crate) calls: u64,
    pub(crate) calls_us: u64,
    /// The calls that are still running, and their total duration so far.
    pub(crate) running: u64,
    pub(crate) running_us: u64,
    /// Since the last heartbeat, the longest time from a message's due time to the start of its call.
    pub(crate) delay_ms: u64,
    /// Whether claimed messages are waiting for their call, and whether the handler has used up its `rate`.
    pub(crate) has_waiting: bool,
    pub(crate) is_rate_limited: bool,
}

//! Arguments, results and settings of handlers.

mod any_state;
mod around;
mod batch;
mod blocking;
mod call_item;
mod delivery;
mod error;
mod extract;
pub(crate) mod lease;
pub(crate) mod origin;
mod outcome;
mod outcomes;
mod pool_demand;
mod settle;
mod together;

use std::time::Duration;

use futures_util::future::BoxFuture;

pub(crate) use self::{
    any_state::{AnyState, Module},
    around::Hooks,
    call_item::{Answer, Reply},
    delivery::{DeliveryParts, Position, Settles},
    outcome::Failed,
    pool_demand::{PoolDemand, PoolUser},
    together::decoded,
};
pub use self::{
    around::{Call, CallError},
    batch::{Batch, Item},
    call_item::CallItem,
    delivery::{Delivery, TestDelivery},
    error::{HandlerError, ResultExt},
    extract::{FromDelivery, FromRef, State},
    outcome::{Decision, IntoOutcome, Outcome, decide},
    outcomes::{Decided, IntoOutcomes, Outcomes},
    settle::{Committed, DeliveryTransaction},
    together::{Answering, Answers, Batched, FromState},
};
use crate::decode::Undecodable;

/// A running handler, or the reason why its payload can't be decoded.
pub type Started = Result<BoxFuture<'static, Outcome>, Undecodable>;

/// The delivery settings from a handler's attribute. `None` means that the setting of the relay's builder applies.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Policy {
    /// How long one attempt may run; `Some(None)` is `timeout = none`.
    pub timeout: Option<Option<Duration>>,
    /// How many attempts a message gets.
    pub max_attempts: Option<u32>,
    /// The base and the cap of the backoff between attempts.
    pub backoff: Option<(Duration, Duration)>,
    /// The maximum number of concurrent calls in one relay.
    pub concurrency: Option<u32>,
    /// The maximum rate at which deliveries start in one relay.
    pub rate: Option<Rate>,
    /// The maximum number of messages in one call of a sink or a batch handler.
    pub batch: Option<u32>,
    /// The maximum total payload size of one batch, in bytes. A message that exceeds it alone is delivered in a batch of its own.
    pub batch_bytes: Option<usize>,
    /// How long the first message of a batch waits for more messages to join it.
    pub linger: Duration,
    /// The maximum time for which all relays wait when the handler reports that a dependency is unavailable until a given time.
    pub max_unavailable: Duration,
    /// Whether the consumers of a forward need no order across the topics of an order group.
    pub order_per_topic: bool,
}

/// A rate limit: a number of deliveries that may start, spread over a period.
#[derive(Debug, Clone, Copy)]
pub struct Rate {
    pub(crate) starts: u32,
    pub(crate) per: Duration,
}

impl Policy {
    /// A policy that overrides nothing, so the settings of the relay's builder apply.
    pub const DEFAULT: Self = Self {
        timeout: None,
        max_attempts: None,
        backoff: None,
        concurrency: None,
        rate: None,
        batch: None,
        batch_bytes: None,
        linger: Duration::ZERO,
        max_unavailable: Duration::from_mins(15),
        order_per_topic: false,
    };

    /// See [`Policy::order_per_topic`].
    pub const fn with_order_per_topic(mut self) -> Self {
        self.order_per_topic = true;
        self
    }

    /// See [`Policy::timeout`].
    pub const fn with_timeout(mut self, timeout: Option<Duration>) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// See [`Policy::max_attempts`].
    pub const fn with_max_attempts(mut self, attempts: u32) -> Self {
        self.max_attempts = Some(attempts);
        self
    }

    /// See [`Policy::backoff`].
    pub const fn with_backoff(mut self, base: Duration, cap: Duration) -> Self {
        self.backoff = Some((base, cap));
        self
    }

    /// See [`Policy::concurrency`].
    pub const fn with_concurrency(mut self, handlers: u32) -> Self {
        self.concurrency = Some(handlers);
        self
    }

    /// See [`Policy::batch`].
    pub const fn with_batch(mut self, messages: u32) -> Self {
        self.batch = Some(messages);
        self
    }

    /// See [`Policy::batch_bytes`].
    pub const fn with_batch_bytes(mut self, bytes: usize) -> Self {
        self.batch_bytes = Some(bytes);
        self
    }

    /// See [`Policy::linger`].
    pub const fn with_linger(mut self, linger: Duration) -> Self {
        self.linger = linger;
        self
    }

    /// See [`Policy::max_unavailable`].
    pub const fn with_max_unavailable(mut self, longest: Duration) -> Self {
        self.max_unavailable = longest;
        self
    }

    /// See [`Policy::rate`].
    pub const fn with_rate(mut self, starts: u32, per: Duration) -> Self {
        self.rate = Some(Rate { starts, per });
        self
    }
}

//! The domain: an aggregate that records what happens to it as events.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use validator::Validate;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct OrderId(pub(crate) i64);

impl outbox::Key for OrderId {
    fn key(&self) -> Option<Cow<'_, str>> {
        self.0.key()
    }
}

#[derive(Debug, Clone, Serialize, Deserialize, Validate)]
pub(crate) struct Payment {
    pub(crate) order: OrderId,
    #[validate(range(min = 1))]
    pub(crate) cents: i64,
}

/// Each variant has a topic, such as `orders.paid`, and a message type, such as `OrderEventPaid`.
#[outbox::event(prefix = "orders", ordered, key = Self::order_id, validator)]
#[derive(Debug)]
pub(crate) enum OrderEvent {
    Placed {
        order: OrderId,
        #[validate(email)]
        email: String,
    },
    Paid(Payment),
    Refunded(Payment),
}

impl OrderEvent {
    fn order_id(&self) -> OrderId {
        match self {
            Self::Placed { order, .. } => *order,
            Self::Paid(payment) | Self::Refunded(payment) => payment.order,
        }
    }
}

pub(crate) struct Order {
    pub(crate) id: OrderId,
    pub(crate) paid_cents: i64,
    /// The events that have not been saved yet.
    pub(crate) events: Vec<OrderEvent>,
}

impl Order {
    pub(crate) fn place(id: OrderId, email: &str) -> Self {
        Self {
            id,
            paid_cents: 0,
            events: vec![OrderEvent::Placed {
                order: id,
                email: email.to_owned(),
            }],
        }
    }

    pub(crate) fn pay(&mut self, cents: i64) {
        self.paid_cents += cents;
        self.events.push(OrderEvent::Paid(Payment {
            order: self.id,
            cents,
        }));
    }

    pub(crate) fn refund(&mut self, cents: i64) {
        self.paid_cents -= cents;
        self.events.push(OrderEvent::Refunded(Payment {
            order: self.id,
            cents,
        }));
    }
}

//! The messages of the checkout. Each one carries the id of its order.

/// From the shop to billing.
#[outbox::message(topic = "billing.charge-requested")]
pub(crate) struct ChargeRequested {
    #[outbox(key)]
    pub(crate) order_id: i64,
    pub(crate) cents: i64,
}

/// From billing to the shop.
#[outbox::message(topic = "billing.charge-answered")]
pub(crate) struct ChargeAnswered {
    #[outbox(key)]
    pub(crate) order_id: i64,
    pub(crate) approved: bool,
}

/// From the shop to billing.
#[outbox::message(topic = "billing.refund-requested")]
pub(crate) struct RefundRequested {
    #[outbox(key)]
    pub(crate) order_id: i64,
}

/// From billing to the shop.
#[outbox::message(topic = "billing.refund-completed")]
pub(crate) struct RefundCompleted {
    #[outbox(key)]
    pub(crate) order_id: i64,
}

/// From the shop to itself, with a delay.
#[outbox::message(topic = "orders.payment-timed-out")]
pub(crate) struct PaymentTimedOut {
    #[outbox(key)]
    pub(crate) order_id: i64,
}

/// From the shop to itself.
#[outbox::message(topic = "orders.paid")]
pub(crate) struct OrderPaid {
    #[outbox(key)]
    pub(crate) order_id: i64,
}

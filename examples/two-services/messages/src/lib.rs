//! The messages that the orders and billing services exchange. The services share no other types and no tables.

pub mod protobuf;

/// The first version of [`OrderPlaced`], which older instances of the orders service still publish.
#[outbox::message(topic = "orders.placed", ordered)]
pub struct OrderPlacedV1 {
    /// The order's id.
    #[outbox(key)]
    pub order: i64,
    /// The total, in whole euros.
    pub euros: i32,
}

/// A customer has placed an order. It travels as JSON.
#[outbox::message(topic = "orders.placed", version = 2, from = OrderPlacedV1, ordered)]
pub struct OrderPlaced {
    /// The order's id.
    #[outbox(key)]
    pub order: i64,
    /// The total, in cents.
    pub cents: i64,
}

impl From<OrderPlacedV1> for OrderPlaced {
    fn from(old: OrderPlacedV1) -> Self {
        Self {
            order: old.order,
            cents: i64::from(old.euros) * 100,
        }
    }
}

/// Billing's reply to [`OrderPlaced`]. It travels as [Protobuf](protobuf), and is stored as JSON on both sides.
#[outbox::message(topic = "invoices.issued")]
pub struct InvoiceIssued {
    /// The order's id.
    #[outbox(key)]
    pub order: i64,
    /// The invoice's number.
    pub invoice: i64,
}

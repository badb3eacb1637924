// Handlers that take many messages.

use outbox::{Delivery, handle::Batch};

#[outbox::message(topic = "orders.placed")]
struct OrderPlaced;

struct Plain;

mod arguments {
    use super::*;

    #[outbox::handler(batch = 0)]
    async fn none(_: Vec<OrderPlaced>) {}

    #[outbox::handler(linger = "50ms")]
    async fn lingers(_: OrderPlaced) {}

    #[outbox::handler(batch_bytes = "256KB")]
    async fn weighs(_: OrderPlaced) {}

    #[outbox::handler]
    async fn many(_: Vec<OrderPlaced>) {}

    #[outbox::handler(batch = 100, max_attempts = 1)]
    async fn one_attempt(_: Vec<OrderPlaced>) {}

    #[outbox::handler(batch = 100, batch_bytes = "256 kilobytes", linger = 50)]
    async fn units(_: Vec<OrderPlaced>) {}
}

#[outbox::handler]
async fn batch_without_batch(_: Batch<OrderPlaced>) {}

#[outbox::handler(batch = 100)]
async fn batch_of_one_message(_: OrderPlaced) {}

#[outbox::handler(batch = 100)]
async fn no_messages(_: Vec<Plain>) {}

#[outbox::handler(batch = 100)]
async fn number(_: Vec<OrderPlaced>) -> u32 {
    1
}

#[outbox::handler(batch = 100)]
async fn numbers(_: Vec<OrderPlaced>) -> Vec<u32> {
    Vec::new()
}

#[outbox::handler(batch = 100)]
async fn one_delivery(_: Vec<OrderPlaced>, _: Delivery) {}

static ROUTER: outbox::Router = outbox::router![one_delivery];

fn main() {
    let _ = ROUTER;
}

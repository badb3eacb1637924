// The handlers of one router agree about an order group.

#[outbox::message(topic = "orders.placed", ordered(group = "orders"))]
struct Placed {
    #[outbox(key)]
    order: i64,
}

#[outbox::message(topic = "orders.placed", ordered)]
struct PlacedAlone {
    #[outbox(key)]
    order: i64,
}

#[outbox::message(topic = "orders.cancelled", ordered(pass, group = "orders"))]
struct Cancelled {
    #[outbox(key)]
    order: i64,
}

#[outbox::handler]
async fn ship(_: Placed) {}

#[outbox::handler(subscriber = "audit")]
async fn audit(_: PlacedAlone) {}

#[outbox::handler]
async fn refund(_: Cancelled) {}

static ONE_TOPIC: outbox::Router = outbox::router![ship, audit];
static ONE_GROUP: outbox::Router = outbox::router![ship, refund];

fn main() {}

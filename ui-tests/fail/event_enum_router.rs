// A router that requires an enum needs something for each variant.

use outbox::{Router, router};

#[outbox::event(prefix = "orders")]
enum OrderEvent {
    Placed { order: i64 },
    Refunded { order: i64 },
}

#[outbox::message(topic = "orders.placed")]
struct Copied;

#[outbox::handler]
async fn bill(_: OrderEventPlaced) {}

#[outbox::handler]
async fn project(_: OrderEvent) {}

#[outbox::handler(subscriber = "copy")]
async fn copy(_: Copied) {}

#[outbox::handler(topic = "orders.placed")]
async fn one_topic(_: OrderEvent) {}

#[outbox::handler(version = 2)]
async fn other_version(_: Copied) {}

static NEW_VARIANT: Router = router![bill; requires OrderEvent];
static TWICE: Router = router![bill, project];
static TWO_TYPES: Router = router![project, copy];
static OTHER_VERSION: Router = router![other_version];

fn main() {}

// A handler takes no event that borrows, and a handler with `batch` returns no `Committed`. The notes say what to write.

#[outbox::message(topic = "orders.placed")]
struct OrderPlaced;

#[derive(outbox::Event)]
enum OrderEvent {
    Placed(&'static OrderPlaced),
}

#[outbox::handler]
async fn any(_: OrderEvent) {}

#[outbox::handler(batch = 100)]
async fn book(_: outbox::handle::Batch<OrderPlaced>) -> Result<outbox::handle::Committed, String> {
    Err(String::new())
}

fn main() {}

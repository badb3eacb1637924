// An `on_error` function takes the error by reference and returns a decision.

#[outbox::message(topic = "orders.placed")]
struct OrderPlaced;

fn decide(error: String) -> outbox::handle::Decision {
    let _ = error;
    outbox::handle::Decision::Retry
}

#[outbox::handler(on_error = decide)]
async fn bill(_: OrderPlaced) -> Result<(), String> {
    Ok(())
}

fn main() {}

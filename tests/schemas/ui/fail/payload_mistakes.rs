// A `with` module of the user's needs the type that it writes, and `payload` takes only its own arguments.

mod short_id {
    pub use uuid::serde::simple::{deserialize, serialize};
}

#[outbox::payload]
struct Line {
    #[serde(with = "short_id")]
    id: uuid::Uuid,
}

#[outbox::payload(topic = "orders.placed")]
struct Order;

#[outbox::payload]
fn place() {}

fn main() {}

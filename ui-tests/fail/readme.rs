#[outbox::message(topic = "orders.shipped")]
struct OrderShipped { id: i64 }

#[outbox::handler(topic = "orders.placed")]
async fn bill(order: OrderShipped) { println!("billing order {}", order.id) }

fn main() {}

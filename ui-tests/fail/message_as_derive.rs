// A message is declared with an attribute, not with a derive.

#[derive(outbox::Message)]
#[outbox(topic = "orders.placed")]
struct OrderPlaced;

fn main() {}

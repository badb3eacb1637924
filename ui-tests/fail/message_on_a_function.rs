// A message is a struct or an enum.

#[outbox::message(topic = "a")]
fn function() {}

#[outbox::message(topic = "a")]
union Union {
    a: u8,
    b: u8,
}

#[outbox::message(topic = "a")]
type Ids = Vec<u64>;

fn main() {}

#[outbox::message(topic = "a", announces(table = "orders"))]
struct WithoutKey(i64);

#[outbox::message(topic = "b", announces = "orders(status)")]
struct AsText(#[outbox(key)] i64);

#[outbox::message(topic = "c", announces(table = "orders", column = "status"))]
struct Misspelt(#[outbox(key)] i64);

#[outbox::message(topic = "d", announces(table = "orders", columns = [], on = ["updat"], key = "{id"))]
struct WrongValues(#[outbox(key)] i64);

fn main() {}

// The arguments `schema` and `role`.

#[outbox::message(topic = "orders.placed", schema = "ui/contracts/missing.json")]
struct Missing {}

#[outbox::message(topic = "orders.shipped", schema = "ui/contracts/orders.placed.v1.json", role = reader)]
struct OtherTopic {}

#[outbox::message(topic = "orders.placed", version = 2, from = none, schema = "ui/contracts/orders.placed.v1.json", role = reader)]
struct OtherVersion {}

#[outbox::message(topic = "orders.placed", schema = "ui/contracts/orders.placed.v1.json", role = consumer)]
struct OtherRole {}

#[outbox::message(topic = "orders.placed", schema = true)]
struct Switched {}

#[outbox::message(topic = "orders.placed", schema = "ui/contracts/broken.json", role = reader)]
struct Broken {}

#[outbox::message(topic = "orders.placed", schema = "ui/contracts/foreign.json", role = reader)]
struct Foreign {}

fn main() {}

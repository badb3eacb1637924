#[outbox::message(topic = "ordered", ordered)]
struct Ordered {
    #[outbox(key, tenant)]
    customer: i64,
}

#[outbox::message(topic = "twice")]
struct Twice {
    #[outbox(tenant)]
    customer: i64,
    #[outbox(tenant)]
    shop: i64,
}

#[outbox::message(topic = "some")]
enum OnlySome {
    Own(#[outbox(tenant)] i64),
    Shared(i64),
}

fn main() {}

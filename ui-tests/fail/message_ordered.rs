// An ordered message has a key that is always there, and its options are valid.

#[outbox::message(topic = "accounts.opened", ordered)]
struct Opened {
    account: i64,
}

#[outbox::message(topic = "accounts.changed", ordered)]
struct Changed {
    #[outbox(key)]
    account: Option<i64>,
}

#[outbox::message(topic = "accounts.closed", ordered(strictly))]
struct Closed {
    #[outbox(key)]
    account: i64,
}

#[outbox::message(topic = "accounts.frozen", ordered(group = "Accounts"))]
struct Frozen {
    #[outbox(key)]
    account: i64,
}

fn main() {}

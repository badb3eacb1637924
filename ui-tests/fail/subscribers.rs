// Several handlers of one topic need names, each its own.

#[outbox::message(topic = "orders.placed", subscribers)]
struct OrderPlaced {
    id: i64,
}

#[outbox::message(topic = "accounts.changed", ordered)]
struct AccountChanged {
    #[outbox(key)]
    account: i64,
}

#[outbox::message(topic = "orders.shipped", subscribers = true)]
struct OrderShipped {
    id: i64,
}

#[outbox::handler(subscriber = "mailer")]
async fn confirm(_: OrderPlaced) {}

#[outbox::handler(subscriber = "mailer")]
async fn thank(_: OrderPlaced) {}

#[outbox::handler]
async fn index(_: OrderPlaced) {}

#[outbox::handler(subscriber = "the-department-that-audits-accounts.the-department-that-audits-accounts.the-department-that-audits-accounts.the-department-that-audits-accounts.the-department-that-audits-accounts.the-department-that-audits-accounts.north.and-the-department-beside-it")]
async fn audit(_: AccountChanged) {}

#[outbox::handler(subscriber = "Team Mail")]
async fn misnamed(_: OrderPlaced) {}

static ROUTER: outbox::Router = outbox::router![confirm, thank, index, audit];

fn main() {}

// Each error names what to write instead.

#[outbox::message(topic = "a", ordered, group = "orders")]
struct Grouped(#[outbox(key)] u8);

#[outbox::message(topic = "OrderPlaced")]
struct UpperCase;

#[outbox::message(topic = "b")]
enum Tagged {
    #[outbox(topic = "c")]
    One,
}

#[outbox::message(topic = "d", key = order)]
struct FieldAsKey {
    order: u8,
}

#[outbox::message(topic = "e")]
struct Placed;

const NONE: usize = 0;

#[outbox::handler(max_attempts = NONE)]
async fn never(_: Placed) {}

static ROUTER: outbox::Router = outbox::router![];

#[derive(Clone)]
struct OtherPool;

struct UnitOfWork(sqlx::PgTransaction<'static>);

async fn with_other_types(delivery: outbox::Delivery, work: &mut UnitOfWork) {
    let _ = delivery.begin::<sqlx::Postgres>(&OtherPool);
    let _ = outbox::Relay::builder("shop", &OtherPool, &ROUTER);
    let _ = Placed.publish(work);
}

fn main() {}

// Mistakes in `#[outbox::event]`.

#[outbox::event(prefix = "a")]
struct NotAnEnum;

#[outbox::event(topic = "a", version = 2)]
enum Misplaced {
    #[outbox(key)]
    One(u8),
}

#[outbox::event]
enum NoTopic {
    One,
}

#[outbox::event(prefix = "a", ordered)]
enum NoKey {
    One(#[outbox(key)] u8),
    Two,
}

#[outbox::event(prefix = "a")]
enum Generic<T> {
    One(T),
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct OrderPlaced;

#[derive(serde::Serialize, serde::Deserialize)]
struct NotClone;

#[outbox::message(topic = "paid", sealed)]
#[derive(Clone)]
struct Paid;

#[outbox::event(prefix = "orders")]
enum Order {
    Placed(OrderPlaced),
    Paid(Paid),
    Held(NotClone),
    #[outbox(topic = "orders.paid")]
    Voided,
    #[serde(skip)]
    Internal,
    Mailed(#[validate(email)] String),
    Tagged {
        #[serde(skip_serializing_if = "Vec::is_empty")]
        tags: Vec<String>,
    },
}

#[outbox::message(topic = "b.one")]
struct OneV1(u8);

impl From<OneV1> for VersionedOne {
    fn from(old: OneV1) -> Self {
        Self(old.0)
    }
}

#[outbox::event(prefix = "b", ordered, validator)]
enum Versioned {
    #[outbox(version = 2, from = OneV1)]
    One(#[outbox(key)] u8),
}

#[outbox::event(prefix = "c")]
#[serde(into = "String")]
enum Forgetful {
    One(#[outbox(tenant)] u8),
    Two(u8),
}

fn main() {}

//! The message types and handlers of the random test.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use outbox::{Delivery, HandlerError, Router, State, publish::Publication};

/// A handler's subscriber name, which is empty for the unnamed handler.
pub(super) type Reader = &'static str;

pub(super) const PLAIN: &str = "mix.plain";
pub(super) const TENANTS: &str = "mix.tenants";
pub(super) const ORDERED: &str = "mix.ordered";
pub(super) const PLACED: &str = "mix.placed";
pub(super) const CANCELLED: &str = "mix.cancelled";
pub(super) const TOPICS: [&str; 5] = [PLAIN, TENANTS, ORDERED, PLACED, CANCELLED];

/// The order that a topic's messages are part of.
pub(super) fn order_of(topic: &str) -> Option<&'static str> {
    match topic {
        ORDERED => Some(ORDERED),
        PLACED | CANCELLED => Some("orders"),
        _ => None,
    }
}

macro_rules! messages {
    ($($name:ident($($argument:tt)*) $marks:tt $(from $earlier:ident)?;)+) => {$(
        #[outbox::message($($argument)* $(, version = 2, from = $earlier)?)]
        pub(super) struct $name {
            #[outbox $marks]
            key: String,
            number: usize,
        }

        $(impl From<$earlier> for $name {
            fn from($earlier { key, number }: $earlier) -> Self {
                Self { key, number }
            }
        })?
    )+};
}

messages! {
    PlainV1(topic = PLAIN) (key);
    Plain(topic = PLAIN) (key) from PlainV1;
    Tenants(topic = TENANTS) (key, tenant);
    OrderedV1(topic = ORDERED, ordered) (key);
    Ordered(topic = ORDERED, ordered) (key) from OrderedV1;
    PlacedV1(topic = PLACED, ordered(group = "orders")) (key);
    Placed(topic = PLACED, ordered(group = "orders")) (key) from PlacedV1;
    Cancelled(topic = CANCELLED, ordered(group = "orders")) (key);
}

/// A message of any of these types.
#[derive(outbox::Event)]
pub(super) enum Any {
    PlainV1(PlainV1),
    Plain(Plain),
    Tenants(Tenants),
    OrderedV1(OrderedV1),
    Ordered(Ordered),
    PlacedV1(PlacedV1),
    Placed(Placed),
    Cancelled(Cancelled),
}

impl Any {
    pub(super) fn new(topic: &str, is_old: bool, key: &str, number: usize) -> Self {
        let key = key.to_owned();
        match (topic, is_old) {
            (PLAIN, true) => Self::PlainV1(PlainV1 { key, number }),
            (PLAIN, false) => Self::Plain(Plain { key, number }),
            (TENANTS, _) => Self::Tenants(Tenants { key, number }),
            (ORDERED, true) => Self::OrderedV1(OrderedV1 { key, number }),
            (ORDERED, false) => Self::Ordered(Ordered { key, number }),
            (PLACED, true) => Self::PlacedV1(PlacedV1 { key, number }),
            (PLACED, false) => Self::Placed(Placed { key, number }),
            _ => Self::Cancelled(Cancelled { key, number }),
        }
    }

    pub(super) fn start(&self) -> Publication<'_> {
        outbox::Publish::publication(self)
    }
}

/// The numbers that were delivered, by reader, order and key. Without an order, they are sorted.
pub(super) type Deliveries = BTreeMap<(Reader, Option<&'static str>, String), Vec<usize>>;

pub(super) fn add(all: &mut Deliveries, reader: Reader, topic: &str, key: &str, number: usize) {
    let order = order_of(topic);
    let numbers = all.entry((reader, order, key.to_owned())).or_default();
    numbers.push(number);
    if order.is_none() {
        numbers.sort_unstable();
    }
}

/// What the handlers have delivered, and the messages for which they will fail once.
#[derive(Default)]
pub(super) struct Seen {
    pub(super) delivered: Deliveries,
    pub(super) retried: BTreeSet<(Reader, usize)>,
    pub(super) rejected: BTreeSet<(Reader, usize)>,
}

#[derive(Clone, Default)]
pub(super) struct Handlers(pub(super) Arc<Mutex<Seen>>);

impl Handlers {
    fn handle(
        &self,
        reader: Reader,
        topic: &str,
        key: &str,
        number: usize,
    ) -> Result<(), HandlerError> {
        let mut seen = self.0.lock().expect("no handler panics");
        if seen.retried.remove(&(reader, number)) {
            return Err(HandlerError::retry("not yet"));
        }
        if seen.rejected.remove(&(reader, number)) {
            return Err(HandlerError::dead_letter("rejected"));
        }
        add(&mut seen.delivered, reader, topic, key, number);
        Ok(())
    }
}

macro_rules! handlers {
    ($($name:ident($message:ty $(, $reader:literal)?);)+ [batches] $($many:ident($each:ty, $topic:expr $(, $of_many:literal)?);)+) => {
        $(
            #[outbox::handler($(subscriber = $reader)?)]
            async fn $name(message: $message, State(all): State<Handlers>, delivery: Delivery) -> Result<(), HandlerError> {
                all.handle(concat!($($reader)?), delivery.topic(), &message.key, message.number)
            }
        )+
        $(
            #[outbox::handler(batch = 4 $(, subscriber = $of_many)?)]
            async fn $many(batch: Vec<$each>, State(all): State<Handlers>) -> Vec<Result<(), HandlerError>> {
                batch.iter().map(|message| all.handle(concat!($($of_many)?), $topic, &message.key, message.number)).collect()
            }
        )+
    };
}

handlers! {
    plain(Plain);
    placed(Placed);
    cancelled(Cancelled);
    audit_ordered(Ordered, "audit");
    audit_placed(Placed, "audit");
    mail_tenants(Tenants, "mail");
    mail_placed(Placed, "mail");
    [batches]
    tenants(Tenants, TENANTS);
    ordered(Ordered, ORDERED);
    audit_plain(Plain, PLAIN, "audit");
    audit_cancelled(Cancelled, CANCELLED, "audit");
}

static UNNAMED: Router<Handlers> = outbox::router![plain, tenants, ordered, placed, cancelled];
static AUDIT: Router<Handlers> =
    outbox::router![audit_plain, audit_ordered, audit_placed, audit_cancelled];
static MAIL: Router<Handlers> = outbox::router![mail_tenants, mail_placed];

/// Each set of readers, with its router.
pub(super) static SERVICES: [(&[Reader], Router<Handlers>); 4] = [
    (&[""], outbox::router![..UNNAMED]),
    (&["", "audit"], outbox::router![..UNNAMED, ..AUDIT]),
    (&["", "mail"], outbox::router![..UNNAMED, ..MAIL]),
    (&["audit", "mail"], outbox::router![..AUDIT, ..MAIL]),
];

pub(super) fn reads(reader: Reader, topic: &str) -> bool {
    match reader {
        "audit" => topic != TENANTS,
        "mail" => [TENANTS, PLACED].contains(&topic),
        _ => true,
    }
}

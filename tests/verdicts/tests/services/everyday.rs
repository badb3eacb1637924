//! Thirty everyday changes to realistic types. Each verdict is compared with what the two builds really make of each other's payloads.

use std::{collections::BTreeMap, fmt};

use chrono::{DateTime, NaiveDate, Utc, serde::ts_seconds};
use outbox::{Message, schema::Service};
use outbox_contracts::{
    check::Verdict::{self, Breaks, Safe, Unknown},
    service::{Entry, Reader},
};
use rust_decimal::Decimal;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{File, assert_says, check, file, rewrite};

macro_rules! payloads {
    ($($item:item)*) => { $(#[outbox::payload] #[derive(Debug, Clone)] $item)* };
}

/// An address that must contain `$needle`.
macro_rules! email {
    ($needle:literal) => {
        payloads! { #[serde(try_from = "String")] struct Email(String); }

        impl TryFrom<String> for Email {
            type Error = &'static str;

            fn try_from(text: String) -> Result<Self, Self::Error> {
                (text.contains('@') && text.contains($needle))
                    .then_some(Self(text))
                    .ok_or("no address")
            }
        }
    };
}

email!('@');

payloads! {
    #[serde(transparent)] struct OrderId(Uuid);
    struct Header { customer: Email, #[serde(with = "ts_seconds")] placed_at: DateTime<Utc>, total: Decimal }
    enum Currency { Eur, Usd }
}

impl fmt::Display for OrderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A build whose message has the given type `Part`, with a value of that type.
macro_rules! build {
    ($value:tt $($item:item)*) => {{
        payloads! { $($item)* }
        #[outbox::message(topic = "orders.placed", ordered)]
        #[derive(Debug)]
        struct Placed {
            #[outbox(key = ToString::to_string)]
            id: OrderId,
            header: Header,
            part: Part,
        }
        Build::of::<Placed>(json!($value))
    }};
}

struct Build {
    /// Publishes the message, and also handles it.
    orders: File,
    /// Receives the message with the same type.
    billing: File,
    payload: String,
    /// Decodes a payload, and shows the Rust value.
    read: fn(&str) -> Option<String>,
}

impl Build {
    fn of<M: Message + fmt::Debug>(part: Value) -> Self {
        let header = json!({ "customer": "a@example.com", "placed_at": 1, "total": "9.50" });
        let payload = json!({ "id": Uuid::nil(), "header": header, "part": part });
        let mut orders = file(&Service::new("orders").publishes::<M>());
        let entry = |name: &str| {
            vec![Entry {
                name: name.to_owned(),
                subscriber: None,
                converts: false,
                sends: None,
            }]
        };
        let reader = Reader {
            topic: M::TOPIC.to_owned(),
            handlers: entry("handle"),
            versions: orders.publishes.clone(),
            uninspected: orders.publishes[0].uninspected(),
            ..Reader::default()
        };
        orders.reads.push(reader.clone());
        Self {
            orders,
            billing: File {
                name: "billing".to_owned(),
                publishes: Vec::new(),
                reads: vec![Reader {
                    sources: entry("Broker"),
                    ..reader
                }],
            },
            payload: rewrite::<M>(&payload.to_string()).expect("the build writes its payload"),
            read: |payload| Some(format!("{:?}", serde_json::from_str::<M>(payload).ok()?)),
        }
    }

    /// Whether this build decodes the writer's payload, and finds `value` in it if the writer meant that.
    fn understands(&self, writer: &Self, value: &str) -> bool {
        let meant = (writer.read)(&writer.payload).expect("a build reads its own payload");
        (self.read)(&writer.payload)
            .is_some_and(|read| read.contains(value) == meant.contains(value))
    }
}

/// Checks each change as a deploy of the publisher, and as a deploy of the receiver. `value` must survive in both directions.
fn judge(old: &Build, value: &str, changes: &[(&str, Verdict, Build)]) {
    assert!((old.read)(&old.payload).is_some_and(|read| read.contains(value)));
    let deployed = [&old.orders, &old.billing];
    for (name, expected, new) in changes {
        let (backward, forward) = (new.understands(old, value), old.understands(new, value));
        assert_eq!(
            backward && forward,
            *expected == Safe,
            "{name}, by decoding"
        );
        let (publisher, receiver) = (
            check(&new.orders, &deployed),
            check(&new.billing, &deployed),
        );
        println!(
            "{name}: {:?} for the publisher, {:?} for the receiver",
            publisher.verdict, receiver.verdict
        );
        assert_says(&publisher, *expected, &[]);
        assert_eq!(
            receiver.verdict == Safe,
            backward,
            "{name}: {:#?}",
            receiver.lines()
        );
        for unchanged in [&new.orders, &new.billing] {
            assert_says(&check(unchanged, &[&new.orders, &new.billing]), Safe, &[]);
        }
    }
}

#[test]
#[rustfmt::skip]
fn changes_of_fields() {
    let line = json!({ "quantity": 70_000, "gift_note": "For you", "giftNote": "For you", "count": 1, "to": "b@example.com",
        "due": "2024-02-29", "discount": "0.10", "shipped_at": 5, "tags": {"a": "b"} });
    judge(&build!(line struct Part { quantity: u32, gift_note: Option<String> }), "For you", &[
        ("an optional date is added", Safe, build!(line struct Part { quantity: u32, gift_note: Option<String>, due: Option<NaiveDate> })),
        ("an optional address is added", Safe, build!(line struct Part { quantity: u32, gift_note: Option<String>, to: Option<Email> })),
        ("a map with a default is added", Safe, build!(line
            struct Part { quantity: u32, gift_note: Option<String>, #[serde(default)] tags: BTreeMap<String, String> })),
        ("an optional Unix time is added", Safe, build!(line struct Part { quantity: u32, gift_note: Option<String>,
            #[serde(default, with = "chrono::serde::ts_seconds_option")] shipped_at: Option<DateTime<Utc>> })),
        ("an optional Unix time lacks its default", Breaks, build!(line struct Part { quantity: u32, gift_note: Option<String>,
            #[serde(with = "chrono::serde::ts_seconds_option")] shipped_at: Option<DateTime<Utc>> })),
        ("a required decimal is added", Breaks, build!(line struct Part { quantity: u32, gift_note: Option<String>, discount: Decimal })),
        ("a field is renamed in Rust", Safe, build!(line struct Part { #[serde(rename = "quantity")] count: u32, gift_note: Option<String> })),
        ("a field is renamed", Breaks, build!(line struct Part { count: u32, gift_note: Option<String> })),
        ("the fields become camel case", Breaks, build!(line #[serde(rename_all = "camelCase")] struct Part { quantity: u32, gift_note: Option<String> })),
        ("a number is widened", Breaks, build!({"quantity": u64::MAX} struct Part { quantity: u64, gift_note: Option<String> })),
        ("a number is narrowed", Breaks, build!({"quantity": 1} struct Part { quantity: u16, gift_note: Option<String> })),
        ("a number gets a transparent type", Safe, build!(line
            struct Part { quantity: Quantity, gift_note: Option<String> } #[serde(transparent)] struct Quantity(u32);)),
        ("a field moves to a flattened struct", Safe, build!(line
            struct Part { quantity: u32, #[serde(flatten)] gift: Gift } struct Gift { gift_note: Option<String> })),
        ("a missing value is left out", Safe, build!({"quantity": 1}
            struct Part { quantity: u32, #[serde(skip_serializing_if = "Option::is_none")] gift_note: Option<String> })),
    ]);
}

#[test]
#[rustfmt::skip]
fn changes_of_enums() {
    let invoice = json!({ "by": "Invoice", "to": "b@example.com", "days": 30 });
    let gift = json!({ "by": "Gift", "to": "c@example.com" });
    let unpublished = || build!(invoice #[serde(tag = "by")] enum Part { Cash, Invoice { to: Email },
        #[serde(skip_serializing)] Gift { #[expect(dead_code, reason = "it is only decoded")] to: Email } });
    let published = || build!(gift #[serde(tag = "by")] enum Part { Cash, Invoice { to: Email }, Gift { to: Email } });
    judge(&build!(invoice #[serde(tag = "by")] enum Part { Cash, Invoice { to: Email } }), "b@", &[
        ("a variant gets an optional field", Safe, build!(invoice #[serde(tag = "by")] enum Part { Cash, Invoice { to: Email, days: Option<u8> } })),
        ("a variant's fields move to a struct", Safe, build!(invoice #[serde(tag = "by")] enum Part { Cash, Invoice(Invoice) } struct Invoice { to: Email })),
        ("a variant is added", Breaks, published()),
        ("an unpublished variant is added", Safe, unpublished()),
        ("a variant is removed", Breaks, build!({"by": "Cash"} #[serde(tag = "by")] enum Part { Cash })),
        ("the tag is renamed", Breaks, build!({"kind": "Cash"} #[serde(tag = "kind")] enum Part { Cash, Invoice { to: Email } })),
    ]);
    judge(&unpublished(), "b@", &[("an unpublished variant is published", Safe, published())]);
    judge(&build!({"by": "Cash"} #[serde(tag = "by")] enum Part { Cash, #[serde(other)] Other }), "Cash", &[
        ("a variant is added before a fallback", Safe, build!(gift #[serde(tag = "by")] enum Part { Cash, Gift { to: Email }, #[serde(other)] Other })),
    ]);
    judge(&build!("Eur" struct Part(Currency);), "Eur", &[
        ("a currency is added", Breaks, build!("Chf" enum Part { Eur, Usd, Chf })),
        ("an unpublished currency is added", Safe, build!("Eur" enum Part { Eur, Usd, #[serde(skip_serializing)] Chf })),
    ]);
}

#[test]
#[rustfmt::skip]
fn changes_of_encodings() {
    judge(&build!(1_700_000_000 struct Part(#[serde(with = "ts_seconds")] DateTime<Utc>);), "2023-11-14", &[
        ("a module is named by its full path", Safe, build!(1_700_000_000 struct Part(#[serde(with = "::chrono::serde::ts_seconds")] DateTime<Utc>);)),
        ("seconds become milliseconds", Breaks, build!(1_700_000_000_000_i64 struct Part(#[serde(with = "chrono::serde::ts_milliseconds")] DateTime<Utc>);)),
        ("seconds become text", Breaks, build!("2023-11-14T00:00:00Z" struct Part(DateTime<Utc>);)),
    ]);
    judge(&build!("12.34" struct Part(#[serde(with = "rust_decimal::serde::str")] Decimal);), "12.34", &[
        ("a decimal loses its module", Safe, build!("12.34" struct Part(Decimal);)),
        ("a decimal becomes a float", Breaks, build!(12.34 struct Part(f64);)),
    ]);
    judge(&build!(1e40 struct Part(f64);), "1e40", &[
        ("a float becomes a decimal", Unknown, build!(1.5 struct Part(#[serde(with = "rust_decimal::serde::float")] Decimal);)),
    ]);
    judge(&build!("root@localhost" struct Part(Email);), "root", &[
        ("an address must have a dot", Unknown, { email!('.'); build!("root@example.com" struct Part(Email);) }),
    ]);
}

// The release 0.1.5 wrote the files in `schemas/` for these types. Change neither.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Utc};
use garde::Validate;
use rust_decimal::Decimal;
use serde::{Deserialize, Deserializer};
use uuid::Uuid;

fn is_currency(code: &str, (): &()) -> garde::Result {
    let is_valid = code.len() == 3 || code == "text";
    is_valid
        .then_some(())
        .ok_or_else(|| garde::Error::new("is no currency"))
}

fn trimmed<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Ok(String::deserialize(from)?.trim().to_owned())
}

fn padded(account: &u32) -> String {
    format!("{account:010}")
}

#[outbox::payload]
#[derive(Validate)]
pub struct Money {
    #[garde(skip)]
    amount: Decimal,
    #[garde(custom(is_currency))]
    currency: String,
}

#[outbox::payload]
#[derive(Validate)]
pub struct Line {
    #[garde(length(min = 1, max = 20))]
    sku: String,
    #[garde(dive)]
    price: Money,
}

#[outbox::message(topic = "invoices.issued", ordered)]
#[derive(Validate)]
#[garde(allow_unvalidated)]
pub struct InvoiceIssued {
    #[outbox(key)]
    account: u32,
    #[garde(dive)]
    lines: Vec<Line>,
    #[garde(email)]
    to: String,
    #[serde(with = "chrono::serde::ts_seconds")]
    due: DateTime<Utc>,
    #[serde(default, deserialize_with = "trimmed", alias = "comment")]
    note: String,
}

#[outbox::payload]
#[serde(tag = "kind")]
pub enum Method {
    Cash,
    Card {
        last: u16,
    },
    #[serde(untagged)]
    Unknown(serde_json::Value),
}

#[outbox::payload]
#[serde(untagged)]
pub enum Customer {
    Firm { name: String, vat: String },
    Person { name: String },
}

#[outbox::payload]
pub struct Gift {
    greeting: String,
}

#[outbox::message(topic = "payments.made")]
pub struct PaymentMade {
    id: Uuid,
    at: DateTime<Utc>,
    by: Method,
    from: Customer,
    #[serde(flatten)]
    gift: Option<Gift>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    tags: BTreeSet<String>,
    counts: BTreeMap<String, u8>,
    #[schemars(with = "serde_json::Value")]
    receipt: Box<serde_json::value::RawValue>,
}

#[derive(Clone, serde::Serialize, Deserialize, schemars::JsonSchema)]
pub struct Category {
    name: String,
    children: Vec<Category>,
}

#[outbox::event(prefix = "catalogue")]
pub enum Catalogue {
    Replaced { root: Category },
    Cleared,
}

#[outbox::handler]
async fn bill(_: InvoiceIssued) {}

#[outbox::handler]
async fn book(_: PaymentMade) {}

static SHOP: outbox::Router = outbox::router![bill, book];

fn shop() -> outbox::schema::Service {
    let service = outbox::schema::Service::new("shop").router(&SHOP);
    service
        .publishes::<InvoiceIssued>()
        .publishes::<PaymentMade>()
        .publishes::<Catalogue>()
}

// For each of the following types, the files record more now.

#[outbox::payload]
#[serde(tag = "type")]
pub struct Seat {
    role: String,
}

#[outbox::message(topic = "seats.assigned")]
pub struct SeatAssigned {
    seat: Seat,
}

#[outbox::message(topic = "teams.resized")]
pub struct TeamResized {
    members: BTreeMap<Uuid, Gift>,
}

#[outbox::payload]
#[derive(Default, PartialEq)]
pub enum Speed {
    #[default]
    Slow,
    Fast,
}

fn is_default(speed: &Speed) -> bool {
    *speed == Speed::default()
}

#[outbox::message(topic = "parcels.sent")]
pub struct ParcelSent {
    #[outbox(key = padded)]
    account: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    speed: Speed,
}

#[outbox::message(topic = "refunds.made")]
pub struct RefundMadeV1 {
    euros: u16,
}

#[outbox::message(topic = "refunds.made", version = 2, from = RefundMadeV1)]
pub struct RefundMade {
    cents: u32,
}

impl From<RefundMadeV1> for RefundMade {
    fn from(old: RefundMadeV1) -> Self {
        Self {
            cents: u32::from(old.euros) * 100,
        }
    }
}

#[outbox::handler]
async fn refund(_: RefundMade) {}

static REFUNDS: outbox::Router = outbox::router![refund];

fn refunds() -> outbox::schema::Service {
    outbox::schema::Service::new("refunds")
        .router(&REFUNDS)
        .publishes::<RefundMade>()
        .publishes::<ParcelSent>()
}

#[outbox::message(topic = "hooks.received")]
#[serde(tag = "type", content = "data")]
pub enum HookReceived {
    Ping {
        offset: i8,
    },
    Event {
        #[schemars(with = "serde_json::Value")]
        body: Box<serde_json::value::RawValue>,
    },
}

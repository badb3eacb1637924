//! A pinned forward sends every row in one version, while handlers get the current one.

use std::sync::{Arc, Mutex};

use outbox::{
    Router, State,
    schema::JsonSchema,
    sink::{Outgoing, SendsBytes, Sink},
};
use outbox_tests::{Db, each, eventually, on_every_database, relay, wait::LONG};
use serde::{Deserialize, Serialize};

on_every_database! {
    all: [a_pinned_partner_gets_the_first_version_in_order],
    sqlite: [a_pin_converts_older_and_newer_rows_and_numbers_an_encoded_body],
}

mod first {
    #[outbox::event(prefix = "sales", ordered)]
    pub(super) enum Sale {
        Placed {
            #[outbox(key)]
            id: i64,
            lines: Vec<u8>,
            total: super::OldMoney,
        },
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct OldMoney {
    amount: String,
    currency: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(crate = "outbox::schema::schemars")]
struct Money {
    cents: i64,
    currency: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(crate = "outbox::schema::schemars")]
struct Line {
    price: Money,
}

#[outbox::event(prefix = "sales", ordered)]
enum Sale {
    #[outbox(
        schema = "contracts/sales.placed/v2.json",
        version = 2,
        step(from = 1, reversible, convert(Money, to_cents, back = to_decimal))
    )]
    Placed {
        #[outbox(key)]
        id: i64,
        lines: Vec<Line>,
        total: Money,
        note: Option<String>,
    },
    Cancelled {
        #[outbox(key)]
        id: i64,
    },
}

fn to_cents(old: OldMoney) -> Result<Money, std::num::ParseIntError> {
    Ok(Money {
        cents: old.amount.replace('.', "").parse()?,
        currency: old.currency,
    })
}

fn to_decimal(Money { cents, currency }: Money) -> Result<OldMoney, &'static str> {
    let amount = format!("{}.{:02}", cents / 100, cents % 100);
    let fits = (0..100_000_000_000).contains(&cents);
    fits.then_some(OldMoney { amount, currency })
        .ok_or("is out of range")
}

#[outbox::message(
    topic = "parcels.labelled",
    schema = "contracts/parcels.labelled/v3.json",
    version = 3,
    step(from = 1, rename("a", "b"), fill("carrier", || "post")),
    step(from = 2, reversible, rename("b", "c"), drop("carrier", back = || "any"), fill("urgent", || false, back = none))
)]
struct Labelled {
    c: String,
    urgent: bool,
}

fn to_text(label: &Labelled) -> Result<Vec<u8>, String> {
    Ok(label.c.clone().into())
}

/// The sink, and the state of the handler. It records each body with its version.
#[derive(Clone, Default)]
struct Partner {
    sent: Arc<Mutex<Vec<String>>>,
    handled: Arc<Mutex<Vec<i64>>>,
}

impl Sink for Partner {
    async fn deliver(&self, messages: Vec<Outgoing>) {
        for message in messages {
            let body = String::from_utf8_lossy(message.body());
            let sent = format!("{} {body}", message.version());
            self.sent.lock().expect("no panic").push(sent);
            message.ack();
        }
    }
}

impl SendsBytes for Partner {}

impl Partner {
    async fn has_sent(&self, count: usize) -> Vec<String> {
        let sent = async || self.sent.lock().expect("no panic").clone();
        eventually(LONG, sent, |sent| sent.len() == count).await
    }
}

#[outbox::handler]
async fn book(sale: Sale, State(partner): State<Partner>) {
    let cents = match sale {
        Sale::Placed { total, .. } => total.cents,
        Sale::Cancelled { .. } => 0,
    };
    partner.handled.lock().expect("no panic").push(cents);
}

static SALES: Router<Partner> =
    outbox::router![book, Sale => Partner(subscriber = "partner", sends = 1, order_per_topic)];
static LABELS: Router<Partner> = outbox::router![Labelled => Partner(sends = 2)];
static TEXTS: Router<Partner> = outbox::router![Labelled => Partner(sends = 1, encode = to_text)];

async fn a_pinned_partner_gets_the_first_version_in_order(db: Db) {
    let currency = || "EUR".to_owned();
    let placed = |cents| {
        let total = Money {
            cents,
            currency: currency(),
        };
        let lines = vec![Line {
            price: total.clone(),
        }];
        SalePlaced {
            id: 7,
            lines,
            total,
            note: Some("internal".to_owned()),
        }
    };
    let total = OldMoney {
        amount: "12.50".to_owned(),
        currency: currency(),
    };
    db.publish(&first::SalePlaced {
        id: 7,
        lines: Vec::new(),
        total,
    })
    .await;
    db.publish(&placed(1999)).await;
    db.publish(&SaleCancelled { id: 7 }).await;
    db.publish(&placed(-5)).await;

    let rehearsal = each!(db, pool => SALES.rehearse(pool)).outbox(&db.outbox());
    assert_eq!(rehearsal.await.expect("rehearses").failed, 1);

    let partner = Partner::default();
    let relay = relay!(db, SALES, partner).spawn();
    let sent = partner.has_sent(3).await;
    let dead = async || db.rows("state = 'dead' AND subscriber = 'partner'").await;
    let dead = eventually(LONG, dead, |dead| dead.len() == 1).await;
    let handled = async || partner.handled.lock().expect("no panic").clone();
    let handled = eventually(LONG, handled, |handled| handled.len() == 4).await;
    relay.shutdown().await.expect("stops");

    let money = r#"{"amount":"19.99","currency":"EUR"}"#;
    assert_eq!(
        sent,
        [
            r#"1 {"id":7,"lines":[],"total":{"amount":"12.50","currency":"EUR"}}"#.to_owned(),
            format!(r#"1 {{"id":7,"lines":[{{"price":{money}}}],"total":{money}}}"#),
            r#"1 {"id":7}"#.to_owned(),
        ]
    );
    assert_eq!(handled, [1250, 1999, 0, -5]);
    let error = dead[0].texts()[0].to_owned();
    assert!(
        error.contains("can't be sent as version 1") && error.contains("`Money`: is out of range"),
        "{error}"
    );
}

async fn a_pin_converts_older_and_newer_rows_and_numbers_an_encoded_body(db: Db) {
    let converted = [
        r#"2 {"b":"x","carrier":"post"}"#,
        r#"2 {"b":"z","carrier":"any"}"#,
        r#"2 {"carrier": "ship", "b": "y"}"#,
    ];
    for (router, expected) in [(&LABELS, converted), (&TEXTS, ["1 x", "1 y", "1 z"])] {
        db.execute(
            r#"INSERT INTO outbox (topic, version, payload) VALUES ('parcels.labelled', 1, '{"a":"x"}'),
            ('parcels.labelled', 2, '{"carrier": "ship", "b": "y"}'), ('parcels.labelled', 3, '{"c":"z","urgent":true}')"#,
        )
        .await;
        let partner = Partner::default();
        let relay = relay!(db, *router, partner).spawn();
        let mut sent = partner.has_sent(3).await;
        relay.shutdown().await.expect("stops");
        sent.sort();
        assert_eq!(sent, expected);
    }
}

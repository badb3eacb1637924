//! An edit that begins with a type reaches each value of that type, in both directions.

use outbox_ui_cases::{Target, cases};

use crate::{
    MANIFEST, assert_says,
    table::{CASE, Case, assert_cases},
};

const EUROS: &str = "#[outbox::payload] struct Money { amount: u16 }";
const CENTS: &str = "#[outbox::payload] struct Money { amount: u32 }";
const BY_TYPE: Option<&str> = Some(r#"convert(Money, "amount", cents)"#);

macro_rules! both {
    ($items:literal, $fields:literal) => {
        Case {
            was: [
                concat!("#[outbox::payload] struct Money { amount: u16 }", $items),
                $fields,
            ],
            is: [
                concat!("#[outbox::payload] struct Money { amount: u32 }", $items),
                $fields,
            ],
            step: BY_TYPE,
            ..CASE
        }
    };
}

#[rustfmt::skip]
const UPWARD: &[Case] = &[
    Case {
        reads: &[[
            r#"{"a":null,"b":{"k":[{"amount":2}]},"c":[7,{"amount":3}],"d":{"Card":{"fee":{"amount":4}}},"amount":5}"#,
            r#"{"a":null,"b":{"k":[{"amount":200}]},"c":[7,{"amount":300}],"d":{"Card":{"fee":{"amount":400}}},"amount":5}"#,
        ]],
        ..both!("#[outbox::payload] enum Pay { Cash, Card { fee: Money } }", "a: Option<Money>, b: BTreeMap<String, Vec<Money>>, c: (u8, Money), d: Pay, amount: u8")
    },
    Case {
        reads: &[[
            r#"{"top":{"fee":{"amount":1},"parts":[{"fee":{"amount":2},"parts":[{"fee":{"amount":3},"parts":[{"fee":{"amount":4},"parts":[]}]}]}]}}"#,
            r#"{"top":{"fee":{"amount":100},"parts":[{"fee":{"amount":200},"parts":[{"fee":{"amount":300},"parts":[{"fee":{"amount":400},"parts":[]}]}]}]}}"#,
        ]],
        ..both!("#[outbox::payload] struct Part { fee: Money, parts: Vec<Part> }", "top: Part")
    },
    Case {
        was: ["#[outbox::payload] struct Part { note: String, parts: Vec<Part> }", "top: Part"],
        is: ["#[outbox::payload] struct Part { remark: String, parts: Vec<Part> }", "top: Part"],
        step: Some(r#"rename(Part, "note", "remark")"#),
        reads: &[[
            r#"{"top":{"note":"a","parts":[{"note":"b","parts":[{"note":"c","parts":[]}]}]}}"#,
            r#"{"top":{"remark":"a","parts":[{"remark":"b","parts":[{"remark":"c","parts":[]}]}]}}"#,
        ]],
        ..CASE
    },
    Case {
        was: ["", "note: Option<String>, kids: Vec<M>"], is: ["", "remark: Option<String>, kids: Vec<M>"], step: Some(r#"rename(M, "note", "remark")"#),
        reads: &[[r#"{"note":"a","kids":[{"note":"b","kids":[]}]}"#, r#"{"remark":"a","kids":[{"remark":"b","kids":[]}]}"#]], ..CASE
    },
    Case { reads: &[[r#"{"price":{"amount":2}}"#, r#"{"total":{"amount":200}}"#]], ..both!("", r#"#[serde(alias = "price")] total: Money"#) },
    Case { step: Some(r#"convert(Mony, "amount", cents)"#), refusal: "has no type of this name", ..both!("", "a: Money") },
    Case { step: Some(r#"convert(Money, "amont", cents)"#), refusal: "the earlier version has none", ..both!("", "a: Money") },
    Case { step: Some(r#"convert(Money, "amount", cents), convert("a.amount", cents)"#), refusal: "two edits reach this value", ..both!("", "a: Money") },
    Case { refusal: "`b.amount`: the step edits `Money`", ..both!("#[outbox::payload] struct Line { id: u8, #[serde(flatten)] price: Money }", "a: Money, b: Line") },
    Case {
        step: Some(r#"convert(Money, "amount", cents), convert("b.amount", cents)"#),
        ..both!("#[outbox::payload] struct Line { id: u8, #[serde(flatten)] price: Money }", "a: Money, b: Line")
    },
    Case { refusal: "`b`", ..both!(r#"#[outbox::payload] #[serde(tag = "kind")] enum Pay { Cash(Money), Free }"#, "a: Money, b: Pay") },
    Case {
        refusal: "at `b.fee` it shares its place",
        ..both!(r#"#[outbox::payload] #[serde(tag = "kind")] enum Pay { Cash { fee: Money }, Card { fee: u8 } }"#, "b: Pay")
    },
    Case { was: [EUROS, "a: Money, b: Money"], is: [EUROS, "a: Money, b: Money"], step: Some(r#"convert("a.amount", |n: u16| n / 2)"#), ..CASE },
    Case { was: [EUROS, "a: Money, b: Money"], is: [CENTS, "a: Money, b: Money"], step: Some(r#"convert("a.amount", cents), convert("b", |b: Value| b)"#), ..CASE },
];

#[test]
#[ignore = "takes long; run scripts/test"]
fn an_edit_of_a_type_reaches_every_value_or_is_refused() {
    assert_cases(UPWARD);
}

#[rustfmt::skip]
const BACKWARD: &[Case] = &[
    Case { step: Some(r#"reversible, convert(Money, "amount", cents, back = euros)"#), ..both!("", "a: Vec<Money>, b: Option<Money>") },
    Case { step: Some(r#"reversible, convert(Money, "amount", cents, back = |n: u32| u16::try_from(n / 10))"#), refusal: "which is another message", ..both!("", "a: Money") },
    Case { step: Some(r#"reversible, convert(Money, "amount", cents, back = none)"#), refusal: "the earlier version never wrote", ..both!("", "a: Money") },
    Case { step: Some(r#"reversible, convert(Money, "amount", cents, back = |n: u32| u16::try_from(n / 100).unwrap())"#), refusal: "a function panics", ..both!("", "a: Money") },
    Case { was: ["", "a: u8"], is: ["", "a: u32"], step: Some("reversible"), refusal: "`a`: the writer may produce values above 255", ..CASE },
    Case { was: ["", "a: u8, b: u8"], is: ["", "a: u8"], step: Some(r#"reversible, drop("b", back = none)"#), refusal: "the earlier version never wrote", ..CASE },
    Case { was: ["", "a: u8, b: u8"], is: ["", "a: u8"], step: Some(r#"reversible, drop("b", back = || 0)"#), ..CASE },
    Case { was: ["", "a: u8, b: String"], is: ["", "a: String, b: u8, c: u8"], step: Some(r#"reversible, rename("a", "b"), rename("b", "a"), fill("c", || 1, back = none)"#), ..CASE },
    Case {
        was: ["#[outbox::payload] enum Kind { A }", "a: Kind"], is: ["#[outbox::payload] enum Kind { A, B(u8) }", "a: Kind"],
        step: Some("reversible"), refusal: "does not lead back", ..CASE
    },
    Case {
        was: ["", "a: bool"], is: ["", r#"#[serde(default, skip_serializing_if = "std::ops::Not::not")] a: bool"#],
        step: Some(r#"reversible, convert("a", |a: bool| !a, back = |a: bool| !a)"#), refusal: "remove `skip_serializing_if`", ..CASE
    },
];

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_reversible_step_must_lead_back_to_what_the_earlier_version_wrote() {
    assert_cases(BACKWARD);
}

#[test]
fn a_pin_without_a_way_back_does_not_compile() {
    let code = r#"
        #[derive(Clone)] struct Http;
        impl outbox::sink::Sink for Http { async fn deliver(&self, _: Vec<outbox::sink::Outgoing>) {} }
        #[outbox::event(prefix = "orders")] pub enum Order { #[outbox(version = 2, step(from = 1))] Placed {}, Paid {} }
        #[outbox::message(topic = "t")] pub struct First {}
        #[outbox::message(topic = "t", version = 2, from = First)] pub struct Second {}
        impl From<First> for Second { fn from(_: First) -> Self { Self {} } }
        const TOPIC: &str = "u";
        #[outbox::message(topic = TOPIC, version = 2, step(from = 1, reversible))] pub struct Unnamed {}
        pub static A: outbox::Router<Http> = outbox::router![OrderPlaced => Http(sends = 1), Second => Http(sends = 1)];
        pub static B: outbox::Router<Http> = outbox::router![Order => Http(sends = 2), "v" => Http(sends = 1)];"#;
    let cases = cases!();
    let errors = cases
        .package(MANIFEST)
        .compile(code, Target::Library)
        .expect_err("refused");
    let expected = [
        "`orders.placed` can't be sent as version 1, because its step from version 1 has no way back; mark that step `reversible`",
        "`t` can't be sent as version 1, because `from = Type` has no way back",
        "`orders.paid` can't be sent as version 2, because its type does not read that version; correct `sends`, or forward the variants one by one",
        "`sends` needs the steps of a message type",
        "write the topic as a literal",
    ];
    assert_says(&errors, &expected);
    assert_eq!(
        errors.matches(": error").count(),
        expected.len(),
        "{errors}"
    );
}

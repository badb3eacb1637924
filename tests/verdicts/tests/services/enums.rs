//! Enums that grow, and the advice on the order of deploys.

use outbox::{Message, Router, schema::Service};
use outbox_contracts::check::Verdict::{Breaks, Safe};

use crate::{File, assert_says, check, file, generated::reading, rewrite, shop::Broker};

/// The builds of `orders` and `billing`, which send each other a currency with these variants.
macro_rules! both_ways {
    ($($variants:tt)*) => {{
        #[outbox::payload]
        enum Currency { $($variants)* }
        #[outbox::message(topic = "placed")]
        struct Placed { currency: Currency }
        #[outbox::message(topic = "billed")]
        struct Billed { currency: Currency }
        #[outbox::handler]
        async fn bill(_: Placed) {}
        #[outbox::handler]
        async fn close(_: Billed) {}
        static ORDERS: Router<Broker> = outbox::router![close, Placed => Broker; receives Billed from Broker];
        static BILLING: Router<Broker> = outbox::router![bill, Billed => Broker; receives Placed from Broker];
        [
            file(&Service::new("orders").publishes::<Placed>().router(&ORDERS)),
            file(&Service::new("billing").publishes::<Billed>().router(&BILLING)),
        ]
    }};
}

#[test]
fn a_value_that_travels_both_ways_takes_two_deploys_in_any_order() {
    let (old, reads, publishes) = (
        both_ways!(Eur),
        both_ways!(
            Eur,
            #[serde(skip_serializing)]
            Chf
        ),
        both_ways!(Eur, Chf),
    );
    let renamed = both_ways!(Euro);
    for (own, other) in [(0, 1), (1, 0)] {
        let at_once = check(&publishes[own], &[&old[own], &old[other]]);
        assert_says(
            &at_once,
            Breaks,
            &["Mark `Chf` as unpublished with `#[serde(skip_serializing)]`"],
        );
        for report in [
            at_once,
            check(&renamed[own], &[&old[own], &old[other]]),
            check(&old[own], &[&publishes[own], &publishes[other]]),
        ] {
            assert_eq!(report.verdict, Breaks);
            assert!(report.deploy_first.is_empty(), "{:#?}", report.lines());
        }
        assert_says(&check(&reads[own], &[&old[own], &old[other]]), Safe, &[]);
        assert_says(&check(&reads[own], &[&old[own], &reads[other]]), Safe, &[]);
        // The service's own deployed forward decodes the payload.
        assert_says(
            &check(&publishes[own], &[&old[own], &reads[other]]),
            Breaks,
            &["the deployed build of", "Mark `Chf`"],
        );
        assert_says(
            &check(&publishes[own], &[&reads[own], &old[other]]),
            Breaks,
            &[&format!("deploy {} first", old[other].name)],
        );
        assert_says(
            &check(&publishes[own], &[&reads[own], &reads[other]]),
            Safe,
            &[],
        );
        assert_says(
            &check(&publishes[own], &[&reads[own], &publishes[other]]),
            Safe,
            &[],
        );
    }
}

/// Compares the check and the schema test with the old type's decoding of a payload of the new type.
#[track_caller]
fn judge<Old: Message, New: Message>(payload: &str, is_read: bool) {
    let payload = rewrite::<New>(payload).expect("the new type writes it");
    assert_eq!(rewrite::<Old>(&payload).is_some(), is_read, "by decoding");
    let [old, new]: [File; 2] = [Service::publishes::<Old>, Service::publishes::<New>]
        .map(|publishes| file(&publishes(Service::new("orders"))));
    assert_says(
        &check(&new, &[&old, &reading(old.publishes[0].clone())]),
        if is_read { Safe } else { Breaks },
        &[],
    );
    let changes = old.publishes[0].changes(&new.publishes[0]);
    assert_eq!(
        changes.iter().all(|change| !change.is_breaking()),
        is_read,
        "{changes:#?}"
    );
}

macro_rules! messages {
    ($($item:item)*) => { $(#[outbox::message(topic = "t")] $item)* };
}

#[test]
fn a_fallback_takes_exactly_the_variants_that_serde_gives_it() {
    messages! {
        #[serde(tag = "t")] enum Internal { A { x: u8 }, #[serde(other)] Other }
        #[serde(tag = "t")] enum Added { A { x: u8 }, B { x: String }, #[serde(other)] Other }
        #[serde(tag = "t")] enum Retyped { A { x: String }, #[serde(other)] Other }
        #[serde(tag = "t", content = "c")] enum Adjacent { A(u8), #[serde(other)] Other }
        #[serde(tag = "t", content = "c")] enum WithUnit { A(u8), B, #[serde(other)] Other }
        #[serde(tag = "t", content = "c")] enum WithContent { A(u8), B(u8), #[serde(other)] Other }
    }
    judge::<Internal, Added>(r#"{"t": "B", "x": ""}"#, true);
    judge::<Internal, Retyped>(r#"{"t": "A", "x": ""}"#, false);
    judge::<Adjacent, WithUnit>(r#"{"t": "B"}"#, true);
    judge::<Adjacent, WithContent>(r#"{"t": "B", "c": 1}"#, false);
}

#[test]
fn an_enum_within_an_enum_can_deny_unknown_fields() {
    #[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    #[serde(tag = "u", deny_unknown_fields)]
    enum Strict {
        C { x: i64 },
        D { y: i64 },
    }
    #[outbox::payload]
    #[serde(tag = "u")]
    enum Extended {
        C { x: i64, n: Option<String> },
        D { y: i64 },
    }
    messages! {
        #[serde(tag = "t")] enum Old { A(Strict), B }
        #[serde(tag = "t")] enum New { A(Extended), B }
        #[serde(tag = "t")] enum Elsewhere { A(Strict), B { n: Option<String> } }
    }
    judge::<Old, New>(r#"{"t": "A", "u": "C", "x": 1}"#, false);
    judge::<Old, Elsewhere>(r#"{"t": "B"}"#, true);
}

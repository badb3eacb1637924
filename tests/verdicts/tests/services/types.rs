//! Every field type is written and then read as every other one. Each verdict is compared with really decoding the payloads.

use std::collections::{BTreeMap, BTreeSet};

use garde::Validate;
use outbox_contracts::check::{Options, Verdict};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    check_with,
    generated::reading,
    shop::{Build, Payment},
};

#[derive(Serialize, Deserialize, JsonSchema)]
enum Documented {
    /// By card.
    Card,
    /// In cash.
    Cash,
    Gift,
}

#[derive(Serialize, Deserialize, JsonSchema)]
enum Tolerant {
    Card,
    #[serde(other)]
    Other,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "by")]
enum Tagged {
    Card { s: String },
    Cash,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "by")]
enum TolerantTagged {
    Card {
        s: u8,
    },
    #[serde(other)]
    Other,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum Untagged {
    Number(u8),
    Text(String),
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Tree {
    s: Vec<Tree>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String")]
struct Currency(String);

impl TryFrom<String> for Currency {
    type Error = &'static str;

    fn try_from(code: String) -> Result<Self, Self::Error> {
        (code == "CHF")
            .then_some(Self(code))
            .ok_or("unknown currency")
    }
}

/// No generated value decodes, so the unit of the length stays unknown.
#[derive(Serialize, Deserialize, JsonSchema, Validate)]
struct Priced {
    #[garde(skip)]
    currency: Currency,
    #[garde(length(chars, max = 2))]
    s: String,
}

/// The same type is validated in one field and not in the other.
#[derive(Serialize, Deserialize, JsonSchema, Validate)]
struct Half {
    #[garde(dive)]
    first: Option<Bytes>,
    #[garde(skip)]
    second: Bytes,
}

#[derive(Serialize, Deserialize, JsonSchema, Validate)]
struct Whole {
    #[garde(dive)]
    second: Bytes,
}

/// Its schema says text, but it writes a number.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Counted {
    #[serde(serialize_with = "as_length")]
    s: String,
}

fn as_length<S: serde::Serializer>(text: &str, to: S) -> Result<S::Ok, S::Error> {
    text.len().serialize(to)
}

macro_rules! nested {
    ($($name:ident: $rule:meta;)*) => {$(
        #[derive(Serialize, Deserialize, JsonSchema, Validate)]
        struct $name {
            #[garde($rule)]
            s: String,
        }
    )*};
}

nested! {
    Bytes: length(max = 2);
    Characters: length(chars, max = 2);
    Lower: pattern("^[a-z]+$");
    Ascii: ascii;
}

macro_rules! types {
    ($([$($rule:tt)*] $type:ty;)*) => {
        vec![$({
            #[outbox::message(topic = "t")]
            #[derive(Validate)]
            struct Message {
                #[garde($($rule)*)]
                a: $type,
            }
            (stringify!($($rule)* $type), Build::publishing::<Message>())
        }),*]
    };
}

/// Types whose schemas say exactly what they accept.
fn exact() -> Vec<(&'static str, Build)> {
    types! {
        [skip] bool; [skip] u8; [skip] i64; [skip] u64; [skip] f64; [range(min = 1, max = 100)] i64; [skip] Option<u8>;
        [skip] String; [skip] char; [length(max = 2)] String; [length(chars, max = 2)] String; [length(utf16, max = 2)] String;
        [length(max = 8)] String; [length(min = 2)] String; [length(chars, min = 2)] String; [length(max = 2)] Option<String>;
        [skip] Payment; [skip] Documented; [skip] Tolerant; [skip] Untagged; [skip] Value;
        [skip] Vec<u8>; [length(max = 1)] Vec<u8>; [skip] BTreeSet<u64>; [skip] (u8, u8);
        [dive] Bytes; [skip] Bytes; [dive] Characters; [dive] Lower; [skip] Lower; [skip] Tagged; [skip] Tree;
        [skip] BTreeMap<String, String>;
    }
}

/// Types that accept or write less than their schemas say, so a verdict may be too cautious.
fn inexact() -> Vec<(&'static str, Build)> {
    types! {
        [skip] Uuid; [email] String; [contains("a")] String; [dive] Ascii; [skip] Currency; [skip] TolerantTagged;
        [skip] BTreeMap<Uuid, String>; [skip] BTreeMap<u8, String>; [skip] BTreeMap<u64, String>;
        [length(max = 1)] BTreeMap<String, String>; [inner(range(max = 5))] Option<u8>; [dive] Priced; [dive] Half; [dive] Whole; [skip] Counted;
    }
}

fn values() -> Vec<Value> {
    let nil = Uuid::nil().to_string();
    let texts = [
        "",
        "a",
        "A",
        "aa",
        "aaa",
        "é",
        "éé",
        "🦀",
        "🦀🦀",
        "Card",
        "Cash",
        "Gift",
        "CHF",
        "a@example.com",
        &nil,
    ];
    let others = json!([
        null, true, 0, 1, 100, 255, -1, i64::MAX, u64::MAX, 0.5, [], [1], [1, 2], [u64::MAX], {}, {"1": "a", "2": "b"}, {"300": "a"},
        {nil.clone(): "a"}, {"by": "Card", "s": "aaa"}, {"by": "Card", "s": 1}, {"by": "Cash"}, {"s": [{"s": []}]},
        {"currency": "CHF", "s": "éé"}, {"second": {"s": "a"}}, {"second": {"s": "aaa"}},
    ]);
    let texts = texts
        .into_iter()
        .flat_map(|text| [json!(text), json!({ "s": text })]);
    texts
        .chain(others.as_array().expect("a list").clone())
        .collect()
}

#[test]
fn verdicts_on_all_pairs_of_types_agree_with_decoding() {
    let (exact, inexact) = (exact(), inexact());
    let all = || {
        exact
            .iter()
            .map(|one| (one, true))
            .chain(inexact.iter().map(|one| (one, false)))
    };
    let options = Options {
        is_first_deploy: true,
        ..Options::default()
    };
    let mut wrong = Vec::new();
    for ((written, writer), writes_exactly) in all() {
        let payloads = Vec::from_iter(
            values()
                .iter()
                .filter_map(|value| (writer.rewrite)(&json!({ "a": value }).to_string())),
        );
        assert!(!payloads.is_empty(), "{written} writes nothing");
        for ((read, reader), reads_exactly) in all() {
            let rejected = payloads
                .iter()
                .find(|payload| (reader.rewrite)(payload).is_none());
            let report = check_with(
                &writer.file,
                &[&reading(reader.file.publishes[0].clone())],
                &options,
            );
            let is_right = match (report.verdict, rejected) {
                (Verdict::Safe, rejected) => rejected.is_none(),
                (Verdict::Breaks, Some(_)) => true,
                _ => !writes_exactly || !reads_exactly,
            };
            wrong.extend((!is_right).then(|| {
                format!(
                    "{written} as {read}: rejected {rejected:?}, but {:?}",
                    report.lines()
                )
            }));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn types_that_all_refer_to_each_other_are_compared_within_the_limit() {
    macro_rules! linked {
        ($($name:ident)*) => {$(
            #[outbox::payload]
            struct $name { a: Option<Box<A>>, b: Option<Box<B>>, c: Option<Box<C>>, d: Option<Box<D>>, e: Option<Box<E>>, f: Option<Box<F>> }
        )*};
    }
    linked!(A B C D E F);
    #[outbox::message(topic = "t")]
    struct Linked {
        first: A,
    }
    let schema = outbox::schema::Schema::of::<Linked>().expect("a schema");
    let (writes, reads) = (schema.writes().clone(), schema.reads().clone());
    let schema = outbox_contracts::schema::Schema::new("t", 1, writes, reads);
    assert_eq!(schema.compare(&schema), []);
}

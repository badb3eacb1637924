//! Custom code that no generated payload reveals: it rejects only the text `XBT`.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use garde::Validate;
use outbox::{
    Router,
    schema::{JsonSchema, Service},
};
use outbox_contracts::check::{
    Options,
    Verdict::{Safe, Unknown},
};
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use serde_json::json;

use crate::{
    assert_says, check, check_with, file, rewrite,
    shop::{Broker, Line, Payment},
};

/// The service `billing`, which handles a message.
macro_rules! billing {
    ($message:ident $($source:tt)*) => {{
        #[outbox::handler]
        async fn bill(_: $message) {}
        static ROUTER: Router<Broker> = outbox::router![bill $($source)*];
        Service::new("billing").router(&ROUTER)
    }};
}

macro_rules! nested {
    ($($item:item)*) => { $(#[derive(Serialize, Deserialize, JsonSchema)] $item)* };
}

fn orders<M: outbox::Message>() -> crate::File {
    file(&Service::new("orders").publishes::<M>())
}

fn same_code() -> Options {
    Options {
        is_code_unchanged: true,
        ..Options::default()
    }
}

fn is_allowed(text: &str, (): &()) -> garde::Result {
    (text != "XBT")
        .then_some(())
        .ok_or_else(|| garde::Error::new("not allowed"))
}

fn picky<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Ok(Tried::try_from(String::deserialize(from)?)
        .map_err(D::Error::custom)?
        .0)
}

#[derive(Serialize, JsonSchema)]
struct Manual(String);

impl<'de> Deserialize<'de> for Manual {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        picky(from).map(Self)
    }
}

impl TryFrom<String> for Tried {
    type Error = garde::Error;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        is_allowed(&text, &()).map(|()| Self(text))
    }
}

nested! {
    #[derive(PartialEq, Eq, PartialOrd, Ord)] #[serde(try_from = "String")] struct Tried(String);
    struct With { #[serde(deserialize_with = "picky")] s: String }
    struct Newtype(#[serde(deserialize_with = "picky")] String);
    struct Generic<T> { s: Option<T> }
    struct Aliased { #[serde(alias = "t")] s: String }
    struct Flat { #[serde(flatten)] rest: With }
    enum External { A, B { s: Manual } }
    #[serde(tag = "by")] enum Internal { A, B { s: Manual } }
    #[serde(tag = "by", content = "a")] enum Adjacent { A, B(Manual) }
    #[serde(untagged)] enum Untagged { A(u8), B(Manual) }
    #[derive(Validate)] struct Ruled { #[garde(custom(is_allowed))] s: String }
}

#[test]
fn custom_code_in_a_nested_type_never_passes() {
    macro_rules! cases {
        ($($rule:ident $type:ty => $rejected:tt;)*) => {$({
            #[outbox::message(topic = "t")]
            #[derive(Validate)]
            struct Message { #[garde($rule)] a: $type }
            never_passes::<Message>(&billing!(Message), &json!({ "a": $rejected }).to_string(), stringify!($type));
        })*};
    }
    cases! {
        skip Manual => "XBT";
        skip Tried => "XBT";
        skip Newtype => "XBT";
        skip Option<Box<Manual>> => "XBT";
        skip Vec<With> => [{"s": "XBT"}];
        skip (u8, [Manual; 1]) => [1, ["XBT"]];
        skip BTreeMap<Tried, u8> => {"XBT": 1};
        skip BTreeMap<String, Generic<Manual>> => {"k": {"s": "XBT"}};
        skip Aliased => {"s": "", "t": ""};
        skip Flat => {"s": "XBT"};
        skip External => {"B": {"s": "XBT"}};
        skip Internal => {"by": "B", "s": "XBT"};
        skip Adjacent => {"by": "B", "a": "XBT"};
        skip Untagged => "XBT";
        dive Ruled => {"s": "XBT"};
    }
    #[outbox::message(topic = "t")]
    #[serde(tag = "by")]
    enum Tagged {
        A { s: Manual },
    }
    never_passes::<Tagged>(
        &billing!(Tagged),
        r#"{"by": "A", "s": "XBT"}"#,
        "a tagged message",
    );
    #[outbox::message(topic = "t")]
    struct Flattened {
        #[serde(flatten)]
        rest: With,
    }
    never_passes::<Flattened>(
        &billing!(Flattened),
        r#"{"s": "XBT"}"#,
        "a flattened message",
    );
}

/// Neither a new publisher nor a build that may have edited the code is safe.
#[track_caller]
fn never_passes<M: outbox::Message>(billing: &Service, rejected: &str, case: &str) {
    assert_eq!(rewrite::<M>(rejected), None, "{case}");
    let (billing, orders, silent) = (file(billing), orders::<M>(), file(&Service::new("orders")));
    let verdicts = [
        check_with(&orders, &[&silent, &billing], &same_code()),
        check(&billing, &[&orders, &billing]),
        check_with(&billing, &[&orders, &billing], &same_code()),
    ];
    assert_eq!(
        verdicts.each_ref().map(|report| report.verdict),
        [Unknown, Unknown, Safe],
        "{case}: {verdicts:#?}"
    );
}

#[test]
fn derived_types_need_no_declaration() {
    nested! {
        struct Id(u64);
        struct Unit;
        struct Pair(u8, Id);
        struct Tree { children: Vec<Tree>, next: Option<Box<Tree>> }
        enum Shape { Dot, Circle(u8), Line(u8, u8), Box { side: Id } }
    }
    #[outbox::message(topic = "t")]
    struct Plain {
        first: (
            Unit,
            Pair,
            [Line; 2],
            Payment,
            uuid::Uuid,
            serde_json::Value,
        ),
        second: BTreeMap<String, Generic<Tree>>,
        third: Box<[Shape]>,
        fourth: std::borrow::Cow<'static, str>,
    }
    #[outbox::message(topic = "u")]
    struct Probed {
        wait: Duration,
        counts: BTreeMap<u8, Id>,
    }
    #[outbox::message(topic = "t")]
    #[serde(tag = "by")]
    enum Tagged {
        A { ids: Vec<uuid::Uuid> },
        B,
    }
    assert_eq!(file(&billing!(Probed)).reads[0].uninspected, []);
    for (billing, orders) in [
        (file(&billing!(Plain)), orders::<Plain>()),
        (file(&billing!(Tagged)), orders::<Tagged>()),
    ] {
        assert_says(&check(&billing, &[&orders, &billing]), Safe, &[]);
    }
}

#[test]
fn an_uninspected_type_allows_an_added_optional_field_and_can_be_declared_plain() {
    nested! {
        #[serde(tag = "by")] enum Narrow { Card { cents: u8 } }
        #[serde(tag = "by")] enum Wide { Card { cents: u8, note: Option<String> } }
    }
    #[outbox::message(topic = "t")]
    struct Before {
        a: Narrow,
    }
    #[outbox::message(topic = "t")]
    struct After {
        a: Wide,
    }
    let deployed = [&orders::<Before>(), &file(&billing!(Before))];
    assert_says(&check(&orders::<After>(), &deployed), Safe, &[]);
    let billing = billing!(After);
    assert_says(
        &check(&file(&billing), &deployed),
        Unknown,
        &[r#"add `.plain_type("Wide")` to the `Service` of billing"#],
    );
    assert_says(
        &check_with(&file(&billing), &deployed, &same_code()),
        Safe,
        &[],
    );
    assert_says(
        &check(&file(&billing.plain_type("Wide")), &deployed),
        Safe,
        &[],
    );

    #[outbox::message(topic = "t")]
    struct Known {
        a: With,
    }
    never_passes::<Known>(
        &billing!(Known).plain_type("With"),
        r#"{"a": {"s": "XBT"}}"#,
        "a wrong declaration",
    );
}

#[test]
fn a_key_function_may_have_changed() {
    #[outbox::message(topic = "t", ordered)]
    struct Keyed {
        #[outbox(key = u8::to_string)]
        account: u8,
    }
    let (orders, billing) = (orders::<Keyed>(), file(&billing!(Keyed)));
    assert_says(
        &check(&orders, &[&orders, &billing]),
        Unknown,
        &["`account`", "a function computes the key"],
    );
    assert_says(
        &check_with(&orders, &[&orders, &billing], &same_code()),
        Safe,
        &[],
    );
    assert_says(&check(&billing, &[&orders, &billing]), Safe, &[]);
}

#[test]
fn a_new_encoding_or_validated_conversion_is_unknown() {
    #[outbox::message(topic = "t")]
    struct First {
        cents: u8,
    }
    #[outbox::message(topic = "t", version = 2, from = First)]
    #[derive(Validate)]
    struct Second {
        #[garde(range(min = 1))]
        cents: u8,
    }
    impl From<First> for Second {
        fn from(First { cents }: First) -> Self {
            Self { cents }
        }
    }
    fn encode(first: &First) -> Result<Vec<u8>, Infallible> {
        Ok(vec![first.cents])
    }
    fn decode(_: u32, body: &[u8]) -> Result<First, Infallible> {
        Ok(First { cents: body[0] })
    }
    static ENCODES: Router<Broker> = outbox::router![First => Broker(encode = encode, content_type = "application/octet-stream")];
    let deployed = [
        &orders::<First>(),
        &file(&billing!(First; receives First from Broker)),
    ];
    for (build, code) in [
        (
            Service::new("orders").publishes::<First>().router(&ENCODES),
            "custom encoding",
        ),
        (
            billing!(First; receives First from Broker(decode = decode)),
            "custom decoding",
        ),
        (
            billing!(Second; receives Second from Broker),
            "a conversion to a version with validation rules",
        ),
    ] {
        assert_says(
            &check_with(&file(&build), &deployed, &same_code()),
            Unknown,
            &[code],
        );
    }
}

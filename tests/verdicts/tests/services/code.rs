//! Custom code that no generated payload reveals: it rejects only the text `XBT`.

use std::{collections::BTreeMap, time::Duration};

use garde::Validate;
use outbox::{
    Router,
    schema::{JsonSchema, Service},
};
use outbox_contracts::check::{
    Options,
    Verdict::{Breaks, Safe, Unknown},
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

/// The code is found: it is trusted only if the deployed file has its results too.
#[track_caller]
fn never_passes<M: outbox::Message>(billing: &Service, rejected: &str, case: &str) {
    assert_eq!(rewrite::<M>(rejected), None, "{case}");
    let (billing, orders, silent) = (file(billing), orders::<M>(), file(&Service::new("orders")));
    let (old_billing, old_orders) = (without_samples(&billing), without_samples(&orders));
    let reports = [
        check(&orders, &[&silent, &old_billing]),
        check(&billing, &[&old_orders, &old_billing]),
        check(&billing, &[&orders, &billing]),
    ];
    assert_eq!(
        reports.each_ref().map(|report| report.verdict),
        [Unknown, Unknown, Safe],
        "{case}: {reports:#?}"
    );
    assert_says(&reports[2], Safe, &["trusted"]);
}

/// The file as 0.1.5 wrote it for a type that was vouched for, but without results.
fn without_samples(file: &crate::File) -> crate::File {
    let mut file = file.clone();
    let read = file
        .reads
        .iter_mut()
        .flat_map(|reader| &mut reader.versions);
    for schema in read.chain(&mut file.publishes) {
        for root in [&mut schema.writes, &mut schema.reads] {
            let lists = root
                .get_mut("x-outbox-code")
                .and_then(|code| code.as_object_mut());
            for site in lists
                .into_iter()
                .flatten()
                .filter_map(|(_, list)| list.as_array_mut())
                .flatten()
            {
                if let Some(samples) = site.get_mut("samples") {
                    *samples = json!({});
                    site["stable"] = true.into();
                }
            }
        }
    }
    crate::File::from_json(&file.to_json()).expect("a service file")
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
fn an_uninspected_type_allows_an_added_optional_field() {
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
    let billing = file(&billing!(After));
    assert_says(&check(&billing, &deployed), Safe, &["trusted", "`Wide`"]);
    assert_says(
        &check(&billing, &[deployed[0], &without_samples(deployed[1])]),
        Unknown,
        &["Add `#[outbox::payload]`"],
    );
}

#[test]
fn a_key_function_may_have_changed() {
    fn padded(account: &u8) -> String {
        format!("{account:03}")
    }
    #[outbox::message(topic = "t", ordered)]
    struct Keyed {
        #[outbox(key = padded)]
        account: u8,
    }
    let (orders, billing) = (orders::<Keyed>(), file(&billing!(Keyed)));
    assert_says(
        &check(&orders, &[&without_samples(&orders), &billing]),
        Unknown,
        &["`account`", "`Keyed`"],
    );
    assert_says(&check(&orders, &[&orders, &billing]), Safe, &[]);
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
    fn encode(first: &First) -> Result<Vec<u8>, !> {
        Ok(vec![first.cents])
    }
    fn decode(_: u32, body: &[u8]) -> Result<First, !> {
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
        assert_says(&check(&file(&build), &deployed), Unknown, &[code]);
    }
}

#[test]
fn a_declared_type_shows_its_code_wherever_it_is() {
    #[outbox::payload]
    #[serde(tag = "by")]
    enum Tagged<T> {
        A,
        B { s: T },
    }
    #[outbox::payload]
    #[serde(transparent)]
    struct Wrapped(#[serde(deserialize_with = "picky")] String);
    #[outbox::payload]
    #[derive(Validate)]
    struct Checked {
        #[garde(custom(is_allowed))]
        s: String,
    }
    type Alias = Vec<Tagged<Wrapped>>;
    #[outbox::message(topic = "t")]
    struct Deep {
        a: Generic<Alias>,
    }
    #[outbox::message(topic = "t")]
    struct Undeclared {
        a: Tagged<Manual>,
    }
    #[outbox::message(topic = "t")]
    #[derive(Validate)]
    struct Dives {
        #[garde(dive)]
        a: Checked,
    }
    #[outbox::message(topic = "t")]
    struct Plain {
        a: Generic<Tagged<Checked>>,
        wait: Duration,
        counts: BTreeMap<u8, u8>,
        #[serde(with = "uuid::serde::simple")]
        id: uuid::Uuid,
    }
    never_passes::<Deep>(
        &billing!(Deep),
        r#"{"a": {"s": [{"by": "B", "s": "XBT"}]}}"#,
        "an alias",
    );
    never_passes::<Undeclared>(
        &billing!(Undeclared),
        r#"{"a": {"by": "B", "s": "XBT"}}"#,
        "an argument",
    );
    never_passes::<Dives>(&billing!(Dives), r#"{"a": {"s": "XBT"}}"#, "a rule");
    let plain = file(&billing!(Plain));
    assert_says(&check(&plain, &[&orders::<Plain>(), &plain]), Safe, &[]);
}

#[test]
fn each_type_is_reported_once_and_an_allowance_covers_only_that_finding() {
    #[outbox::message(topic = "t")]
    struct First {
        a: With,
        b: Vec<With>,
        c: Tried,
    }
    #[outbox::message(topic = "u")]
    struct Second {
        a: With,
    }
    #[outbox::handler]
    async fn second(_: Second) {}
    let service = billing!(First, second)
        .publishes::<First>()
        .publishes::<Second>();
    let new = file(&service);
    let deployed = without_samples(&new);
    let report = check(&new, &[&deployed]);
    let ids = Vec::from_iter(
        report
            .findings
            .iter()
            .filter_map(|finding| finding.id.clone()),
    );
    assert_says(&report, Unknown, &["`With`", "`Tried`", &ids[0]]);
    assert_eq!(ids.len(), 2, "{:#?}", report.lines());
    let only_one = Options {
        allowances: ids[..1].to_vec(),
        ..Options::default()
    };
    assert_says(&check_with(&new, &[&deployed], &only_one), Unknown, &[]);
    let by_id = Options {
        allowances: ids,
        ..Options::default()
    };
    assert_says(&check_with(&new, &[&deployed], &by_id), Safe, &["allowed"]);
    let mut later = new.clone();
    later.publishes[0].writes["description"] = "Edited.".into();
    assert_says(&check_with(&later, &[&deployed], &by_id), Unknown, &[]);
}

#[test]
fn a_changed_path_or_sample_is_reported() {
    macro_rules! build {
        ($function:ident $path:literal, $factor:literal, $limit:literal, $prefix:literal) => {{
            fn $function<S: serde::Serializer>(cents: &u16, to: S) -> Result<S::Ok, S::Error> {
                cents.saturating_mul($factor).serialize(to)
            }
            fn is_small(paid: &Paid) -> Result<(), &'static str> {
                (paid.account < $limit).then_some(()).ok_or("is too large")
            }
            fn key(account: &u8) -> String {
                format!("{}{account}", $prefix)
            }
            #[outbox::message(topic = "t", validate = is_small)]
            struct Paid {
                #[outbox(key = key)]
                account: u8,
                #[serde(serialize_with = $path)]
                cents: u16,
            }
            file(&billing!(Paid).publishes::<Paid>())
        }};
    }
    let deployed = build!(cents "cents", 1, 200, "a");
    assert_says(&check(&deployed, &[&deployed]), Safe, &[]);
    for (new, verdict, text) in [
        (
            build!(euros "euros", 1, 200, "a"),
            Unknown,
            "`cents for u16` became `euros for u16`",
        ),
        (
            build!(cents "cents", 10, 200, "a"),
            Unknown,
            "the sample 42 was accepted and is now turned into 420",
        ),
        (
            build!(cents "cents", 1, 50, "a"),
            Unknown,
            "the sample 100 was accepted and is now rejected",
        ),
        (
            build!(cents "cents", 1, 200, "b"),
            Breaks,
            "turned into a42 and is now turned into b42",
        ),
    ] {
        assert_says(&check(&new, &[&deployed]), verdict, &[text]);
    }
}

#[test]
fn a_time_module_is_recognized_by_its_crate_and_not_by_its_name() {
    use chrono::{DateTime, Utc, serde::ts_milliseconds as ts_seconds};
    mod own {
        pub(super) mod ts_seconds {
            pub(crate) use chrono::serde::ts_seconds::deserialize;

            pub(crate) fn serialize<T, S: serde::Serializer>(
                _: &T,
                to: S,
            ) -> Result<S::Ok, S::Error> {
                to.serialize_i64(0)
            }
        }
    }
    nested! {
        struct Traced(#[serde(with = "ts_seconds")] #[schemars(with = "i64")] DateTime<Utc>);
    }
    macro_rules! messages {
        ($($item:item)*) => { $(#[outbox::message(topic = "t")] $item)* };
    }
    messages! {
        struct Seconds { #[serde(with = "chrono::serde::ts_seconds")] at: DateTime<Utc> }
        struct Imported { #[serde(with = "ts_seconds")] at: DateTime<Utc> }
        struct Own { #[serde(with = "own::ts_seconds")] at: DateTime<Utc> }
        struct Nested { at: Traced }
        struct Number { at: i64 }
    }
    let (old, billing) = (orders::<Seconds>(), file(&billing!(Number)));
    let exact = file(&billing!(Seconds));
    assert_says(
        &check(&orders::<Imported>(), &[&old, &exact]),
        Breaks,
        &[r#"{"at":42}"#],
    );
    let mut released = old.clone();
    released.publishes[0].writes["x-outbox-code"] = json!({});
    assert_says(
        &check(&orders::<Imported>(), &[&released, &billing]),
        Unknown,
        &["of an earlier release"],
    );
    for new in [orders::<Imported>(), orders::<Nested>()] {
        assert_says(
            &check(&new, &[&old, &billing]),
            Breaks,
            &["in milliseconds instead of seconds"],
        );
        assert!(
            old.publishes[0]
                .changes(&new.publishes[0])
                .iter()
                .any(|change| change.is_breaking())
        );
    }
    assert_says(
        &check(&orders::<Own>(), &[&orders::<Own>(), &billing]),
        Safe,
        &["trusted", "`Own`"],
    );
}

#[test]
fn a_nested_alias_matters_once_a_publisher_writes_that_name() {
    nested! { struct Both { s: String, t: String } }
    #[outbox::message(topic = "t")]
    struct Before {
        a: Aliased,
    }
    #[outbox::message(topic = "t")]
    struct After {
        a: Both,
    }
    assert_eq!(rewrite::<Before>(r#"{"a": {"s": "", "t": ""}}"#), None);
    let deployed = [&orders::<Before>(), &file(&billing!(Before))];
    assert_says(&check(deployed[1], &deployed), Safe, &[]);
    assert_says(&check(&orders::<After>(), &deployed), Unknown, &["`a.t`"]);
}

#[test]
fn conversions_and_encoders_are_trusted_until_a_result_changes() {
    macro_rules! build {
        ($factor:literal, $offset:literal) => {{
            #[outbox::message(topic = "t")]
            struct First { cents: u8 }
            #[outbox::message(topic = "t", version = 2, from = First)]
            struct Second { cents: u32 }
            impl From<First> for Second {
                fn from(old: First) -> Self { Self { cents: u32::from(old.cents) * $factor } }
            }
            fn encode(second: &Second) -> Result<Vec<u8>, !> {
                Ok((second.cents ^ $offset).to_be_bytes().into())
            }
            static ROUTER: Router<Broker> = outbox::router![Second => Broker(encode = encode, content_type = "application/octet-stream")];
            file(&Service::new("orders").publishes::<Second>().router(&ROUTER))
        }};
    }
    let deployed = build!(2, 1);
    assert_says(
        &check(&deployed, &[&deployed]),
        Safe,
        &["the conversion in `First`", "the `encode` function"],
    );
    assert_says(
        &check(&build!(3, 1), &[&deployed]),
        Unknown,
        &["this build changes the conversion"],
    );
    assert_says(
        &check(&build!(2, 2), &[&deployed]),
        Unknown,
        &["this build changes the `encode` function"],
    );
}

//! Verdicts that depend on versions, terms, custom code, missing files and stored messages.

use std::collections::BTreeSet;

use outbox::{Router, schema::Service};
use outbox_contracts::check::{
    Live, Options, Relay, Route, Stored,
    Verdict::{Breaks, Safe, Unknown},
};

use crate::{
    File, assert_says, check, check_with, file,
    shop::{self, Broker},
};

/// The file of `orders`, which publishes a message, and perhaps forwards it.
macro_rules! orders {
    ($message:ident) => {
        file(&Service::new("orders").publishes::<$message>())
    };
    ($message:ident => $($sink:tt)*) => {{
        static ROUTER: Router<Broker> = outbox::router![$message => $($sink)*];
        file(&Service::new("orders").publishes::<$message>().router(&ROUTER))
    }};
}

/// The file of `billing`, which handles a message from the same table or from a broker.
macro_rules! billing {
    ($message:ident $(from $source:ident)?) => {{
        #[outbox::handler]
        async fn bill(_: $message) {}
        static ROUTER: Router<Broker> = outbox::router![bill $(; receives $message from $source)?];
        file(&Service::new("billing").router(&ROUTER))
    }};
}

#[test]
fn an_edit_that_lets_a_set_read_a_list_breaks() {
    #[outbox::message(topic = "t")]
    struct Neither {
        id: u32,
    }
    #[outbox::message(topic = "t")]
    struct List {
        id: u32,
        items: Vec<u32>,
    }
    #[outbox::message(topic = "t")]
    struct Set {
        id: u32,
        items: BTreeSet<u32>,
    }
    const LOSS: &str = "reads as a set";
    let (writes_list, writes_set) = (orders!(List => Broker), orders!(Set => Broker));
    let (reads_neither, reads_list, reads_set) = (
        billing!(Neither from Broker),
        billing!(List from Broker),
        billing!(Set from Broker),
    );
    for (new, deployed) in [
        (&reads_set, [&writes_list, &reads_list]),
        (&writes_list, [&writes_set, &reads_set]),
    ] {
        assert_says(&check(new, &deployed), Breaks, &[LOSS]);
    }
    for (case, new, deployed) in [
        ("unchanged", &reads_set, [&writes_list, &reads_set]),
        ("new field", &reads_set, [&writes_list, &reads_neither]),
        ("both sets", &reads_set, [&writes_set, &reads_list]),
        ("list from set", &writes_set, [&writes_list, &reads_list]),
    ] {
        let shown = check(new, &deployed).lines().join("\n");
        assert!(!shown.contains(LOSS), "{case}: {shown}");
    }
}

#[test]
fn a_new_version_is_rolled_out_reader_first_and_the_old_one_is_dropped_last() {
    #[outbox::message(topic = "t")]
    struct First {
        euros: u32,
    }
    #[outbox::message(topic = "t", version = 2, from = First)]
    struct Second {
        cents: u64,
    }
    #[outbox::message(topic = "t", version = 2, from = none)]
    struct Alone {
        cents: u64,
    }
    impl From<First> for Second {
        fn from(first: First) -> Self {
            Self {
                cents: 100 * u64::from(first.euros),
            }
        }
    }
    let (orders_1, orders_2) = (orders!(First => Broker), orders!(Second => Broker));
    let (billing_1, billing_2, alone) = (
        billing!(First from Broker),
        billing!(Second from Broker),
        billing!(Alone from Broker),
    );

    assert_says(
        &check(&orders_2, &[&orders_1, &billing_1]),
        Breaks,
        &["billing reads only v1", "deploy billing first"],
    );
    assert_says(
        &check(&alone, &[&orders_1, &billing_1]),
        Breaks,
        &["reads both the old and the new messages"],
    );
    assert_says(&check(&billing_2, &[&orders_1, &billing_1]), Safe, &[]);
    // Both builds of billing are running.
    assert_says(
        &check(&orders_2, &[&orders_1, &billing_1, &billing_2]),
        Breaks,
        &["billing reads only v1"],
    );
    assert_says(
        &check(&orders_2, &[&orders_1, &billing_2]),
        Safe,
        &["wait for a relay of this build"],
    );
    // A rollback.
    assert_says(
        &check(&billing_1, &[&orders_2, &billing_2]),
        Breaks,
        &["orders publishes v2, but this build reads only v1"],
    );

    assert_says(
        &check(&alone, &[&orders_2, &billing_2]),
        Unknown,
        &["no longer reads v1", "--live"],
    );
    let with_stored = |version| {
        let stored = Stored {
            route: Route {
                topic: "t".to_owned(),
                subscriber: None,
                version,
            },
            count: 3,
            ids: vec!["an id".to_owned()],
        };
        let live = Live {
            relays: Vec::new(),
            stored: vec![stored],
        };
        check::check(
            &alone,
            &[orders_2.clone(), billing_2.clone()],
            Some(&live),
            &Options::default(),
        )
    };
    assert_says(&with_stored(1), Breaks, &["3 messages are stored", "an id"]);
    assert_says(&with_stored(2), Safe, &[]);
    assert_says(
        &check(&orders!(Second), &[&orders_2, &billing_2]),
        Breaks,
        &["no longer forwards it"],
    );
}

#[test]
fn changes_of_order_key_tenant_and_seal_are_reported() {
    #[outbox::message(topic = "t")]
    struct Plain {
        #[outbox(key)]
        order: i64,
        shop: i64,
    }
    #[outbox::message(topic = "t", ordered)]
    struct Ordered {
        #[outbox(key)]
        order: i64,
        shop: i64,
    }
    #[outbox::message(topic = "t", ordered)]
    struct Renamed {
        #[outbox(key)]
        #[serde(rename = "order")]
        id: i64,
        shop: i64,
    }
    #[outbox::message(topic = "t", ordered)]
    struct Moved {
        order: i64,
        #[outbox(key)]
        shop: i64,
    }
    #[outbox::message(topic = "t")]
    struct WithTenant {
        #[outbox(key)]
        order: i64,
        #[outbox(tenant)]
        shop: i64,
    }
    #[outbox::message(topic = "t", sealed)]
    struct Sealed {
        #[outbox(key)]
        order: i64,
        shop: i64,
    }

    let (plain, ordered, local, remote) = (
        orders!(Plain),
        orders!(Ordered),
        billing!(Plain),
        billing!(Plain from Broker),
    );
    let in_order = billing!(Ordered from Broker);
    assert_says(
        &check(&plain, &[&ordered, &in_order]),
        Breaks,
        &["from ordered to unordered, which affects billing"],
    );
    assert_says(
        &check(&orders!(Moved), &[&ordered, &in_order]),
        Breaks,
        &["the key changed from `order` to `shop`"],
    );
    assert_says(&check(&orders!(Renamed), &[&ordered, &in_order]), Safe, &[]);
    assert_says(
        &check(&remote, &[&ordered, &in_order]),
        Breaks,
        &["to unordered in the received type"],
    );
    for (new, verdict) in [
        (&ordered, Breaks),
        (&orders!(WithTenant), Breaks),
        (&orders!(Sealed), Unknown),
    ] {
        assert_says(
            &check(new, &[&plain, &local]),
            verdict,
            &["Undo the change, or first deploy a build of billing that declares"],
        );
        assert_says(&check(new, &[&plain, &remote]), Safe, &[]);
    }
    let findings = check(&plain, &[&ordered, &in_order]).findings.into_iter();
    let allowed = Options {
        allowances: findings.filter_map(|finding| finding.id).collect(),
        ..Options::default()
    };
    let check = |new: &_, deployed: &_| check_with(new, &[deployed, &in_order], &allowed);
    assert_says(&check(&plain, &ordered), Safe, &["allowed"]);
    assert_says(&check(&plain, &orders!(WithTenant)), Breaks, &[]);
}

#[test]
fn a_change_that_reaches_custom_code_is_unknown() {
    fn is_small(order: &Validated) -> Result<(), &'static str> {
        (order.cents < 1000).then_some(()).ok_or("is too large")
    }
    fn any_number<'de, D: serde::Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        serde::Deserialize::deserialize(from)
    }
    #[outbox::message(topic = "t")]
    struct Small {
        cents: u8,
    }
    #[outbox::message(topic = "t")]
    struct Large {
        cents: u64,
    }
    #[outbox::message(topic = "t")]
    struct Extended {
        cents: u8,
        note: Option<String>,
    }
    #[outbox::message(topic = "t", validate = is_small)]
    struct Validated {
        cents: u64,
    }
    #[outbox::message(topic = "t")]
    struct Custom {
        #[serde(deserialize_with = "any_number")]
        cents: u64,
    }
    #[outbox::message(topic = "t", schema = false)]
    struct Opaque {
        cents: u8,
    }

    let (small, plain) = (orders!(Small), billing!(Large));
    for (billing, code) in [
        (billing!(Validated), "a `validate` function"),
        (billing!(Custom), "custom decoding in `Custom`"),
    ] {
        assert_says(
            &check(&orders!(Large), &[&small, &billing]),
            Unknown,
            &[code],
        );
        assert_says(&check(&billing, &[&small, &plain]), Unknown, &[code]);
        assert_says(&check(&orders!(Extended), &[&small, &billing]), Safe, &[]);
        assert_says(&check(&billing, &[&small, &billing]), Safe, &["trusted"]);
    }
    assert_says(
        &check(&orders!(Opaque), &[&orders!(Opaque), &plain]),
        Unknown,
        &["the files lack the results"],
    );
}

#[test]
fn a_missing_file_is_never_a_pass() {
    let (orders, billing) = (shop::orders().file, shop::billing().file);
    assert_says(
        &check(&orders, &[&billing]),
        Unknown,
        &["no file of the deployed build of orders"],
    );
    let expected = Options {
        expected: vec!["billing".to_owned(), "mailer".to_owned()],
        ..Options::default()
    };
    assert_says(
        &check_with(&orders, &[&orders, &billing], &expected),
        Unknown,
        &["no file of the deployed build of mailer"],
    );
    let idle = |file: &File| crate::file(&Service::new(&file.name));
    #[outbox::message(topic = "orders.placed")]
    struct Changed {}
    assert_says(
        &check(&orders!(Changed), &[&orders]),
        Unknown,
        &["orders publishes it, but no service reads it"],
    );
    assert_says(
        &check(&billing, &[&idle(&billing)]),
        Unknown,
        &["billing reads it, but no service publishes it"],
    );
    // A topic that the build does not change can't break a service whose file is missing.
    assert_says(&check(&orders, &[&orders]), Safe, &["no service reads it"]);
}

#[test]
fn a_reader_that_may_break_itself_gets_no_pass() {
    #[outbox::message(topic = "t")]
    struct Required {
        note: String,
    }
    #[outbox::message(topic = "t")]
    struct Optional {
        note: Option<String>,
    }
    #[outbox::message(topic = "t")]
    struct Renamed {
        remark: Option<String>,
    }

    let deployed = [
        &orders!(Required => Broker),
        &billing!(Optional from Broker),
    ];
    assert_says(
        &check(&billing!(Required from Broker), &deployed),
        Unknown,
        &["Rehearse the stored messages"],
    );
    assert_says(
        &check(&billing!(Renamed from Broker), &deployed),
        Unknown,
        &["`note` under a new name"],
    );
    assert_says(
        &check(&billing!(Optional), &deployed),
        Breaks,
        &["no longer uses `Broker`", "no service receives it"],
    );
}

#[test]
fn a_fallback_variant_allows_a_new_variant_but_not_a_renamed_one() {
    #[outbox::message(topic = "t")]
    enum Old {
        Card,
        #[serde(other)]
        Other,
    }
    #[outbox::message(topic = "t")]
    enum Added {
        Card,
        Cash,
        #[serde(other)]
        Other,
    }
    #[outbox::message(topic = "t")]
    enum Renamed {
        CreditCard,
        #[serde(other)]
        Other,
    }

    let deployed = [&orders!(Old), &billing!(Old)];
    for (new, verdict) in [(orders!(Added), Safe), (orders!(Renamed), Breaks)] {
        assert_says(&check(&new, &deployed), verdict, &[]);
        let changes = deployed[0].publishes[0].changes(&new.publishes[0]);
        assert_eq!(
            changes.iter().any(|change| change.is_breaking()),
            verdict == Breaks,
            "{changes:?}"
        );
    }
}

#[test]
fn a_field_with_custom_encoding_breaks_a_reader_that_denies_unknown_fields() {
    #[outbox::message(topic = "t")]
    #[serde(deny_unknown_fields)]
    struct Strict {}
    #[outbox::message(topic = "t")]
    struct Added {
        #[serde(serialize_with = "serde::Serialize::serialize")]
        at: Option<u64>,
    }
    assert_says(
        &check(&orders!(Added), &[&orders!(Strict), &billing!(Strict)]),
        Breaks,
        &["rejects unknown fields"],
    );
}

#[test]
fn a_second_service_on_the_same_copy_of_a_message_breaks_the_first() {
    #[outbox::message(topic = "t")]
    struct Refunded {}
    let (orders, billing) = (orders!(Refunded), billing!(Refunded));
    let mailer = File {
        name: "mailer".to_owned(),
        ..billing.clone()
    };
    let idle = file(&Service::new("mailer"));
    assert_says(
        &check(&mailer, &[&orders, &billing, &idle]),
        Breaks,
        &["only some of the messages"],
    );
    assert_says(
        &check(&mailer, &[&orders, &billing!(Refunded from Broker), &idle]),
        Safe,
        &[],
    );
}

#[test]
fn a_reader_that_fits_the_present_writer_may_still_strand_older_rows() {
    #[outbox::message(topic = "t")]
    struct Plain {
        #[outbox(key)]
        order: i64,
    }
    #[outbox::message(topic = "t", ordered)]
    struct Ordered {
        #[outbox(key)]
        order: i64,
    }
    #[outbox::message(topic = "t")]
    #[serde(deny_unknown_fields)]
    struct Strict {
        order: i64,
    }
    for (old, new) in [
        (billing!(Ordered), billing!(Plain)),
        (billing!(Plain), billing!(Strict)),
    ] {
        assert_says(
            &check(&new, &[&orders!(Plain), &old]),
            Unknown,
            &["Rehearse the stored messages"],
        );
    }
}

#[test]
fn a_relay_whose_file_claims_more_versions_than_it_serves_is_unknown() {
    #[outbox::message(topic = "t")]
    struct First {}
    #[outbox::message(topic = "t", version = 2, from = First)]
    struct Second {}
    impl From<First> for Second {
        fn from(_: First) -> Self {
            Self {}
        }
    }
    for (registered, verdict, text) in [
        (billing!(Second), Unknown, "does not match its router"),
        (billing!(First), Breaks, "billing (the running relay old)"),
    ] {
        let routes = vec![(
            Route {
                topic: "t".to_owned(),
                subscriber: None,
                version: 1,
            },
            true,
        )];
        let live = Live {
            relays: vec![Relay {
                name: "old".to_owned(),
                service: Ok(registered),
                routes,
            }],
            stored: Vec::new(),
        };
        let report = check::check(
            &orders!(Second),
            &[orders!(First), billing!(Second)],
            Some(&live),
            &Options::default(),
        );
        assert_says(&report, verdict, &[text]);
    }
}

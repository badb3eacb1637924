//! A received topic needs a forward or a declaration. The command's tests cover the ready-made relay.

use outbox::{Router, schema::Service};
use outbox_contracts::{
    build::Build,
    check::{
        Options, Report,
        Verdict::{Safe, Unknown},
        check_builds,
    },
};

use crate::{assert_says, shop::Broker};

fn check(new: &Service, deployed: &[&Service]) -> Report {
    let build = |service: &Service| Build::from_json(&service.to_json()).expect("a valid file");
    let deployed = Vec::from_iter(deployed.iter().copied().map(build));
    check_builds(&build(new), &deployed, None, &Options::default())
}

/// Builds of `orders` that handle and that forward a message, and a build of `billing` that receives it.
fn builds() -> [Service; 3] {
    #[outbox::message(topic = "t")]
    struct Placed {
        order: i64,
    }
    #[outbox::handler]
    async fn handle(_: Placed) {}
    static HANDLES: Router<Broker> = outbox::router![handle];
    static FORWARDS: Router<Broker> = outbox::router![Placed => Broker];
    static RECEIVES: Router<Broker> = outbox::router![handle; receives Placed from Broker];
    let orders = || Service::new("orders").publishes::<Placed>();
    [
        orders().router(&HANDLES),
        orders().router(&FORWARDS),
        Service::new("billing").router(&RECEIVES),
    ]
}

#[test]
fn a_received_topic_that_nobody_forwards_is_unknown_for_both_ends() {
    let ([orders, _, billing], other) = (builds(), Service::new("other"));
    let texts = [
        "billing receives it, but no service forwards it",
        ".external(\"t\")",
    ];
    for report in [
        check(&billing, &[&orders, &Service::new("billing")]),
        check(&billing, &[&orders, &billing]),
        check(&orders, &[&Service::new("orders"), &billing]),
    ] {
        assert_says(&report, Unknown, &texts);
    }
    assert_says(
        &check(&other, &[&orders, &billing, &other]),
        Safe,
        &texts[..1],
    );
}

#[test]
fn an_external_topic_needs_neither_a_publisher_nor_a_forward() {
    let [orders, _, billing] = builds();
    let declared = billing.clone().external("t");
    assert_says(
        &check(&billing, &[&declared]),
        Unknown,
        &["no service publishes it"],
    );
    assert_says(
        &check(&declared, &[&Service::new("billing")]),
        Safe,
        &["payloads are not checked"],
    );
    assert_says(&check(&orders, &[&orders, &declared]), Safe, &[]);
    assert_says(
        &check(&billing, &[&orders.external("t"), &billing]),
        Safe,
        &[],
    );
    let misspelt = Build::from_json(&billing.external("tt").to_json());
    assert!(misspelt.is_err_and(|why| why.contains("`tt` is declared external")));
}

#[test]
fn a_new_topic_is_safe_if_its_publisher_is_deployed_first() {
    let [_, orders, billing] = builds();
    let before = [&Service::new("orders"), &Service::new("billing")];
    assert_says(
        &check(&billing, &before),
        Unknown,
        &["Deploy its publisher first"],
    );
    assert_says(
        &check(&orders, &before),
        Safe,
        &["those behind a broker next"],
    );
    assert_says(&check(&billing, &[&orders, before[1]]), Safe, &[]);
}

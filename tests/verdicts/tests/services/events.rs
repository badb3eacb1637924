//! Event enums, rules of `validator` and key methods in service files.

use outbox::{Router, schema::Service};
use outbox_contracts::check::Verdict;

use crate::{File, assert_says, check, file, shop::Broker};

/// Returns the files of the publisher and of a receiver.
macro_rules! builds {
    (($($argument:tt)*) $($variants:tt)*) => {{
        #[outbox::event(prefix = "orders", $($argument)*)]
        enum Order { $($variants)* }
        #[outbox::handler]
        async fn bill(_: Order) {}
        static ORDERS: Router<Broker> = outbox::router![Order => Broker];
        static BILLING: Router<Broker> = outbox::router![bill; receives Order from Broker];
        let orders = Service::new("orders").router(&ORDERS).publishes::<Order>();
        [orders, Service::new("billing").router(&BILLING)].map(|service| file(&service))
    }};
}

fn topics(file: &File) -> Vec<&str> {
    file.publishes.iter().map(|schema| &*schema.topic).collect()
}

#[test]
fn a_new_ordered_variant_changes_no_other_and_goes_to_the_receivers_first() {
    let [orders, billing] =
        builds!((ordered) Placed { #[outbox(key)] id: i64 }, Paid(#[outbox(key)] i64));
    let [new_orders, new_billing] = builds!((ordered) Placed { #[outbox(key)] id: i64 }, Paid(#[outbox(key)] i64), Voided(#[outbox(key)] i64));
    assert_eq!(
        topics(&new_orders),
        ["orders.paid", "orders.placed", "orders.voided"]
    );
    assert_eq!(new_orders.publishes[..2], orders.publishes);

    assert_says(
        &check(&new_orders, &[&orders, &billing]),
        Verdict::Breaks,
        &[
            "orders.voided",
            "overtake",
            "first deploy a build of billing",
        ],
    );
    assert_says(
        &check(&new_billing, &[&orders, &billing]),
        Verdict::Safe,
        &["deploy its publisher next"],
    );
    assert_says(
        &check(&new_orders, &[&orders, &new_billing]),
        Verdict::Safe,
        &[],
    );
}

#[test]
fn a_new_unordered_variant_can_be_published_first() {
    let [orders, billing] = builds!(() Placed { id: i64 });
    let [new_orders, _] = builds!(() Placed { id: i64 }, Audited);
    assert_says(
        &check(&new_orders, &[&orders, &billing]),
        Verdict::Safe,
        &[],
    );
}

#[test]
fn a_changed_rule_of_validator_is_not_safe() {
    fn lenient(_: &str) -> Result<(), validator::ValidationError> {
        Ok(())
    }
    fn strict(name: &str) -> Result<(), validator::ValidationError> {
        if name == "root" {
            Err(validator::ValidationError::new("reserved"))
        } else {
            Ok(())
        }
    }
    let [orders, billing] =
        builds!(() Placed { #[validate(custom(function = "lenient"))] name: String });
    let [_, stricter] =
        builds!(() Placed { #[validate(custom(function = "strict"))] name: String });
    let [_, shorter] = builds!(() Placed { #[validate(custom(function = "lenient"), length(max = 3))] name: String });
    assert_says(&check(&billing, &[&orders, &billing]), Verdict::Safe, &[]);
    for changed in [stricter, shorter] {
        assert_ne!(check(&changed, &[&orders, &billing]).verdict, Verdict::Safe);
    }
}

#[test]
fn another_key_method_is_not_safe() {
    // Both give the same keys for the samples, so only their paths differ.
    fn by_order<E>(_: &E) -> u8 {
        0
    }
    fn by_customer<E>(_: &E) -> u8 {
        0
    }
    let [orders, billing] = builds!((ordered, key = by_order) Placed { id: i64 });
    let [changed, _] = builds!((ordered, key = by_customer) Placed { id: i64 });
    assert_says(&check(&orders, &[&orders, &billing]), Verdict::Safe, &[]);
    assert_ne!(check(&changed, &[&orders, &billing]).verdict, Verdict::Safe);
}

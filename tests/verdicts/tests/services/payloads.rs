//! `orders` changes its message. Each verdict is compared with what `billing` and `mailer` really decode.

use std::collections::BTreeMap;

use outbox_contracts::check::Verdict;
use serde_json::{Value, json};

use crate::{
    assert_says, check,
    shop::{Build, Line, Payment, billing, mailer, orders},
};

/// The new fields of the message, the services that they break, and the values in which a new payload differs.
macro_rules! changes {
    ($(test $name:ident at $field:literal breaks $services:expr, writes $values:tt; $fields:tt $(with { $nested:item })?)*) => {$(
        #[test]
        fn $name() {
            $(#[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)] $nested)?
            #[outbox::message(topic = "orders.placed")]
            struct Changed $fields
            judge(&Build::publishing::<Changed>(), &json!($values), $field, &$services);
        }
    )*};
}

#[track_caller]
fn judge(new: &Build, values: &Value, field: &str, broken: &[&str]) {
    let (orders, billing, mailer) = (orders(), billing(), mailer());
    let lines = json!([{ "sku": "A1", "quantity": 2, "gift": "For you" }]);
    let mut payload = json!({ "order": 7, "cents": 900, "payment": "Card", "lines": lines, "email": "a", "note": "b", "channel": "web" });
    let before = (orders.rewrite)(&payload.to_string()).expect("the old build writes it");
    for (name, value) in values.as_object().expect("an object") {
        payload[name] = value.clone();
    }
    let after = (new.rewrite)(&payload.to_string()).expect("the new build writes it");
    // A reader is also broken if it decodes the payload but loses a value.
    let readers = [&billing, &mailer]
        .into_iter()
        .filter(|reader| (reader.rewrite)(&after) != (reader.rewrite)(&before));
    assert_eq!(
        Vec::from_iter(readers.map(|reader| &*reader.file.name)),
        broken,
        "by decoding"
    );

    let report = check(&new.file, &[&orders.file, &billing.file, &mailer.file]);
    assert_says(
        &report,
        if broken.is_empty() {
            Verdict::Safe
        } else {
            Verdict::Breaks
        },
        &[],
    );
    assert_eq!(Vec::from_iter(&report.deploy_first), broken);
    assert!(
        report
            .findings
            .iter()
            .all(|finding| finding.field.as_deref() == Some(field)),
        "{report:#?}"
    );
}

changes! {
    test the_type_is_renamed_and_moved at "" breaks [], writes {};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }

    test an_optional_field_is_added at "" breaks [], writes {"coupon": "A"};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String, coupon: Option<String> }

    test a_required_field_is_added at "" breaks [], writes {"shop": 1};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String, shop: u8 }

    test an_unread_field_is_removed at "" breaks [], writes {};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String> }

    test an_unread_field_changes_its_type at "" breaks [], writes {"channel": 1};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: u8 }

    test a_field_is_renamed_only_in_rust at "" breaks [], writes {};
    { order: i64, #[serde(rename = "cents")] sum: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }

    test a_number_is_narrowed at "" breaks [], writes {};
    { order: i64, cents: u16, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }

    test an_optional_field_becomes_required at "" breaks [], writes {};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: String, channel: String }

    test a_missing_value_is_left_out at "" breaks [], writes {};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, #[serde(skip_serializing_if = "Option::is_none")] note: Option<String>, channel: String }

    test a_variant_is_removed at "" breaks [], writes {};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }
    with { enum Payment { Card } }

    test a_list_gets_a_fixed_length at "" breaks [], writes {};
    { order: i64, cents: u32, payment: Payment, lines: [Line; 1], email: String, note: Option<String>, channel: String }

    test fields_are_flattened at "" breaks [], writes {};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, #[serde(flatten)] contact: Contact, channel: String }
    with { struct Contact { email: String, note: Option<String> } }

    test an_unread_nested_field_is_removed at "" breaks [], writes {};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }
    with { struct Line { quantity: u32, gift: Option<String> } }

    test a_required_field_is_removed at "cents" breaks ["billing"], writes {};
    { order: i64, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }

    test a_required_field_is_renamed at "email" breaks ["mailer"], writes {"to": "a"};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, to: String, note: Option<String>, channel: String }

    test an_optional_field_is_removed at "note" breaks ["mailer"], writes {};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, channel: String }

    test an_optional_field_is_renamed at "note" breaks ["mailer"], writes {"remark": "a"};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, remark: Option<String>, channel: String }

    test an_optional_field_changes_its_type at "note" breaks ["mailer"], writes {"note": 1};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<u8>, channel: String }

    test an_optional_nested_field_is_removed at "lines[].gift" breaks ["mailer"], writes {};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }
    with { struct Line { quantity: u32 } }

    test a_required_nested_field_is_removed at "lines[].quantity" breaks ["billing"], writes {};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }
    with { struct Line { gift: Option<String> } }

    test a_number_is_widened at "cents" breaks ["billing"], writes {"cents": u64::MAX};
    { order: i64, cents: u64, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }

    test a_number_gets_a_sign at "cents" breaks ["billing"], writes {"cents": -1};
    { order: i64, cents: i32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }

    test a_number_becomes_a_fraction at "cents" breaks ["billing"], writes {"cents": 0.5};
    { order: i64, cents: f64, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }

    test a_number_becomes_text at "order" breaks ["billing", "mailer"], writes {"order": "7"};
    { order: String, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }

    test a_field_may_be_null at "email" breaks ["mailer"], writes {"email": null};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: Option<String>, note: Option<String>, channel: String }

    test an_empty_list_is_left_out at "lines" breaks ["billing", "mailer"], writes {"lines": []};
    { order: i64, cents: u32, payment: Payment, #[serde(default, skip_serializing_if = "Vec::is_empty")] lines: Vec<Line>, email: String, note: Option<String>, channel: String }

    test a_variant_is_added at "payment" breaks ["billing"], writes {"payment": "Gift"};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }
    with { enum Payment { Card, Cash, Gift } }

    test variants_are_written_in_lower_case at "payment" breaks ["billing"], writes {"payment": "card"};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }
    with { #[serde(rename_all = "lowercase")] enum Payment { Card, Cash } }

    test a_variant_gets_data at "payment" breaks ["billing"], writes {"payment": {"Cash": 5}};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }
    with { enum Payment { Card, Cash(u32) } }

    test an_enum_gets_a_tag at "payment" breaks ["billing"], writes {"payment": {"by": "Card"}};
    { order: i64, cents: u32, payment: Payment, lines: Vec<Line>, email: String, note: Option<String>, channel: String }
    with { #[serde(tag = "by")] enum Payment { Card, Cash } }

    test an_enum_becomes_text at "payment" breaks ["billing"], writes {"payment": "later"};
    { order: i64, cents: u32, payment: String, lines: Vec<Line>, email: String, note: Option<String>, channel: String }

    test a_list_becomes_a_map at "lines" breaks ["billing", "mailer"], writes {"lines": {}};
    { order: i64, cents: u32, payment: Payment, lines: BTreeMap<String, Line>, email: String, note: Option<String>, channel: String }
}

//! Untagged variants and catch-alls, which can take the payloads of other variants.

use outbox_contracts::check::Verdict;

use crate::{
    judges::{Files, assert_compatible, assert_refused, change},
    types::{FIRM, PERSON, customer, payment},
};

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_variant_beside_a_catch_all_cannot_gain_a_required_field() {
    assert_refused(
        &payment("last: u16", ""),
        &payment("last: u16, bank: String", ""),
        "reads `Card` as `Unknown`",
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn overlapping_untagged_variants_cannot_swap_places() {
    assert_refused(
        &customer(&[FIRM, PERSON]),
        &customer(&[PERSON, FIRM]),
        "can't read what it writes at `to`",
    );
    let (small, big) = ("Small(i8)", "Big(u32)");
    assert_refused(
        &customer(&[small, big]),
        &customer(&[big, small]),
        "reads `Small` as `Big`, which comes first",
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn an_untagged_variant_cannot_gain_a_required_field_or_hide_behind_another() {
    let grown = FIRM.replace("vat", "city: String, vat");
    assert_refused(
        &customer(&[FIRM, PERSON]),
        &customer(&[&grown, PERSON]),
        "reads `Firm` as `Person`",
    );
    assert_refused(
        &customer(&[PERSON]),
        &customer(&[PERSON, FIRM]),
        "can't read what it writes at `to`",
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn an_adjacent_fallback_takes_no_variant_with_data() {
    let code = |more| {
        format!(
            r#"message #[serde(tag = "t", content = "c")] enum M {{ Paid, {more} #[serde(other)] Other }}"#
        )
    };
    let (result, verdict) = change(&code(""), &code("Refunded(u32),"), &[Files::Current]).remove(0);
    assert!(result.expect_err("refused").contains("(forward)"));
    assert_eq!(verdict, Verdict::Breaks);
    assert_compatible(&code(""), &code("Refunded,"));
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_new_variant_may_reach_an_empty_struct() {
    let code = |more| customer(&[FIRM, more]);
    let (result, verdict) = change(
        &code("Other {}"),
        &code("Sent { at: u8 }, Other {}"),
        &[Files::Current],
    )
    .remove(0);
    result.expect("accepted");
    assert_eq!(verdict, Verdict::Safe);
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn the_none_of_a_removed_option_cannot_reach_a_catch_all() {
    let required = payment("last: u16", "");
    let optional = required.replace("by: Payment", "by: Option<Payment>");
    let (result, verdict) = change(&optional, &required, &[Files::Current]).remove(0);
    let output = result.expect_err("refused");
    assert!(
        output.contains("(backward): serde reads a variant as `Unknown`"),
        "{output}"
    );
    assert_eq!(verdict, Verdict::Breaks);
}

//! The part of the schema test that compares a type's real output with its schema, and decodes that output again.

use outbox_contracts::schema::Declaration;
use schemars::SchemaGenerator;

use super::{Schema, declare};
use crate::message::MessageInfo;

const UNREADABLE: &str = "serde must read and write a field in the one form that its schema names, and a flattened field needs a name of \
    its own. Put an untagged variant before those that also fit its payloads. Within a tagged or flattened type, serde \
    reads no `RawValue`, no 128-bit integers and no numbers as the keys of a map; use a `Value`, a string or a smaller integer, such as \
    `milliseconds_i64` for a timestamp of the crate `time`";

const ARBITRARY_PRECISION: &str = "a crate in this build has enabled serde_json's feature `arbitrary_precision`, with which serde reads no \
    float within a tagged, untagged or flattened type; `cargo tree -e features -i serde_json` shows which. Apart from that, ";

const MISWRITTEN: &str = "name the written type with `#[schemars(with = \"…\")]`, or choose a form with `#[serde(with = \"…\")]`. Any \
    crate in the build can change the form by enabling a feature, such as rust_decimal's `serde-float`";

pub(super) fn check(schema: &Schema, message: &MessageInfo) -> Result<(), String> {
    let (_, types) = declare::collect(|| (message.json_schema)(SchemaGenerator::default()));
    if let Some(closed) = Declaration::closed_option(&types.declarations) {
        return Err(format!(
            "message `{}` ({schema}) would lose its flattened `Option<{closed}>` once a field is added beside it: serde does not support \
             `deny_unknown_fields` together with `flatten`; remove `deny_unknown_fields` from `{closed}`",
            schema.short.title()
        ));
    }
    let faults = [
        (
            "can't read what it writes",
            schema.full().unreadable_paths(),
            UNREADABLE,
        ),
        (
            "writes values that its schema refuses",
            schema.short.miswritten(message),
            MISWRITTEN,
        ),
    ];
    let Some((fault, paths, advice)) = faults.into_iter().find(|(_, paths, _)| !paths.is_empty())
    else {
        return Ok(());
    };
    let place = match Vec::from_iter(paths).join("`, `").as_str() {
        "" => String::new(),
        paths => format!(" at `{paths}`"),
    };
    // Only with that feature does serde_json keep a number that no float can hold.
    let has_feature = advice == UNREADABLE && "1e999".parse::<serde_json::Value>().is_ok();
    let cause = if has_feature { ARBITRARY_PRECISION } else { "" };
    Err(format!(
        "message `{}` ({schema}) {fault}{place}: {cause}{advice}",
        schema.short.title()
    ))
}

/// A type that an earlier release has accepted passes with a warning, until the user accepts it again.
pub(super) fn check_unchanged(
    schema: &Schema,
    message: &MessageInfo,
    accept: bool,
) -> Result<(), String> {
    match check(schema, message) {
        Err(fault) if !accept => {
            super::warn(&fault);
            Ok(())
        }
        checked => checked,
    }
}

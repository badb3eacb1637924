//! Converts the errors of the crate `validator` into field paths and reasons.
//!
//! The macro calls the application's own `validator`, and this module reads the errors in their serialized form. The library therefore
//! depends on no version of that crate.

use serde::Serialize;
use serde_json::Value;

use crate::Invalid;

/// The parameters of the built-in rules that are limits. Any other parameter may hold a value of the message.
const LIMITS: [&str; 5] = ["min", "exclusive_min", "max", "exclusive_max", "equal"];

/// Converts the result of `validator::Validate::validate`.
pub fn from_validator(result: Result<(), impl Serialize>) -> Result<(), Invalid> {
    result.map_err(|errors| {
        let mut fields = Vec::new();
        collect(
            "",
            &serde_json::to_value(errors).unwrap_or_default(),
            &mut fields,
        );
        fields.sort();
        if fields.is_empty() {
            Invalid::new("", "breaks a rule")
        } else {
            Invalid { fields }
        }
    })
}

/// An array lists the errors of one field. An object has those of a struct by field, or those of a list by index.
fn collect(path: &str, errors: &Value, fields: &mut Vec<(String, String)>) {
    fields.extend(
        errors
            .as_array()
            .into_iter()
            .flatten()
            .map(|error| (path.to_owned(), reason(error))),
    );
    for (name, errors) in errors.as_object().into_iter().flatten() {
        let path = match name.trim_start_matches("r#") {
            // The rules of a whole struct, and a list that is not in a field.
            "__all__" | "_tmp_validator" => path.to_owned(),
            index if index.parse::<usize>().is_ok() => format!("{path}[{index}]"),
            name if path.is_empty() => name.to_owned(),
            name => format!("{path}.{name}"),
        };
        collect(&path, errors, fields);
    }
}

fn reason(error: &Value) -> String {
    if let Some(message) = error["message"].as_str() {
        return message.to_owned();
    }
    let code = error["code"].as_str().unwrap_or_default();
    let limits = LIMITS.iter().filter(|_| matches!(code, "length" | "range"));
    let limits: Vec<_> = limits
        .filter_map(|name| Some(format!("{name} = {}", error["params"][name].as_number()?)))
        .collect();
    if limits.is_empty() {
        format!("breaks the rule `{code}`")
    } else {
        format!("breaks the rule `{code}({})`", limits.join(", "))
    }
}

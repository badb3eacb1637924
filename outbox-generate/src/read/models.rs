//! Warns where a schema that pydantic or zod has exported is likely to differ from its model.

use std::sync::{Arc, LazyLock};

use serde_json::Value;

use super::{alternatives::Parts, compile::Compiler, place};
use crate::{
    pattern::Pattern,
    shape::{Object, Shape},
};

/// zod's formats for random ids other than UUIDs.
const ID_FORMATS: [&str; 6] = ["cuid", "cuid2", "ksuid", "nanoid", "ulid", "xid"];

const MAPPED_ADDRESS: &str = "::ffff:1.2.3.4";

impl Compiler<'_> {
    /// An export calls a default that is a function once, and writes its result as a constant.
    pub(super) fn review_default(&mut self, default: &Value, schemas: &[&Value], path: &str) {
        let is_id = schemas
            .iter()
            .any(|schema| ID_FORMATS.iter().any(|format| schema["format"] == *format));
        if is_id && default.is_string() || looks_computed(default) {
            self.compiled.warnings.insert(format!(
                "the default of {} looks like a generated id or time, but every message without the field gets this same value; \
                 if the model computes it, remove `default` from the schema, and publish the parsed model",
                place(path)
            ));
        }
    }

    pub(super) fn review_format(&mut self, format: &str, patterns: &[Arc<Pattern>], path: &str) {
        // schemars and zod name their draft.
        let may_be_pydantic =
            self.root.get("$schema").is_none() && self.root.get("title").is_some();
        let refused = match format {
            "time" | "date-time" if may_be_pydantic => format!("values without an offset from UTC; if the model allows naive ones, use the format `partial-{format}`"),
            "email" if may_be_pydantic => "international addresses, which pydantic's `EmailStr` accepts; to allow them, use the format `idn-email`".to_owned(),
            "ipv6" if patterns.iter().any(|pattern| !pattern.is_match(MAPPED_ADDRESS)) => format!("addresses such as {MAPPED_ADDRESS}, which zod accepts; to allow them, remove its `pattern`"),
            _ => return,
        };
        self.warn_of_refusal(&refused, path);
    }

    pub(super) fn review_names(&mut self, parts: &Parts<'_>, object: &Object, path: &str) {
        if object.names.as_deref().is_some_and(Shape::is_never)
            && parts.all("propertyNames").all(Value::is_object)
        {
            self.warn_of_refusal("every entry, because its `propertyNames` allows no string; use strings as its keys", path);
        }
    }

    fn warn_of_refusal(&mut self, refused: &str, path: &str) {
        self.compiled
            .warnings
            .insert(format!("{} refuses {refused}", place(path)));
    }
}

/// Whether a value contains a UUID with a version, or a time at which an export may have run.
fn looks_computed(value: &Value) -> bool {
    static ID_OR_TIME: LazyLock<Pattern> = LazyLock::new(|| {
        let source = "(?i)[0-9a-f]{8}-?[0-9a-f]{4}-?[1467][0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}|^20[2-8][0-9]-[01][0-9]-[0-3][0-9]";
        Pattern::new(source, String::new()).expect("the pattern is valid")
    });
    match value {
        Value::String(text) => ID_OR_TIME.is_match(text),
        // A Unix time in seconds or milliseconds. A round number is more likely a limit.
        Value::Number(number) => number.as_f64().is_some_and(|number| {
            number % 1e6 != 0.0
                && [number, number / 1e3]
                    .iter()
                    .any(|seconds| (1.6e9..2.14e9).contains(seconds))
        }),
        Value::Array(items) => items.iter().any(looks_computed),
        Value::Object(members) => members.values().any(looks_computed),
        Value::Null | Value::Bool(_) => false,
    }
}

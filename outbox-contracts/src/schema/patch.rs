//! JSON merge patches (RFC 7396). A patch describes how a message's schema for reading differs from its schema for writing.
//!
//! An object in the patch is merged into the corresponding object field by field, `null` removes a field, and any other
//! value replaces the existing one.

use serde_json::{Map, Value};

/// Applies `patch` to `value`.
pub(crate) fn patched(mut value: Value, patch: &Value) -> Value {
    let Value::Object(patch) = patch else {
        return patch.clone();
    };
    if !value.is_object() {
        value = Value::Object(Map::new());
    }
    if let Value::Object(map) = &mut value {
        for (key, part) in patch {
            if part.is_null() {
                map.remove(key);
                continue;
            }
            let old = map.remove(key).unwrap_or(Value::Null);
            map.insert(key.clone(), patched(old, part));
        }
    }
    value
}

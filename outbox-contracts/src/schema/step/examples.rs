//! Chooses the few payloads with which the committed results of a step begin.

use serde_json::{Value, json};

use super::{Action, Steps, trial::attempts};
use crate::schema::{
    Schema,
    compare::refuses,
    paths::{below, canonical, encloses, has_path},
};

/// Integers, and numbers with a fraction, on which a changed factor, sign or rounding shows. A generated value is mostly 0 or 1.
const AMOUNTS: [(i64, f64); 3] = [(42, 19.99), (-7, -1234.5), (105, 0.125)];

impl Steps<'_> {
    /// Returns readable payloads that reach the values which `sample` lacks, and that have other numbers in the converted values.
    #[must_use]
    pub fn examples(&self, older: &Schema, sample: Option<&Value>) -> Vec<Value> {
        let is_read = |payload: &Value| (self.read)(payload).is_ok();
        let edits = self.edits[0]
            .iter()
            .filter(|(_, action)| *action == Action::Convert);
        let converted = Vec::from_iter(edits.map(|(path, _)| *path));
        let generated = attempts(&older.writes, sample, false).into_iter();
        let generated =
            Vec::from_iter(generated.filter_map(|forms| forms.into_iter().find(is_read)));
        let mut all = Vec::from_iter(sample.cloned());
        for path in &converted {
            if !all.iter().any(|payload| has_path(payload, path)) {
                all.extend(
                    generated
                        .iter()
                        .find(|payload| has_path(payload, path))
                        .cloned(),
                );
            }
        }
        let root = canonical(&older.writes);
        // The smallest payload lacks the fields that a step fills in.
        let smallest = generated.into_iter().take(1);
        let varied = all
            .iter()
            .flat_map(|payload| AMOUNTS.map(|amount| with_amount(payload, "", &converted, amount)));
        for payload in
            Vec::from_iter(smallest.chain(
                varied.filter(|payload| is_read(payload) && !refuses(&root, &root, payload)),
            ))
        {
            if !all.contains(&payload) {
                all.push(payload);
            }
        }
        all.split_off(usize::from(sample.is_some()))
    }
}

fn with_amount(value: &Value, path: &str, converted: &[&str], amount: (i64, f64)) -> Value {
    let inner = |value, path: String| with_amount(value, &path, converted, amount);
    match value {
        Value::Object(fields) => fields
            .iter()
            .map(|(name, field)| (name, inner(field, below(path, name))))
            .collect(),
        Value::Array(items) => items
            .iter()
            .map(|item| inner(item, format!("{path}[]")))
            .collect(),
        _ if !converted.iter().any(|whole| encloses(whole, path)) => value.clone(),
        Value::Number(number) if number.is_f64() => json!(amount.1),
        Value::Number(_) => json!(amount.0),
        Value::String(text) if text.parse::<f64>().is_ok() => json!(amount.1.to_string()),
        Value::Bool(flag) => json!(!flag),
        _ => value.clone(),
    }
}

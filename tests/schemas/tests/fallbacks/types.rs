//! The source texts of types that several tests change.

pub(crate) fn gift(fields: &str) -> String {
    format!(
        "message struct M {{ id: u32, #[serde(flatten)] gift: Option<Gift> }} payload struct Gift {{ {fields} }}"
    )
}

pub(crate) fn payment(card: &str, more: &str) -> String {
    format!(
        r#"message struct M {{ by: Payment }}
        payload #[serde(tag = "kind")] enum Payment {{ Cash, Card {{ {card} }}, {more} #[serde(untagged)] Unknown(serde_json::Value) }}"#
    )
}

pub(crate) fn customer(variants: &[&str]) -> String {
    format!(
        "message struct M {{ to: Customer }} payload #[serde(untagged)] enum Customer {{ {} }}",
        variants.join(", ")
    )
}

pub(crate) fn speed(variants: &str) -> String {
    format!(
        "payload #[derive(Default, PartialEq)] enum Speed {{ {variants} }} fn is_default(speed: &Speed) -> bool {{ *speed == Speed::default() }}"
    )
}

pub(crate) const OMITTED_SPEED: &str =
    r#"#[serde(default, skip_serializing_if = "is_default")] speed: Speed"#;

pub(crate) const FIRM: &str = "Firm { name: String, vat: String }";

pub(crate) const PERSON: &str = "Person { name: String }";

pub(crate) fn transfer(kind: &str, field: &str) -> String {
    format!(
        r#"message struct M {{ by: Payment }} {kind} #[serde(tag = "kind")] enum Payment {{ Cash, Transfer {{ iban: String, {field} }} }}"#
    )
}

pub(crate) const BANK: &str = r#"#[serde(deserialize_with = "trimmed")] bank: Option<String>"#;

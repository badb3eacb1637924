//! The life of a message's schema file, in a package whose user runs `cargo test`.

mod breaking_changes;
mod files;
// Each of these types has a generated test, which guards its file in `schemas/`.
#[path = "../../../languages/messages.rs"]
mod languages;
mod other_teams;
mod project;

const FIRST: &str = r#"
#[outbox::message(topic = "orders.placed")]
#[derive(Debug, garde::Validate)]
pub struct OrderPlaced {
    /// Its number.
    #[garde(skip)]
    pub order: i64,
    #[garde(range(min = 1))]
    pub price: u32,
    #[garde(email)]
    pub receipt_to: String,
}
"#;

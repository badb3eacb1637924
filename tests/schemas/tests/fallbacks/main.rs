//! Changes whose payloads every JSON Schema allows, but on which serde fails or falls back in silence. `edits/` tries random ones.

mod custom_code;
mod flattened;
mod harmless;
mod hidden;
mod judges;
mod subtle;
mod types;
mod variants;

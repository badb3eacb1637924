//! Recognizes the relays that run this configuration, or another revision of it.

use outbox::operator::LiveRelay;
use toml::{Spanned, de::DeValue};

use super::config::{Wrong, settings};

/// The start of a default name. The fingerprints follow.
const DEFAULT: &str = "outbox relay with ";
const SEPARATOR: &str = ", ";

/// The name under which a relay registers in the database.
pub(crate) struct Identity(String);

impl Identity {
    /// The default lists the fingerprints of `[forward]` and of each destination. An edit rarely changes all of these tables, and
    /// unrelated relays rarely share one. The file's path would not do, because it is often the same in all containers.
    pub(crate) fn new(name: Option<String>, fingerprints: &[String]) -> Self {
        Self(name.unwrap_or_else(|| format!("{DEFAULT}{}", fingerprints.join(SEPARATOR))))
    }

    pub(crate) fn name(&self) -> &str {
        &self.0
    }

    /// Replicas have the same `name`, or have none and share a fingerprint.
    pub(crate) fn is_replica(&self, relay: &LiveRelay) -> bool {
        relay.name().is_some_and(|other| {
            other == self.0
                || fingerprints(other)
                    .any(|theirs| fingerprints(&self.0).any(|ours| ours == theirs))
        })
    }
}

fn fingerprints(name: &str) -> impl Iterator<Item = &str> {
    name.strip_prefix(DEFAULT)
        .into_iter()
        .flat_map(|list| list.split(SEPARATOR))
}

/// Identifies a table by its name and its values. The hash is FNV-1a, so that all versions agree on it. It has only 16 bits, because the
/// values may include a password.
pub(crate) fn fingerprint(name: &str, table: &Spanned<DeValue<'_>>) -> Result<String, Wrong> {
    let mut values: serde_json::Value = settings(table.clone())?;
    values.sort_all_objects();
    let hash = values
        .to_string()
        .bytes()
        .fold(0x811c_9dc5_u32, |hash, byte| {
            (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
        });
    Ok(format!("{name} {:04x}", (hash >> 16) ^ (hash & 0xffff)))
}

//! Templates for destination names that depend on the topic.

use serde::Deserialize;

/// A string in which `{topic}` is replaced with the topic.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Template(pub(super) String);

impl TryFrom<String> for Template {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if text.replace("{topic}", "").contains(['{', '}']) {
            return Err("the only supported placeholder is `{topic}`".to_owned());
        }
        Ok(Self(text))
    }
}

impl Template {
    pub(crate) fn of(&self, topic: &str) -> String {
        self.0.replace("{topic}", topic)
    }
}

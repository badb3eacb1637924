//! What the relay records about its service: the name, and the patterns of its file.

use outbox::{
    __private::ReadyMade,
    operator::{ServiceEntry, ServiceRole},
    sink::Sink as _,
};

use super::config::{Config, Output};

impl Config {
    /// The entry for one destination of a topic or a pattern.
    pub(super) fn entry(&self, topic: &str, output: &Output) -> ServiceEntry {
        let destination = output.to.name();
        self.service.entry(
            topic,
            ServiceRole::Deliver,
            output.name(),
            ReadyMade::kind_of(&destination),
        )
    }

    /// An entry for each destination of each pattern. A pattern does not apply where the file has a narrower rule.
    pub(super) fn pattern_entries(&self) -> Vec<ServiceEntry> {
        let mut entries = Vec::new();
        for (pattern, target) in self.patterns.entries() {
            let Some((prefix, target)) = pattern.strip_suffix('*').zip(target) else {
                continue;
            };
            let rules = self.patterns.entries().map(|(rule, _)| rule);
            let narrower =
                Vec::from_iter(rules.filter(|rule| *rule != pattern && rule.starts_with(prefix)));
            for output in &target.outputs {
                let mut entry = self.entry(&pattern, output);
                entry.except.clone_from(&narrower);
                entries.push(entry);
            }
        }
        entries
    }
}

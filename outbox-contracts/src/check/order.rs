//! Corrects the advice on the order of deploys, which a single writer and reader can't get right.
//!
//! Two builds wait for each other only if each contains a change that the other needs. So a build that contains such a change is told to
//! deploy that part first, and is never told to wait.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    Finding, Kind, Verdict,
    edits::affects_payloads,
    topic::{Topic, new, remaining, replaced},
};
use crate::schema::{Schema, advice::Edit, paths::overlaps};

type Topics<'s> = BTreeMap<&'s str, Topic<'s>>;

pub(super) fn advise(findings: &mut [Finding], topics: &Topics<'_>) {
    let waiting = findings
        .iter()
        .filter(|finding| finding.deploy_first.is_some());
    let blocked = BTreeSet::from_iter(waiting.filter_map(|finding| finding.topic.clone()));
    // The parts of the build that can go first, and that another service may need.
    let first_step = |topic: &Topic<'_>| {
        let is_blocked = blocked.contains(topic.name);
        if is_blocked && has_other_writer(topic) && reads_more(topic) {
            Some(format!(
                "reads both the old and the new messages of {}, and publishes as before",
                topic.name
            ))
        } else if !is_blocked && !blocked.is_empty() && changes_contract(topic) {
            Some(format!("changes only {}", topic.name))
        } else {
            None
        }
    };
    let steps = Vec::from_iter(
        topics
            .values()
            .filter_map(|topic| Some((topic, first_step(topic)?))),
    );
    for (name, topic) in topics {
        let is_open = |finding: &&mut Finding| {
            finding.topic.as_deref() == Some(name) && finding.verdict != Verdict::Safe
        };
        let open = Vec::from_iter(findings.iter_mut().filter(is_open));
        if open.is_empty() {
            continue;
        }
        let variants = new_variants(topic);
        for finding in open {
            let is_reader =
                finding.service.as_deref() == Some(topic.service) && finding.deploy_first.is_some();
            if let Some(other) = &finding.deploy_first
                && let Some((_, step)) = steps
                    .iter()
                    .find(|(goal, _)| is_connected(other, goal, topics))
            {
                finding.advice = Some(format!(
                    "Split the change. First deploy a build that {step}. Then update {other}, and then deploy the rest."
                ));
                finding.deploy_first = None;
            }
            let field = finding.field.as_deref().unwrap_or_default();
            let added = variants.iter().find(|(path, name)| {
                overlaps(path, field) && finding.what.contains(&format!("`{name}`"))
            });
            if let Some((_, variant)) =
                added.filter(|_| finding.kind == Kind::Payload && !is_reader)
            {
                finding.advice = Some(format!(
                    "Mark `{variant}` as unpublished with `#[serde(skip_serializing)]`, and deploy that to every service that reads it, in any \
                     order. Then remove the attribute."
                ));
            }
        }
    }
}

/// The path and the name of each variant that the checked build begins to publish, unless it replaces another one.
fn new_variants(topic: &Topic<'_>) -> Vec<(String, String)> {
    let mut variants = Vec::new();
    for written in new(&topic.writers) {
        for before in topic
            .predecessors(written)
            .filter(|before| before.version == written.version)
        {
            let changes = before.payload_changes(written);
            let is_widened = |path: &str| {
                changes
                    .iter()
                    .all(|change| change.path != path || change.backward.is_none())
            };
            let added = changes
                .iter()
                .filter(|change| matches!(change.edit, Edit::Added(_)) && is_widened(&change.path));
            variants.extend(added.filter_map(|change| {
                Some((change.path.clone(), change.edit.variant()?.to_owned()))
            }));
        }
    }
    variants
}

/// Whether the checked build expects messages that its deployed build rejects, so that their publisher can't go first.
fn reads_more(topic: &Topic<'_>) -> bool {
    new(&topic.readers)
        .filter_map(|reader| reader.versions.last())
        .any(|read| {
            replaced(&topic.readers).any(|before| {
                before
                    .version(read.version)
                    .is_none_or(|before| !before.rejects(read).is_empty())
            })
        })
}

fn has_other_writer(topic: &Topic<'_>) -> bool {
    topic.writers.iter().any(|(party, _)| !party.is_ours)
}

/// Whether the checked build writes or reads a topic in a way that no deployed build does, or no longer uses one of its versions.
fn changes_contract(topic: &Topic<'_>) -> bool {
    let differ = |side: fn(&Schema) -> &Value, old: Vec<&Schema>, new: Vec<&Schema>| {
        let only_side = |schema: &Schema| Schema {
            writes: side(schema).clone(),
            reads: side(schema).clone(),
            ..schema.clone()
        };
        let is_same = |old: &Schema, new: &Schema| {
            old == new
                || old.version == new.version
                    && !only_side(old)
                        .changes(&only_side(new))
                        .iter()
                        .any(affects_payloads)
        };
        new.iter()
            .any(|new| !old.iter().any(|old| is_same(old, new)))
            || old
                .iter()
                .any(|old| new.iter().all(|new| new.version != old.version))
    };
    differ(
        |schema| &schema.writes,
        replaced(&topic.writers).collect(),
        new(&topic.writers).collect(),
    ) || differ(
        |schema| &schema.reads,
        replaced(&topic.readers)
            .flat_map(|reader| &reader.versions)
            .collect(),
        new(&topic.readers)
            .flat_map(|reader| &reader.versions)
            .collect(),
    )
}

/// Whether `service` can be waiting for a change of `goal`, directly or through other services than the checked one.
fn is_connected<'s>(service: &str, goal: &Topic<'s>, topics: &Topics<'s>) -> bool {
    let sides = |topic: &Topic<'s>| {
        [
            remaining(&topic.writers, |_| true),
            remaining(&topic.readers, |_| true),
        ]
        .map(|mut services| {
            services.remove(topic.service);
            services
        })
    };
    let mut reached = BTreeSet::from_iter(sides(goal).into_iter().flatten());
    while !reached.contains(service) {
        let count = reached.len();
        for [writers, readers] in topics.values().map(sides) {
            for (one, other) in [(&writers, &readers), (&readers, &writers)] {
                if !reached.is_disjoint(one) {
                    reached.extend(other);
                }
            }
        }
        if reached.len() == count {
            return false;
        }
    }
    true
}

//! A new topic of an order group, such as a new variant of an ordered event enum, is deployed to its readers first.
//!
//! A reader that does not know the topic can't wait for its messages, so later messages of the same key would overtake them.

use std::collections::BTreeMap;

use super::{
    Finding, Kind, Verdict,
    topic::{Party, Topic, new, replaced},
};
use crate::schema::Schema;

type Topics<'s> = BTreeMap<&'s str, Topic<'s>>;

pub(super) fn readers_first(findings: &mut Vec<Finding>, topics: &Topics<'_>) {
    for topic in topics.values() {
        if topic.writers.iter().all(|(party, _)| party.is_new)
            && let Some(group) = new(&topic.writers).find_map(group_of)
        {
            findings.extend(unprepared_readers(topic, group, topics));
        }
        let group = new(&topic.readers).find_map(|reader| group_of(reader.versions.last()?));
        let is_published = || {
            topics
                .values()
                .flat_map(|other| &other.writers)
                .any(|(_, schema)| group_of(schema) == group)
        };
        if group.is_some()
            && topic.writers.is_empty()
            && topic.external.is_empty()
            && is_published()
        {
            for finding in findings.iter_mut().filter(|finding| {
                finding.kind == Kind::Unpublished
                    && finding.verdict == Verdict::Unknown
                    && finding.topic.as_deref() == Some(topic.name)
            }) {
                finding.verdict = Verdict::Safe;
                finding.advice = Some(
                    "It is a new topic of an order group, so deploy its publisher next.".to_owned(),
                );
            }
        }
    }
}

/// A build that reads only a part of the group has chosen its topics, so it gets a note instead.
fn unprepared_readers(topic: &Topic<'_>, group: &str, topics: &Topics<'_>) -> Vec<Finding> {
    let known =
        Vec::from_iter(topics.values().filter(|other| {
            replaced(&other.writers).any(|schema| group_of(schema) == Some(group))
        }));
    let reads = |party: Party<'_>, topic: &Topic<'_>| {
        topic
            .readers
            .iter()
            .any(|(other, _)| (other.name, other.origin) == (party.name, party.origin))
    };
    // A relay of the new build records the topic in its own database, where the deployed relays then wait for it.
    let parties = known
        .iter()
        .flat_map(|other| &other.readers)
        .map(|(party, _)| *party)
        .filter(|party| !party.is_ours && !reads(*party, topic));
    let finding = |party: Party<'_>| {
        let what = format!(
            "{party} reads the order group `{group}` without this new topic, so later messages of a key would overtake it"
        );
        if known.iter().all(|other| reads(party, other)) {
            topic
                .finding(Verdict::Breaks, Kind::Delivery, what)
                .affects(party.name)
                .after(
                    party.name,
                    &format!("reads it, unless {} does not need it", party.name),
                )
        } else {
            topic
                .finding(Verdict::Safe, Kind::Delivery, what)
                .affects(party.name)
        }
    };
    BTreeMap::from_iter(parties.map(|party| ((party.name, party.origin), party)))
        .into_values()
        .map(finding)
        .collect()
}

fn group_of(schema: &Schema) -> Option<&str> {
    schema.terms().ordered.as_ref()?.group.as_deref()
}

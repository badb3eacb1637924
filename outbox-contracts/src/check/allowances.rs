//! Merges the findings that one edit causes, and gives each finding about a topic the id by which it can be allowed.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Finding, Kind, Options, Verdict,
    topic::{Topic, new},
};

pub(super) fn merged(
    mut findings: Vec<Finding>,
    topics: &BTreeMap<&str, Topic<'_>>,
    options: &Options,
) -> Vec<Finding> {
    findings.sort();
    findings.dedup();
    let mut groups = BTreeMap::<_, Vec<Finding>>::new();
    for one in findings {
        // A finding about code names its type. Otherwise the same field name and text mark the uses of one nested type.
        let place = (one.kind != Kind::CustomCode).then(|| {
            let name = one
                .field
                .as_ref()
                .and_then(|path| Some(path.rsplit('.').next()?.to_owned()));
            (one.topic.clone(), one.version, name, one.ids.clone())
        });
        let key = (
            one.verdict,
            one.kind,
            one.service.clone(),
            one.description().to_owned(),
            one.advice.clone(),
            place,
        );
        groups.entry(key).or_default().push(one);
    }
    groups
        .into_values()
        .map(|group| merge(&group, topics, options))
        .collect()
}

fn merge(group: &[Finding], topics: &BTreeMap<&str, Topic<'_>>, options: &Options) -> Finding {
    let mut first = group[0].clone();
    let places = group
        .iter()
        .map(Finding::place)
        .filter(|place| *place != first.place());
    first.also_at = Vec::from_iter(BTreeSet::from_iter(places));
    if first.verdict == Verdict::Safe || first.topic.is_none() {
        return first;
    }
    // The id covers the build's schemas and samples, so it changes with the next edit of these messages.
    let mut text = format!("{:?}", first.service);
    // The number of stored messages changes from one check to the next.
    text += match first.count.and(first.description().split_once(" stored")) {
        Some((_, rest)) => rest,
        None => first.description(),
    };
    if first.kind != Kind::CustomCode {
        text.extend(group.iter().map(Finding::place));
    }
    let names = BTreeSet::from_iter(group.iter().filter_map(|one| one.topic.as_deref()));
    for topic in names.into_iter().filter_map(|name| topics.get(name)) {
        let schemas =
            new(&topic.writers).chain(new(&topic.readers).flat_map(|reader| &reader.versions));
        text.extend(schemas.map(|schema| schema.to_json()));
    }
    // FNV-1a, because the hasher of std may change between releases of Rust.
    let hash = text.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    });
    let id = format!("{}:{hash:016x}", first.topic.as_deref().unwrap_or_default());
    let advice = first.advice.take().unwrap_or_default();
    first.advice = Some(format!(
        "{advice} To allow it, commit this line in {}: {id}",
        options.allowances_file
    ));
    first.id = Some(id);
    first
}

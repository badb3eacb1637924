//! Why messages are not being delivered.

use std::collections::BTreeSet;

use outbox::operator::{Incident, Problem, RouteStats, TopicStatus};

use crate::show::{age, ago, counted, cut, short, time};

/// The number of topics that a row names.
const FEW: usize = 10;

/// Returns the rows of an incident: who has the problem, and a description.
pub(super) fn rows(incident: &Incident<'_>) -> Vec<Vec<String>> {
    let total = incident.total();
    if incident.problem == Problem::SourceFailing {
        let rows = total.failing_sources.iter().map(|source| {
            let error = source.error.as_deref().unwrap_or_default();
            vec![
                source.topic.clone(),
                format!("source {} is failing: {error}", source.name),
            ]
        });
        return rows.collect();
    }
    let description = describe(&total, incident.problem);
    let names = incident.topics.iter().map(|topic| {
        // The first column names the subscriber of several topics.
        let name = match topic.name.split_once('@') {
            Some((name, _)) if incident.topics.len() > 1 && incident.reader.is_some() => name,
            _ => topic.name,
        };
        name.to_owned() + &versions(topic, incident.problem)
    });
    let names = Vec::from_iter(names);
    if let [name] = &names[..] {
        return vec![vec![name.clone(), description]];
    }
    let reader = incident.reader.map(|reader| format!(" of {reader}"));
    let list = match names.len().saturating_sub(FEW) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names[..FEW].join(", ")),
    };
    vec![
        vec![
            format!("{} topics{}", names.len(), reader.unwrap_or_default()),
            description,
        ],
        vec![String::new(), format!("in {list}")],
    ]
}

fn describe(topic: &TopicStatus<'_>, problem: Problem) -> String {
    match problem {
        Problem::Paused => match topic.paused.and_then(|pause| pause.reason.as_deref()) {
            Some(reason) => format!("paused: {}", short(reason)),
            None => "paused".to_owned(),
        },
        Problem::Unrouted => "unrouted: no live relay serves it".to_owned(),
        Problem::Unavailable | Problem::WasUnavailable if let Some(outage) = topic.unavailable => {
            let why = cut(&outage.why, 300);
            match (outage.until, &outage.handler) {
                (Some(until), Some(handler)) => {
                    format!(
                        "unavailable until {}, reported by {handler}: {why}",
                        time(until)
                    )
                }
                _ if problem == Problem::WasUnavailable => {
                    format!("was unavailable at the last call, and nothing waits: {why}")
                }
                _ => format!("unavailable for {}: {why}", ago(outage.since)),
            }
        }
        Problem::Blocked => {
            let has_postponed = topic.versions.iter().any(|route| route.postponed > 0);
            let cause = if has_postponed {
                "failed or postponed"
            } else {
                "failed"
            };
            format!(
                "{} blocked by a {cause} message",
                counted(topic.blocked_keys, "key")
            )
        }
        Problem::Failing => format!(
            "failing for {}: {}",
            topic.failing_since.map(ago).unwrap_or_default(),
            topic.last_error.map(short).unwrap_or_default()
        ),
        Problem::Slow => format!(
            "slow: a call of its handler or sink takes {:.1?}",
            topic
                .activity
                .map(|activity| activity.call_time)
                .unwrap_or_default()
        ),
        Problem::Dead => {
            let is_capped = topic.limit.is_some_and(|limit| topic.dead >= limit);
            let at_least = if is_capped { "at least " } else { "" };
            format!("{at_least}{}", counted(topic.dead, "dead letter"))
        }
        Problem::RateLimited => "limited: its handler or sink runs at its rate limit".to_owned(),
        Problem::Late => format!(
            "late: the oldest message has been due for {}",
            age(topic.oldest_ready.unwrap_or_default())
        ),
        other => format!("{other:?}"),
    }
}

/// Whether these messages of a topic are among those that have its problem.
pub(super) fn is_affected(route: &RouteStats, problem: Problem) -> bool {
    match problem {
        Problem::Unrouted => route.unrouted,
        Problem::Blocked => route.blocked_keys > 0,
        Problem::Failing => route.failing > 0,
        Problem::Dead => route.dead > 0,
        _ => true,
    }
}

/// Names the versions that have the problem, unless that is obvious.
fn versions(topic: &TopicStatus<'_>, problem: Problem) -> String {
    let affected = topic
        .versions
        .iter()
        .filter(|route| is_affected(route, problem));
    let affected = BTreeSet::from_iter(affected.map(|route| route.version));
    let are_all = topic
        .versions
        .iter()
        .all(|route| affected.contains(&route.version));
    // A relay may serve another version than the only one that is stored.
    if are_all && !(problem == Problem::Unrouted && affected.last() > Some(&1)) {
        return String::new();
    }
    affected
        .iter()
        .map(|version| format!(" v{version}"))
        .collect()
}

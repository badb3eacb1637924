//! What to do about each problem.

use std::collections::BTreeSet;

use outbox::operator::{Incident, Paused, Problem, Stats};

use super::causes::is_affected;
use crate::{
    commands::topics::{includes, paused_subscribers},
    show::{counted, handler, short, word},
};

/// A sentence, and the arguments of the command that ends it, if there is one.
pub(super) type Hint = (String, Option<String>);

/// Suggests what to do, in the order of the incidents.
pub(super) fn hints(stats: &Stats, incidents: &[Incident<'_>]) -> Vec<Hint> {
    let mut hints = Vec::from_iter(incidents.iter().flat_map(for_incident));
    hints.extend(for_pauses(stats));
    for route in stats.routes.iter().filter(|route| !route.paused) {
        if let Some(id) = route.last_postponed {
            let name = word(handler(&route.topic));
            hints.push((
                format!("to inspect a postponed message of {name}:"),
                Some(format!("show {id}")),
            ));
        }
    }
    hints
}

/// The commands are for the first topic of the incident.
fn for_incident(incident: &Incident<'_>) -> Vec<Hint> {
    let [first, others @ ..] = &incident.topics[..] else {
        return Vec::new();
    };
    let name = match others.len() as u64 {
        0 => word(first.name),
        more => format!(
            "{} (likewise {})",
            word(first.name),
            counted(more, "more topic")
        ),
    };
    let mut hints = Vec::new();
    let mut suggest = |text: String, arguments: Option<String>| hints.push((text, arguments));
    if let Some(id) = first
        .last_failed
        .filter(|_| incident.problem == Problem::Failing && first.paused.is_none())
    {
        suggest(
            format!("to inspect a failing message of {}:", word(first.name)),
            Some(format!("show {id}")),
        );
    }
    // The copies for an unnamed handler are a second queue.
    let routes = first
        .versions
        .iter()
        .filter(|route| is_affected(route, incident.problem));
    for queue in BTreeSet::from_iter(routes.map(|route| &route.topic)) {
        let topic = word(queue);
        match incident.problem {
            Problem::Unrouted if queue.contains('@') => {
                suggest(
                    format!(
                        "no running relay reads the copies for {name}; if its service is only stopped, start it"
                    ),
                    None,
                );
                suggest(
                    "if you removed that handler, this deletes its copies, and it gets no new ones; if you renamed it, add --to NAME:".to_owned(),
                    Some(format!("unsubscribe {topic}")),
                );
            }
            Problem::Unrouted => suggest(
                format!(
                    "to deliver the messages of {name}, start a relay that handles or forwards them"
                ),
                None,
            ),
            Problem::Unavailable
                if first
                    .unavailable
                    .is_some_and(|outage| outage.until.is_some()) =>
            {
                suggest(
                    format!("{name} resumes automatically at the time shown; to resume it now:"),
                    Some(format!("resume {topic}")),
                )
            }
            Problem::Unavailable => suggest(
                format!(
                    "{name} is retried automatically, and an outage uses no attempts; if the error names a setting or a password, fix that"
                ),
                None,
            ),
            Problem::Blocked => suggest(
                format!("to see the blocked keys of {name}:"),
                Some(format!("keys {topic}")),
            ),
            Problem::Failing => suggest(
                format!("after a fix, to retry the failing messages of {name} now:"),
                Some(format!("reschedule --topic {topic} --all --now")),
            ),
            Problem::Dead => suggest(
                format!("to see why messages of {name} were dead-lettered:"),
                Some(format!("dead reasons --topic {topic}")),
            ),
            _ => {}
        }
    }
    hints.dedup();
    hints
}

/// Shows the reason for each pause before the command that ends it.
fn for_pauses(stats: &Stats) -> Vec<Hint> {
    let why = |paused: &Paused| match &paused.reason {
        Some(reason) => short(reason),
        None => "no reason given".to_owned(),
    };
    let mut hints = Vec::new();
    if let Some(paused) = &stats.all_paused {
        let text = format!("all topics are paused ({}); to resume, run", why(paused));
        hints.push((text, Some("resume --all".to_owned())));
    }
    for paused in &stats.paused {
        let mut routes = stats.routes.iter();
        if routes.any(|route| includes(&paused.topic, &route.topic) && route.pending() > 0) {
            let name = word(handler(&paused.topic));
            let others = paused_subscribers(stats, &paused.topic).map(|pause| word(&pause.topic));
            let text = match others.collect::<Vec<_>>().join(", ").as_str() {
                "" => format!("{name} is paused ({}); to resume, run", why(paused)),
                others => format!(
                    "{name} is paused ({}); to resume one subscriber, name it as {}@NAME; this also ends the separate pause of {others}:",
                    why(paused),
                    paused.topic
                ),
            };
            hints.push((text, Some(format!("resume {}", word(&paused.topic)))));
        }
    }
    hints
}

//! Describes the conflicts of a start, each with its repairs.

use std::collections::BTreeMap;

use super::{
    Start,
    rules::{Conflict, Conflicts},
};
use crate::{
    row::pattern,
    store::{ServiceEntry, Topics},
};

impl Start {
    pub(super) fn refusal(&self, conflicts: &Conflicts<'_>, recorded: &Topics) -> Option<String> {
        let taken = grouped(&conflicts.taken, |Conflict { old, .. }| {
            (&old.service, old.role)
        });
        let renamed = grouped(&conflicts.renamed, names);
        let taken = taken.iter().map(|group| self.taken(group));
        let texts =
            Vec::from_iter(taken.chain(renamed.iter().map(|group| self.renamed(group, recorded))));
        (!texts.is_empty()).then(|| texts.join("; furthermore, "))
    }

    pub(super) fn warnings(&self, conflicts: &Conflicts<'_>, recorded: &Topics) -> Vec<String> {
        let describe = |group: Vec<Conflict<'_>>| {
            let Conflict { new, old } = group[0];
            format!(
                "`{}` has subscribed to {} {}, and this build does not serve `{}` {}; if that is the same handler, its other build handles \
                 each message a second time, during this deploy or after a rollback, and you should run {}; if it is retired, run that \
                 without `--to`",
                new.code,
                listed(group.iter().map(|conflict| &conflict.new.topic)),
                as_subscriber(new),
                old.code,
                as_subscriber(old),
                self.transfer(&group, recorded)
            )
        };
        grouped(&conflicts.replaced, names)
            .into_iter()
            .map(describe)
            .collect()
    }

    fn taken(&self, group: &[Conflict<'_>]) -> String {
        let Conflict { new, old } = group[0];
        let (own, other) = (&new.service, &old.service);
        let queues = listed(
            group
                .iter()
                .map(|Conflict { old, .. }| match &*old.subscriber {
                    "" => old.topic.clone(),
                    _ => old.queue(),
                }),
        );
        let topics = Vec::from_iter(group.iter().map(|conflict| &*conflict.new.topic));
        let shared = pattern::covering(&topics);
        let (harm, separate) = if !new.delivers() {
            (
                format!(
                    "receive {queues}, which the service {other:?} receives into the same outbox, so they would take each other's messages"
                ),
                "give each service an outbox table of its own, or receive once and handle as named subscribers",
            )
        } else {
            (
                format!(
                    "deliver {queues}, which the service {other:?} delivers, so each would get only a part of the messages"
                ),
                if self.is_ready_made {
                    "add `subscriber = \"NAME\"` to the rules in [forward]"
                } else {
                    "give this relay's handlers or forwards a `subscriber` name of their own"
                },
            )
        };
        let (leave, share) = if self.is_ready_made {
            let leave = format!(
                "if only {other:?} needs them, set each of these topics to `false` in [forward]; "
            );
            let share = format!("add `shares_with = {{ {other:?} = [{shared:?}] }}` to [relay]");
            (if new.delivers() { leave } else { String::new() }, share)
        } else {
            (
                String::new(),
                format!("call `.shares_with({other:?}, {shared:?})` on the relay's builder"),
            )
        };
        format!(
            "the service {own:?} would {harm}; if {other:?} is this service's earlier name, if this service takes the topics over, or if \
             either may take any message, {share}; if both need every message, {separate}; {leave}if {other:?} is retired, run \
             `{} services --forget {}`",
            self.command,
            quoted(other)
        )
    }

    fn renamed(&self, group: &[Conflict<'_>], recorded: &Topics) -> String {
        let Conflict { new, old } = group[0];
        let keep = match &*old.subscriber {
            "" if self.is_ready_made => "keep the name with `subscriber = false`".to_owned(),
            "" => "keep it without a name".to_owned(),
            name => format!("keep the name with `subscriber = {name:?}`"),
        };
        format!(
            "`{}` would subscribe to {} {}, but the service {:?} has it {}, so messages could be handled twice or out of order; {keep}; \
             to change the name, stop the relays of the other build, run {}, and start this build; if this is a further subscriber, deploy \
             it first in a build that also has the earlier one",
            new.code,
            listed(group.iter().map(|conflict| &conflict.new.topic)),
            as_subscriber(new),
            new.service,
            as_subscriber(old),
            self.transfer(group, recorded)
        )
    }

    /// One command if a pattern matches no other queue, and otherwise one for each topic.
    fn transfer(&self, group: &[Conflict<'_>], recorded: &Topics) -> String {
        let Conflict { new, old } = group[0];
        let mut topics = Vec::from_iter(group.iter().map(|conflict| &*conflict.old.topic));
        let all = pattern::covering(&topics);
        let entries = recorded.values().flat_map(|row| &row.services);
        let mut matched =
            entries.filter(|entry| entry.has_job_of(old) && pattern::matches(&all, &entry.topic));
        if matched.all(|entry| topics.contains(&&*entry.topic)) {
            topics = vec![&all];
        }
        let command = |topic| {
            let queue = quoted(&format!("{topic}@{}", old.subscriber));
            format!(
                "`{} unsubscribe {queue} --to={}`",
                self.command, new.subscriber
            )
        };
        Vec::from_iter(topics.iter().map(command)).join(" and ")
    }
}

fn names(Conflict { new, old }: Conflict<'_>) -> (&str, &str, &str) {
    (&old.subscriber, &new.subscriber, &new.code)
}

fn grouped<'e, K: Ord>(
    conflicts: &[Conflict<'e>],
    key: impl Fn(Conflict<'e>) -> K,
) -> Vec<Vec<Conflict<'e>>> {
    let mut groups = BTreeMap::<K, Vec<_>>::new();
    for &conflict in conflicts {
        groups.entry(key(conflict)).or_default().push(conflict);
    }
    groups.into_values().collect()
}

fn listed(names: impl Iterator<Item = impl AsRef<str>>) -> String {
    let mut names = Vec::from_iter(names.map(|name| format!("`{}`", name.as_ref())));
    names.sort();
    names.dedup();
    names.join(", ")
}

fn as_subscriber(entry: &ServiceEntry) -> String {
    match &*entry.subscriber {
        "" => "without a name".to_owned(),
        name => format!("as `{name}`"),
    }
}

/// Quotes a word for a POSIX shell, if it needs that.
fn quoted(word: &str) -> String {
    if word
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "-_.@".contains(c))
    {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

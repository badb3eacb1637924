//! Changes to dead letters that are selected by id.

use uuid::Uuid;

use super::{letters, not_dead};
use crate::{
    args::How,
    bulk::{self, Verb},
    database::Database,
    failure::Failure,
    show::{messages, print, tell},
};

/// Changes the ids that are dead letters, and reports the others. Asks for confirmation if there are several ids. `applies` predicts
/// whether `change` accepts an id.
pub(super) async fn change(
    database: &Database,
    ids: &[Uuid],
    verb: &Verb,
    how: &How,
    applies: impl AsyncFn(Uuid) -> Result<bool, outbox::Error>,
    change: impl AsyncFn(Uuid) -> Result<bool, outbox::Error>,
) -> Result<(), Failure> {
    let mut ids = once_each(ids);
    let mut missing = Vec::new();
    if how.dry_run || ids.len() > 1 {
        // A message that is dead-lettered after this check is not part of the question, so it is not changed.
        for id in std::mem::take(&mut ids) {
            if applies(id).await? {
                ids.push(id)
            } else {
                missing.push(id)
            }
        }
        let dead = ids.len() as u64;
        if how.dry_run {
            if dead > 0 {
                print(&format!("{} would be {}", messages(dead), verb.done))?;
            }
            return all_dead(database, &missing).await;
        }
        if dead > 0 {
            bulk::confirm(verb, dead, how.yes)?;
        }
    }
    let mut changed = 0;
    for id in ids {
        match change(id).await {
            Ok(true) => changed += 1,
            Ok(false) => missing.push(id),
            Err(error) => return Err(bulk::interrupted(error, changed, verb)),
        }
    }
    if changed > 0 {
        verb.told(changed)?;
    }
    all_dead(database, &missing).await
}

/// Removes duplicate ids, and keeps the order.
fn once_each(ids: &[Uuid]) -> Vec<Uuid> {
    let mut once = Vec::with_capacity(ids.len());
    for &id in ids {
        if !once.contains(&id) {
            once.push(id);
        }
    }
    once
}

async fn all_dead(database: &Database, missing: &[Uuid]) -> Result<(), Failure> {
    let mut erased = Vec::new();
    for &id in missing {
        let letter = letters(database).find(id).await?;
        if letter.is_some_and(|letter| letter.is_erased) {
            erased.push(id);
        }
    }
    let missing = missing.iter().filter(|id| !erased.contains(*id));
    let missing: Vec<_> = missing.copied().collect();
    if !erased.is_empty() {
        let ids: Vec<_> = erased.iter().map(Uuid::to_string).collect();
        let text = format!(
            "these dead letters were erased, so they can only be discarded: {}",
            ids.join(" ")
        );
        if missing.is_empty() {
            return Err(Failure::Nothing(text));
        }
        tell(&text);
    }
    match &missing[..] {
        [] => Ok(()),
        [id] => Err(not_dead(database, *id).await?),
        _ => {
            let ids: Vec<_> = missing.iter().map(Uuid::to_string).collect();
            Err(Failure::Nothing(format!(
                "these ids are not dead letters: {}",
                ids.join(" ")
            )))
        }
    }
}

//! `outbox erase`.

use crate::{
    args::Erase,
    bulk::{self, Verb},
    database::Database,
    failure::Failure,
    show::{counted, messages, print, tell},
};

pub(crate) async fn erase(database: &Database, args: &Erase) -> Result<(), Failure> {
    const VERB: Verb = Verb {
        does: "erase",
        done: "erased",
        next: None,
    };
    let work = |dry_run| {
        let topic = &args.topic;
        let key = &args.key;
        let erase = database.outbox.erase(&database.handle, topic, key);
        erase.waiting(args.waiting).dry_run(dry_run)
    };
    let would_be = work(true).await?;
    let count = would_be.messages + would_be.discarded + would_be.notes + would_be.journal;
    if count == 0 {
        left(&would_be.left, args.waiting);
        return Err(Failure::Nothing(
            "there is nothing to erase: no settled message of the topic has this key".to_owned(),
        ));
    }
    let done = if args.dry_run {
        would_be
    } else {
        bulk::confirm(&VERB, would_be.messages + would_be.discarded, args.yes)?;
        work(false).await?
    };
    let told = [
        (done.messages, messages(done.messages)),
        (
            done.discarded,
            format!("{} (still pending)", messages(done.discarded)),
        ),
        (
            done.notes,
            counted(done.notes, "record") + " of discarded messages",
        ),
        (
            done.journal,
            match done.journal {
                1 => "1 journal entry".to_owned(),
                entries => format!("{entries} journal entries"),
            },
        ),
    ];
    let told = told.into_iter().filter(|(count, _)| *count > 0);
    let told: Vec<_> = told.map(|(_, told)| told).collect();
    let verb = match args.dry_run {
        true => "would be erased",
        false => "erased",
    };
    print(&format!("{} {verb}", told.join(", ")))?;
    left(&done.left, args.waiting);
    Ok(())
}

/// Lists the pending and in-flight messages, which were not erased.
fn left(left: &[uuid::Uuid], erases_waiting: bool) {
    if left.is_empty() {
        return;
    }
    let ids: Vec<_> = left.iter().take(20).map(ToString::to_string).collect();
    let more = if left.len() > ids.len() { " …" } else { "" };
    let (state, other_way) = match erases_waiting {
        true => ("in flight", ""),
        false => (
            "pending or in flight",
            ", or add --waiting to discard pending messages",
        ),
    };
    tell(&format!(
        "not erasing {} with this key ({state}): {}{more}; run this command again once they are settled{other_way}",
        messages(left.len() as u64),
        ids.join(" ")
    ));
}

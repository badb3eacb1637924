//! `outbox erase`.

use outbox::{operator::Erased, source::UNROUTED};
use uuid::Uuid;

use crate::{
    args::Erase,
    bulk,
    database::Database,
    failure::Failure,
    show::{counted, messages, print, tell},
};

pub(crate) async fn erase(database: &Database, args: &Erase) -> Result<(), Failure> {
    let work = |dry_run| {
        let erase = database
            .outbox
            .erase(&database.handle, &args.topic, &args.key);
        erase.waiting(args.waiting).dry_run(dry_run)
    };
    let mut would_be = work(true).await?;
    if total(&would_be) == 0 {
        check_complete(&would_be, args.waiting)?;
        return Err(Failure::Nothing(
            "there is nothing to erase: no stored message of the topic has this key".to_owned(),
        ));
    }
    if args.dry_run {
        print(&format!("{} would be erased", described(&would_be)))?;
        return check_complete(&would_be, args.waiting);
    }
    if !args.yes {
        loop {
            bulk::confirm_that(&format!("erase {}", described(&would_be)), false)?;
            let confirmed = std::mem::replace(&mut would_be, work(true).await?);
            if would_be.discarded <= confirmed.discarded && total(&would_be) <= total(&confirmed) {
                break;
            }
            tell("more data with this key was stored in the meantime");
        }
    }
    let done = work(false).await?;
    print(&format!("{} erased", described(&done)))?;
    check_complete(&done, args.waiting)
}

fn total(erased: &Erased) -> u64 {
    erased.messages + erased.discarded + erased.notes + erased.journal + erased.digests
}

fn described(erased: &Erased) -> String {
    let parts = [
        (erased.messages, messages(erased.messages)),
        (
            erased.discarded,
            messages(erased.discarded) + " (still pending)",
        ),
        (
            erased.notes,
            counted(erased.notes, "record") + " of discarded messages",
        ),
        (
            erased.journal,
            match erased.journal {
                1 => "1 journal entry".to_owned(),
                entries => format!("{entries} journal entries"),
            },
        ),
        (
            erased.digests,
            counted(erased.digests, "digest") + " of received records",
        ),
    ];
    let parts = parts.into_iter().filter(|(count, _)| *count > 0);
    match Vec::from_iter(parts.map(|(_, text)| text)) {
        parts if parts.is_empty() => "nothing".to_owned(),
        parts => parts.join(", "),
    }
}

/// Fails if any message still has the key.
fn check_complete(erased: &Erased, erases_waiting: bool) -> Result<(), Failure> {
    let mut unsettled = erased.left.clone();
    unsettled.retain(|id| !erased.unrouted.contains(id));
    let mut problems = Vec::new();
    if !unsettled.is_empty() {
        let (state, other_way) = if erases_waiting {
            ("in flight", "")
        } else {
            (
                "pending or in flight",
                ", or add --waiting to discard pending messages",
            )
        };
        problems.push(format!(
            "{} with this key ({state}): {}; run this command again once they are settled{other_way}",
            messages(unsettled.len() as u64),
            listed(&unsettled)
        ));
    }
    if !erased.unrouted.is_empty() {
        problems.push(format!(
            "{} with this key, which may belong to another topic: {}; to erase them, run this command with \
             `--topic {UNROUTED} --waiting`",
            counted(erased.unrouted.len() as u64, "unrouted record"),
            listed(&erased.unrouted)
        ));
    }
    if problems.is_empty() {
        Ok(())
    } else {
        Err(Failure::Incomplete(format!(
            "not erasing {}",
            problems.join("; also not erasing ")
        )))
    }
}

fn listed(ids: &[Uuid]) -> String {
    let first = Vec::from_iter(ids.iter().take(20).map(Uuid::to_string));
    let more = if ids.len() > first.len() { " …" } else { "" };
    first.join(" ") + more
}

//! `outbox pause` and `outbox resume`.

use super::topics;
use crate::{
    args::{Pause, Resume},
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{print, tell, word},
};

pub(crate) async fn pause(database: &Database, args: &Pause) -> Result<(), Failure> {
    let reason = args.reason.as_deref();
    let Some(topic) = &args.what.topic else {
        let paused = database.outbox.pause_all(&database.handle, reason).await;
        return if paused? {
            print(&format!(
                "all topics are paused; run `{OUTBOX} resume --all` to resume them"
            ))
        } else {
            Err(Failure::Nothing(format!(
                "all topics are already paused; `{OUTBOX} stats` shows since when and why"
            )))
        };
    };
    let paused = database.outbox.pause(&database.handle, topic, reason).await;
    if !paused? {
        return Err(Failure::Nothing(format!(
            "{topic} is already paused; `{OUTBOX} stats` shows since when and why"
        )));
    }
    print(&format!(
        "{topic} is paused; run `{OUTBOX} resume {}` to resume it",
        word(topic)
    ))?;
    // The pause has taken effect, so a failed lookup of the topic must not fail the command.
    if !topic.contains('*')
        && let Ok(false) = topics::is_known(database, topic).await
    {
        tell(&format!(
            "unknown topic {topic}: it has no messages, and no live relay serves it; check the spelling"
        ));
    }
    Ok(())
}

pub(crate) async fn resume(database: &Database, args: &Resume) -> Result<(), Failure> {
    let Some(topic) = &args.what.topic else {
        return resume_all(database).await;
    };
    let before = topics::pauses(database).await;
    let resumed = database.outbox.resume(&database.handle, topic).await?;
    for pause in before
        .iter()
        .flat_map(|stats| topics::paused_subscribers(stats, topic))
    {
        let subscriber = word(&pause.topic);
        let reason = pause
            .reason
            .as_deref()
            .map(|reason| format!(" --reason {}", word(reason)));
        tell(&format!(
            "this has also ended the separate pause of {subscriber}; to pause it again: {OUTBOX} pause {subscriber}{}",
            reason.unwrap_or_default()
        ));
    }
    let stats = topics::pauses(database).await;
    let waits = stats.as_ref().is_ok_and(|stats| stats.all_paused.is_some());
    match (resumed, waits) {
        (true, false) => print(&format!("{topic} is resumed")),
        (true, true) => print(&format!(
            "the pause of {topic} is removed, but all topics stay paused until you run `{OUTBOX} resume --all`"
        )),
        (false, false) => Err(Failure::Nothing(format!(
            "{topic} was not paused; paused topics: {}",
            topics::paused(&stats?)
        ))),
        (false, true) => Err(Failure::Nothing(format!(
            "{topic} was not paused by name, but all topics are paused; run `{OUTBOX} resume --all` to resume them"
        ))),
    }
}

async fn resume_all(database: &Database) -> Result<(), Failure> {
    let resumed = database.outbox.resume_all(&database.handle).await?;
    let stats = topics::pauses(database).await;
    if !resumed {
        return Err(Failure::Nothing(format!(
            "`outbox pause --all` is not in effect; topics paused by name: {}",
            topics::paused(&stats?)
        )));
    }
    // The topics are resumed even if the query for the remaining pauses fails.
    match stats {
        Ok(stats) if !stats.paused.is_empty() => print(&format!(
            "all topics are resumed, except those paused by name: {}",
            topics::paused(&stats)
        )),
        _ => print("all topics are resumed"),
    }
}

//! The tables `[[schedule]]`: recurring messages.

use std::collections::BTreeSet;

use outbox::Schedule;
use serde::Deserialize;
use toml::{Spanned, de::DeValue};

use super::{Wrong, settings};
use crate::relay::patterns::Patterns;

#[derive(Default)]
pub(crate) struct Schedules {
    pub(crate) schedule: Schedule,
    pub(crate) topics: BTreeSet<String>,
    /// The topic, pattern and time zone of each entry, for a dry run.
    pub(crate) rows: Vec<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    topic: String,
    cron: String,
    zone: String,
    catch_up: Option<CatchUp>,
}

/// Which of the missed ticks are published after downtime.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum CatchUp {
    Latest,
    All,
}

pub(super) fn parse<T>(
    tables: Spanned<DeValue<'_>>,
    patterns: &Patterns<T>,
) -> Result<Schedules, Wrong> {
    if !tables.get_ref().is_array() {
        let what = "start each schedule with [[schedule]], in double brackets";
        return Err(Wrong::new(tables.span(), what));
    }
    let mut all = Schedules::default();
    for entry in settings::<Vec<Spanned<Entry>>>(tables)? {
        let at = entry.span();
        let Entry {
            topic,
            cron,
            zone,
            catch_up,
        } = entry.into_inner();
        let added = match catch_up {
            None | Some(CatchUp::Latest) => all.schedule.topic(&topic, &cron, &zone),
            Some(CatchUp::All) => all.schedule.topic_catching_up(&topic, &cron, &zone),
        };
        all.schedule = added.map_err(|error| Wrong::new(at.clone(), error.to_string()))?;
        if patterns.target(&topic).is_none() {
            let what =
                format!("the scheduled topic {topic} has no destination; add it to [forward]");
            return Err(Wrong::new(at, what));
        }
        all.topics.insert(topic.clone());
        all.rows.push(vec![topic, cron, zone]);
    }
    Ok(all)
}

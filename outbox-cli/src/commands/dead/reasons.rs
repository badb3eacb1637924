//! `outbox dead reasons`: counts dead letters by their last error.

use outbox::operator::{DeadLetters, DeadReason};
use serde_json::{Value, json};

use super::{chosen, letter, none};
use crate::{
    args::{Filter, Reasons},
    database::Database,
    failure::Failure,
    hint::OUTBOX,
    show::{counted, cut, print, print_json, table, thousands},
};

/// The maximum number of dead letters that are counted.
const MOST: u64 = 10_000;

/// How many reasons a dry run shows.
const FEW: usize = 20;

/// The maximum length of a displayed error. It is longer than in `outbox dead list`, which has more columns.
const LONGEST: usize = 240;

pub(super) async fn reasons(database: &Database, args: &Reasons) -> Result<(), Failure> {
    let tally = Totals::of(|| chosen(database, &args.filter)).await?;
    if args.json {
        print_json(&tally.as_json())?;
    }
    if tally.letters == 0 {
        return none(database, &args.filter, args.json).await;
    }
    if args.json {
        Ok(())
    } else {
        print(&format!("{}\n{}", tally.table(usize::MAX), tally.total("")))
    }
}

/// Prints the reasons for a dry run. They cover all matching dead letters, although a change with a limit affects only the oldest.
pub(super) async fn before_a_change(
    database: &Database,
    filter: &Filter,
    limit: Option<u64>,
) -> Result<(), Failure> {
    let tally = Totals::of(|| chosen(database, filter)).await?;
    let mut text = format!("\n{}", tally.table(FEW));
    let limited = limit.is_some_and(|limit| limit < tally.letters);
    if tally.more || limited {
        text.push_str(&format!("\n{}", tally.total(" match")));
    }
    if limited {
        text.push_str("; --limit selects the oldest");
    }
    print(&text)
}

/// Dead letters by topic and last error.
struct Totals {
    /// The most frequent first.
    reasons: Vec<DeadReason>,
    letters: u64,
    /// Whether there are more dead letters than were counted.
    more: bool,
}

impl Totals {
    /// Counts the newest of the selected dead letters.
    async fn of(chosen: impl Fn() -> DeadLetters) -> Result<Self, Failure> {
        let reasons = chosen().reasons().await?;
        let letters = reasons.iter().map(|reason| reason.count).sum();
        // A redrive would not count erased messages.
        let all = chosen().discard_all("").dry_run(true).limit(MOST + 1);
        Ok(Self {
            more: letters >= MOST && all.await? > MOST,
            reasons,
            letters,
        })
    }

    /// Formats the first `most` reasons, and says how many were left out.
    fn table(&self, most: usize) -> String {
        let rows = self.reasons.iter().take(most).map(|reason| {
            let error = reason.error.as_deref().unwrap_or("-");
            vec![
                reason.count.to_string(),
                letter::topic(&reason.topic),
                cut(error, LONGEST),
            ]
        });
        let mut text = table(&["COUNT", "TOPIC", "LAST ERROR"], rows);
        let left = self.reasons.len().saturating_sub(most);
        if left > 0 {
            let left = counted(left as u64, "reason");
            text.push_str(&format!(
                "… {left} not shown; run `{OUTBOX} dead reasons` to see all\n"
            ));
        }
        text
    }

    /// Formats the total, and says if only the newest dead letters were counted.
    fn total(&self, matching: &str) -> String {
        if self.more {
            format!(
                "{MOST}+ dead letters{matching}; only the newest {} are counted",
                thousands(MOST)
            )
        } else {
            format!("{}{matching}", counted(self.letters, "dead letter"))
        }
    }

    fn as_json(&self) -> Value {
        let reasons = self.reasons.iter().map(|reason| {
            json!({
                "topic": reason.topic,
                "error": reason.error,
                "count": reason.count,
            })
        });
        json!({
            "reasons": reasons.collect::<Vec<_>>(),
            "counted": self.letters,
            "more": self.more,
        })
    }
}

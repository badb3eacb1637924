//! Bulk changes: count the messages, ask for confirmation, and show progress.

use std::{
    io::{self, BufRead as _, IsTerminal as _, Write as _},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use indicatif::{ProgressBar, ProgressStyle};
use outbox::operator::Bulk;

use crate::{
    args::How,
    failure::Failure,
    hint::with_options,
    show::{messages, print, tell},
};

/// The words that describe a change, such as `redrive` and `redriven`.
pub(crate) struct Verb {
    pub(crate) does: &'static str,
    pub(crate) done: &'static str,
    /// A hint to print after the change.
    pub(crate) next: Option<&'static str>,
}

impl Verb {
    /// Prints how many messages were changed, followed by the hint.
    pub(crate) fn told(&self, count: u64) -> Result<(), Failure> {
        print(&format!("{} {}", messages(count), self.done))?;
        if let Some(next) = self.next {
            tell(&with_options(next));
        }
        Ok(())
    }
}

/// Runs a bulk change. `bulk` is called to count the messages, to change them, and to count those that are left.
pub(crate) async fn run(verb: &Verb, how: &How, bulk: impl Fn() -> Bulk) -> Result<(), Failure> {
    let bulk = || match how.limit {
        Some(limit) => bulk().limit(limit),
        None => bulk(),
    };
    let plan = bulk().plan().await?;
    let count = plan.count();
    if count == 0 {
        return Err(Failure::Nothing(format!(
            "there is nothing to {}: no message matches",
            verb.does
        )));
    }
    if how.dry_run {
        return print(&format!("{} would be {}", messages(count), verb.done));
    }
    confirm(verb, count, how.yes)?;

    let bar = ProgressBar::new(count);
    if let Ok(style) = ProgressStyle::with_template("{bar:40} {human_pos}/{human_len} {eta}") {
        bar.set_style(style);
    }
    let done = Arc::new(AtomicU64::new(0));
    let change = bulk().on_progress({
        let bar = bar.clone();
        let done = Arc::clone(&done);
        move |changed| {
            done.store(changed, Ordering::Relaxed);
            bar.set_position(changed);
        }
    });
    // With `--yes`, nobody has seen the count, and a script expects everything that matches to be changed.
    let confirmed = (!how.yes).then_some(plan);
    let change = match confirmed {
        Some(plan) => change.confirmed(plan),
        None => change,
    };
    let change = match how.per_second {
        Some(rate) => change.per_second(rate),
        None => change,
    };
    let changed = change.await;
    bar.finish_and_clear();
    let changed =
        changed.map_err(|error| interrupted(error, done.load(Ordering::Relaxed), verb))?;
    verb.told(changed)?;
    // A replay leaves its originals as they are, so counting them again would not show what it has missed.
    if changed < count && verb.does != "replay" {
        let left = bulk()
            .confirmed(plan)
            .dry_run(true)
            .await?
            .min(count - changed);
        if left > 0 {
            return Err(Failure::Incomplete(format!(
                "{} left to {}, because another transaction held a lock; run the command again to finish",
                messages(left),
                verb.does
            )));
        }
    }
    if let Some(shortfall) = confirmed.and_then(|plan| plan.shortfall(changed)) {
        tell(&shortfall);
    }
    Ok(())
}

/// Adds the number of messages already changed to the error that interrupted a change.
pub(crate) fn interrupted(error: outbox::Error, done: u64, verb: &Verb) -> Failure {
    match error.into() {
        Failure::Failed(text) => Failure::Failed(format!(
            "{text}; at least {} {} before the error, and no message is partly changed; run the command again to finish",
            messages(done),
            verb.done
        )),
        other => other,
    }
}

/// Asks for confirmation to change `count` messages, unless `yes` is set.
pub(crate) fn confirm(verb: &Verb, count: u64, yes: bool) -> Result<(), Failure> {
    confirm_that(&format!("{} {}", verb.does, messages(count)), yes)
}

/// Asks for confirmation of a change such as `erase 3 messages`, unless `yes` is set.
pub(crate) fn confirm_that(change: &str, yes: bool) -> Result<(), Failure> {
    if yes {
        return Ok(());
    }
    if !has_terminal() {
        return Err(Failure::Usage(format!(
            "this would {change}, but there is no terminal to ask for confirmation; add --yes to confirm"
        )));
    }
    answer(change)
}

pub(crate) fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks a yes/no question on the terminal, and fails unless the answer is yes.
pub(crate) fn answer(question: &str) -> Result<(), Failure> {
    let mut err = io::stderr();
    write!(err, "{question}? [y/N] ")?;
    err.flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::Usage(
            "not confirmed; nothing was changed".to_owned(),
        )),
    }
}

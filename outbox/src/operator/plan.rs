//! Bulk operations that a person confirms: what they were shown, and what was then changed.

use std::{fmt, str::FromStr};

use outbox_text::thousands;
use uuid::Uuid;

use super::{
    bulk::{Bulk, Work},
    sweep::ASKING_FOR_THE_TIME,
};
use crate::{Error, error::Context as _, store::DbTime};

/// The messages that a [`Bulk`] operation would change, to show to a person before you run it. Created by [`Bulk::plan`].
///
/// A plan holds their number and the time of the count. `Display` and `FromStr` convert it to and from text, for a web form.
///
/// ```no_run
/// # fn ask(_: &str) -> bool { true }
/// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
/// let discard = || outbox::Outbox::default().dead_letters(pool).topic("orders.test").discard_all("a test");
/// let plan = discard().plan().await?;
/// if ask(&format!("discard {} messages?", plan.count())) {
///     let changed = discard().confirmed(plan).await?;
///     println!("{changed} discarded; {}", plan.shortfall(changed).unwrap_or_default());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Plan {
    pub(super) at: DbTime,
    count: u64,
    is_exact: bool,
}

/// How far a confirmed operation has come. Returned by [`Bulk::progress`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The number of messages that the operation has changed, according to the journal. `None` if the database role may not read
    /// the journal.
    pub changed: Option<u64>,
    /// The number of planned messages that are left to change. It never exceeds the plan's [count](Plan::count).
    pub left: u64,
}

/// Ends the text of a plan whose count is a lower bound.
const OR_MORE: &str = ".more";

impl Plan {
    /// The number of messages that the operation would change.
    #[must_use]
    pub fn count(self) -> u64 {
        self.count
    }

    /// Explains the difference to a person, if the operation has ended and has `changed` fewer messages than planned.
    #[must_use]
    pub fn shortfall(self, changed: u64) -> Option<String> {
        let missed = self
            .count
            .checked_sub(changed)
            .filter(|missed| *missed > 0)?;
        let at_least = if self.is_exact { "" } else { "at least " };
        let messages = match missed {
            1 => "1 confirmed message was".to_owned(),
            _ => format!("{} confirmed messages were", thousands(missed)),
        };
        Some(format!(
            "{at_least}{messages} left out, because a relay or another operator had already changed or locked {}",
            if missed == 1 { "it" } else { "them" }
        ))
    }

    /// The most messages that the operation may change.
    pub(super) fn limit(self) -> Option<u64> {
        self.is_exact.then_some(self.count)
    }
}

/// Confirmation by a person.
impl Bulk {
    /// Counts the messages that would be changed, and changes nothing. Once a person has agreed, build the same operation again and
    /// pass it the plan with [`confirmed`](Self::confirmed). [`Plan`] has an example.
    ///
    /// # Errors
    ///
    /// The errors of [`Bulk`].
    pub async fn plan(self) -> Result<Plan, Error> {
        self.plan_up_to(u64::MAX).await
    }

    /// Like [`plan`](Self::plan), but stops counting at `most`. A count of `most` stands for that many messages or more.
    ///
    /// # Errors
    ///
    /// The errors of [`Bulk`].
    pub async fn plan_up_to(self, most: u64) -> Result<Plan, Error> {
        let mut work = self.work?;
        let at = work.fix_time(None).await?;
        let limit = self.limit.into_iter().chain([most]).min();
        let count = work.count(limit.filter(|limit| *limit < u64::MAX)).await;
        work.end().await;
        let count = count?;
        Ok(Plan {
            at,
            count,
            is_exact: count < most,
        })
    }

    /// Restricts the operation to what a person has confirmed. It selects messages as of the plan's time, so it spares those that
    /// were published or dead-lettered since. It also changes no more messages than the plan has counted.
    ///
    /// This does not apply to the end of a subscription, which has to deal with all of the subscriber's messages.
    pub fn confirmed(mut self, plan: Plan) -> Self {
        self.plan = Some(plan);
        self
    }

    /// The id of the [journal entry](crate::operator::JournalEntry) that this operation writes if it changes anything. `None` if
    /// the operation is invalid, or ends a subscription.
    pub fn journal_entry(&mut self) -> Option<Uuid> {
        Some(self.work.as_mut().ok()?.scope()?.entry.id)
    }

    /// Reports on a [confirmed](Self::confirmed) redrive, discard, retry, cancel or purge that runs elsewhere, such as in another process.
    /// Call it on the same operation, with the plan and the [`journal_entry`](Self::journal_entry) of that run.
    ///
    /// # Errors
    ///
    /// The errors of [`Bulk`].
    pub async fn progress(self, plan: Plan, journal_entry: Uuid) -> Result<Progress, Error> {
        let mut work = self.work?;
        work.fix_time(Some(plan.at)).await?;
        let left = work.count(Some(plan.count)).await;
        work.end().await;
        let left = left?;
        // The journal is read second, so that its number is final if no messages are left.
        let changed = match work.scope() {
            Some(scope) => scope.store.admin().journaled(journal_entry).await,
            None => Ok(None),
        };
        let changed = changed.context("reading the journal")?;
        let allowed = plan.limit().zip(changed);
        let allowed = allowed.map(|(limit, changed)| limit.saturating_sub(changed));
        Ok(Progress {
            changed,
            left: allowed.map_or(left, |allowed| left.min(allowed)),
        })
    }
}

impl dyn Work {
    /// Fixes the time as of which messages are selected, and returns it. It is the database's time, or `at` if that is earlier.
    pub(super) async fn fix_time(&mut self, at: Option<DbTime>) -> Result<DbTime, Error> {
        let Some(scope) = self.scope() else {
            return Ok(DbTime::from_micros(0));
        };
        let now = scope.store.admin().clock().await;
        let now = now.context(ASKING_FOR_THE_TIME)?;
        Ok(*scope.as_of.insert(at.map_or(now, |at| at.min(now))))
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = if self.is_exact { "" } else { OR_MORE };
        write!(f, "{}.{}{end}", self.at.micros(), self.count)
    }
}

impl FromStr for Plan {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let parse = || {
            let lower_bound = text.strip_suffix(OR_MORE);
            let (micros, count) = lower_bound.unwrap_or(text).split_once('.')?;
            Some(Self {
                at: DbTime::from_micros(micros.parse().ok().filter(|micros| *micros >= 0)?),
                count: u64::try_from(count.parse::<i64>().ok()?).ok()?,
                is_exact: lower_bound.is_none(),
            })
        };
        parse().ok_or_else(|| {
            Error::config("the plan of a bulk operation is not valid; count the messages again")
        })
    }
}

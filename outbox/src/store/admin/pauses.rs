//! Topics from which no relay claims: one by one, or all of them.
//!
//! Relays of version 0.1 know pauses by topic alone. So while all are paused, each topic has a row of its own as well.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::{Access, Admin, register::SQL};
use crate::{
    store::{Dialect, Entry, Unavailable, by_text, row::Columns, wake::Signals},
    subscriber::FENCE,
};

/// In the place of a topic: all of them are paused. No topic has it in its name.
pub(crate) const ALL: &str = "*";

/// Why a topic is paused that only waits with all others. For ever, since its pause is ended by it.
pub(in crate::store) const WITH_ALL: &str = "all topics are paused until `outbox resume --all`";

/// Behind the topic: its handlers wait, for what they need. The row's time is the end of that. No topic has a slash.
const UNTIL: &str = "/until";

/// In the place of a topic: whose tables these are, in the place of a reason. Relays of another environment leave them alone.
pub(crate) const ENVIRONMENT: &str = "/environment";

/// The row of such a wait.
pub(in crate::store) fn wait_of(topic: &str) -> String {
    format!("{topic}{UNTIL}")
}

impl Admin {
    /// Makes one change and journals it. Returns false if there was nothing to change.
    pub(crate) async fn change_pauses(
        &self,
        change: &Pausing<'_>,
        entry: &Entry,
    ) -> Result<bool, sqlx::Error> {
        let settings = self.outbox.settings();
        let mut tx = self.executor(Access::Transaction).await?;
        let changed = async {
            let changed = by_text::change_pauses(&self.outbox, &mut tx.on(), change).await?;
            if changed {
                tx.note(entry).await?;
            }
            if changed && change.resumes() && settings.wake && tx.dialect == Dialect::Postgres {
                let channel = Signals::of(&settings.table).channel();
                tx.change(SQL.statement("notify").bind(&*channel)).await?;
            }
            Ok(changed)
        }
        .await;
        tx.end(changed).await
    }

    /// Keeps all relays from calling the handlers of a topic for `left`. Never shortens an existing wait.
    pub(crate) async fn wait(
        &self,
        unavailable: &Unavailable,
        left: Duration,
    ) -> Result<(), sqlx::Error> {
        let mut db = self.executor(Access::Write).await?;
        let done = by_text::wait(&self.outbox, &mut db.on(), unavailable, left).await;
        db.end(done).await
    }

    /// Lists all pauses, in no particular order.
    pub(crate) async fn paused(&self) -> Result<Vec<Paused>, sqlx::Error> {
        let rows = self.read(SQL.statement("paused")).await?;
        rows.iter().map(Paused::read).collect()
    }
}

/// A change of what is paused.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Pausing<'a> {
    /// Has no relay claim from this topic. One that is paused already stays as it is.
    Pause {
        topic: &'a str,
        reason: Option<&'a str>,
    },
    /// Ends the pause of this topic. It may still wait with all others.
    Resume { topic: &'a str },
    /// Has the handlers of this topic wait no longer for what they need.
    EndWait { topic: &'a str },
    /// Makes these the tables of an environment.
    Adopt { environment: &'a str },
    /// Has no relay claim from any topic. Relays of version 0.1 leave these alone.
    PauseAll {
        topics: &'a [String],
        reason: Option<&'a str>,
    },
    /// Ends that. What a person has paused by its name stays paused.
    ResumeAll,
}

impl Pausing<'_> {
    pub(in crate::store) fn resumes(&self) -> bool {
        !matches!(self, Self::Pause { .. } | Self::PauseAll { .. })
    }
}

/// Whether this topic is paused for the sake of its subscribers.
pub(crate) fn has_subscribers(paused: &[Paused], topic: &str) -> bool {
    let mut of_topic = paused.iter().filter(|paused| paused.topic == topic);
    of_topic.any(Paused::is_fence)
}

/// The environment that the tables belong to, if they have been told.
pub(crate) fn environment(paused: &[Paused]) -> Option<&str> {
    let mut named = paused.iter().filter(|paused| paused.topic == ENVIRONMENT);
    named.next()?.reason.as_deref()
}

/// Why a topic waits: by its own pause, or by that of all.
pub(crate) fn pause_of<'p>(paused: &'p [Paused], topic: &str) -> Option<&'p Paused> {
    let named = |name: &str| {
        let mut by_person = paused.iter().filter(|paused| paused.is_by_person());
        by_person.find(|paused| paused.topic == name)
    };
    named(topic).or_else(|| named(ALL))
}

/// Whether the library writes this reason itself, and knows the pause by it.
pub(crate) fn is_own_reason(reason: &str) -> bool {
    [FENCE, WITH_ALL].contains(&reason)
}

/// A topic from which no relay claims.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Paused {
    /// The topic; `*` for [all of them](crate::Outbox::pause_all).
    pub topic: String,
    /// Why it was paused, if the operator said so.
    pub reason: Option<String>,
    /// Since when, by the database's clock.
    pub paused_at: SystemTime,
}

impl Paused {
    /// Whether it is for relays that know of no subscribers: no person has paused the topic.
    pub(crate) fn is_fence(&self) -> bool {
        self.reason.as_deref() == Some(FENCE)
    }

    /// Whether a person has paused just this.
    pub(crate) fn is_by_person(&self) -> bool {
        let is_topic = self.topic != ENVIRONMENT && !self.topic.ends_with(UNTIL);
        is_topic && !self.reason.as_deref().is_some_and(is_own_reason)
    }

    /// What the handlers of a topic wait for, if this says so, until some time after `now`.
    pub(crate) fn unavailable(&self, now: SystemTime) -> Option<Unavailable> {
        let topic = self.topic.strip_suffix(UNTIL)?;
        let told: Value = serde_json::from_str(self.reason.as_deref()?).ok()?;
        let since = SystemTime::UNIX_EPOCH + Duration::from_secs(told["since"].as_u64()?);
        let mut unavailable = Unavailable::new(topic, told["why"].as_str()?, since);
        unavailable.handler = told["handler"].as_str().map(str::to_owned);
        unavailable.until = Some(self.paused_at);
        (self.paused_at > now).then_some(unavailable)
    }

    /// Reads topic, reason and time.
    pub(in crate::store) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            topic: row.text(0)?,
            reason: row.maybe_text(1)?,
            paused_at: row.time(2)?.into(),
        })
    }
}

/// What stands in the row of a wait, in the place of a reason.
pub(in crate::store) fn told(unavailable: &Unavailable) -> String {
    let since = unavailable.since.duration_since(SystemTime::UNIX_EPOCH);
    json!({
        "handler": unavailable.handler,
        "why": unavailable.why,
        "since": since.unwrap_or_default().as_secs(),
    })
    .to_string()
}

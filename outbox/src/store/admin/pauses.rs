//! Pauses, which stop relays from claiming from one topic or from all topics.
//!
//! Relays of format 2 only understand pauses of a single topic. While all topics are paused, each topic therefore also has its own
//! row.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::{Access, Admin, register::SQL};
use crate::{
    store::{Dialect, Entry, Unavailable, by_text, row::Columns, wake::Signals},
    subscriber::FENCE,
};

/// The `topic` of the row that pauses all topics. No real topic can contain this character.
pub(crate) const ALL: &str = "*";

/// The reason of a topic's pause that exists only because all topics are paused. This text must never change, because resuming all
/// topics finds these rows by it.
pub(in crate::store) const WITH_ALL: &str = "all topics are paused until `outbox resume --all`";

/// The suffix of `topic` in a row that says until when the topic's handlers are unavailable. That time is stored in `paused_at`. No
/// real topic can contain a slash.
const UNTIL: &str = "/until";

/// The `topic` of the row whose `reason` names the tables' environment. Relays of another environment do not deliver from them.
pub(crate) const ENVIRONMENT: &str = "/environment";

/// Returns the `topic` of the row that says until when this topic's handlers are unavailable.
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

/// A change to the pauses.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Pausing<'a> {
    /// Stops relays from claiming from this topic. An existing pause of the topic is left unchanged.
    Pause {
        topic: &'a str,
        reason: Option<&'a str>,
    },
    /// Ends the pause of this topic. The topic stays paused while all topics are paused.
    Resume { topic: &'a str },
    /// Ends the wait of this topic's unavailable handlers.
    EndWait { topic: &'a str },
    /// Assigns the tables to an environment.
    Adopt { environment: &'a str },
    /// Stops relays from claiming from any topic. Relays of format 2 only stop claiming from the listed `topics`.
    PauseAll {
        topics: &'a [String],
        reason: Option<&'a str>,
    },
    /// Ends the pause of all topics. Topics that an operator paused individually stay paused.
    ResumeAll,
}

impl Pausing<'_> {
    pub(in crate::store) fn resumes(&self) -> bool {
        !matches!(self, Self::Pause { .. } | Self::PauseAll { .. })
    }
}

/// Whether this topic has a fan-out guard, which means that it has subscribers.
pub(crate) fn has_subscribers(paused: &[Paused], topic: &str) -> bool {
    let mut of_topic = paused.iter().filter(|paused| paused.topic == topic);
    of_topic.any(Paused::is_fence)
}

/// Returns the environment that the tables belong to, if one is set.
pub(crate) fn environment(paused: &[Paused]) -> Option<&str> {
    let mut named = paused.iter().filter(|paused| paused.topic == ENVIRONMENT);
    named.next()?.reason.as_deref()
}

/// Returns the operator's pause that applies to a topic: its own, or otherwise the pause of all topics.
pub(crate) fn pause_of<'p>(paused: &'p [Paused], topic: &str) -> Option<&'p Paused> {
    let named = |name: &str| {
        let mut by_person = paused.iter().filter(|paused| paused.is_by_person());
        by_person.find(|paused| paused.topic == name)
    };
    named(topic).or_else(|| named(ALL))
}

/// Whether this reason marks one of the library's internal pauses.
pub(crate) fn is_own_reason(reason: &str) -> bool {
    [FENCE, WITH_ALL].contains(&reason)
}

/// A paused topic, from which no relay claims messages.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Paused {
    /// The topic, or `*` if [all topics](crate::Outbox::pause_all) are paused.
    pub topic: String,
    /// The reason for the pause, if the operator gave one.
    pub reason: Option<String>,
    /// When the topic was paused, by the database's clock.
    pub paused_at: SystemTime,
}

impl Paused {
    /// Whether this is a fan-out guard, which keeps older relays off the topic, and not an operator's pause.
    pub(crate) fn is_fence(&self) -> bool {
        self.reason.as_deref() == Some(FENCE)
    }

    /// Whether an operator created this pause directly, as opposed to the library creating the row for its own use.
    pub(crate) fn is_by_person(&self) -> bool {
        let is_topic = self.topic != ENVIRONMENT && !self.topic.ends_with(UNTIL);
        is_topic && !self.reason.as_deref().is_some_and(is_own_reason)
    }

    /// Returns the outage that this row describes, if it describes one that lasts beyond `now`.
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

/// Encodes an outage as the JSON that is stored in the `reason` column of its row.
pub(in crate::store) fn told(unavailable: &Unavailable) -> String {
    let since = unavailable.since.duration_since(SystemTime::UNIX_EPOCH);
    json!({
        "handler": unavailable.handler,
        "why": unavailable.why,
        "since": since.unwrap_or_default().as_secs(),
    })
    .to_string()
}

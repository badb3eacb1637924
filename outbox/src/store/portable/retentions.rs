//! The retentions that services have set for the tables that they share. The longest one applies.
//!
//! Each service has a row in the settings, which its relays overwrite at their start. A service can therefore lower its own retention,
//! and keeps it while it is not running. A recorded service that has no row for the inbox counts with the default.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Access, settings::SQL};
use crate::store::{Session, retry::retry, row::Columns as _};

/// The default retention of an inbox. Some brokers keep messages for longer, and the manual warns about that.
pub(crate) const INBOX: Duration = Duration::from_hours(30 * 24);

/// In seconds. No row is older, and every database can subtract it from the current time.
const FIFTY_YEARS: u64 = 50 * 365 * 86_400;

/// A table whose rows belong to no queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueuelessTable {
    Inbox,
    Journal,
}

impl QueuelessTable {
    /// The beginning of the names of its settings. For the inbox, it is also the whole name of a row without a service, which
    /// earlier versions have written.
    pub(crate) fn setting(self) -> &'static str {
        match self {
            Self::Inbox => "inbox retention",
            Self::Journal => "journal retention",
        }
    }
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Service {
    /// `None` in some rows of version 0.2.
    name: Option<String>,
    /// Empty in new rows. Version 0.2 cannot read a row without it.
    serves: Vec<String>,
}

/// The value of a service's row.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Stated {
    seconds: u64,
    service: Service,
}

impl Stated {
    fn is_of(&self, service: &str) -> bool {
        self.service.name.as_deref() == Some(service)
    }
}

/// The names and values of the settings that hold retentions.
#[derive(Debug)]
pub(crate) struct Retentions(Vec<(String, String)>);

impl Retentions {
    /// The longest retention of the table, with the name of its setting.
    pub(crate) fn longest(&self, table: QueuelessTable) -> Option<(Duration, &str)> {
        let all = self
            .of_services(table)
            .map(|(name, stated)| (seconds(stated.as_ref()), name));
        let unowned = self.without_service(table);
        let unowned = unowned.map(|seconds| (seconds, table.setting()));
        // Of equal ones, the last is returned.
        let (seconds, name) = unowned
            .into_iter()
            .chain(all)
            .max_by_key(|(seconds, _)| *seconds)?;
        Some((Duration::from_secs(seconds.min(FIFTY_YEARS)), name))
    }

    fn of_services(&self, table: QueuelessTable) -> impl Iterator<Item = (&str, Option<Stated>)> {
        let is_of_table =
            move |name: &str| name.starts_with(table.setting()) && name != table.setting();
        let rows = self.0.iter().filter(move |(name, _)| is_of_table(name));
        rows.map(|(name, value)| (name.as_str(), serde_json::from_str(value).ok()))
    }

    /// The seconds in the row without a service, which counts only above the default.
    fn without_service(&self, table: QueuelessTable) -> Option<u64> {
        let (_, value) = self.0.iter().find(|(name, _)| name == table.setting())?;
        Some(value.parse().unwrap_or(FIFTY_YEARS)).filter(|seconds| *seconds > INBOX.as_secs())
    }

    /// The retention that a service has set for the table.
    pub(crate) fn of(&self, table: QueuelessTable, service: &str) -> Option<Duration> {
        let stated = self.of_services(table).filter_map(|(_, stated)| stated);
        let own = stated.filter(|stated| stated.is_of(service));
        own.map(|stated| Duration::from_secs(stated.seconds)).max()
    }

    /// The names of the settings to write, so that the service has this retention.
    fn outdated(
        &self,
        table: QueuelessTable,
        service: &str,
        seconds: u64,
        relay: Uuid,
    ) -> Vec<String> {
        if self.of(table, service).is_none() {
            return vec![format!("{} of {relay}", table.setting())];
        }
        let is_outdated = |stated: &Stated| stated.is_of(service) && stated.seconds != seconds;
        self.of_services(table)
            .filter(|(_, stated)| stated.as_ref().is_some_and(is_outdated))
            .map(|(name, _)| name.to_owned())
            .collect()
    }
}

/// If a value is unreadable, nothing may be deleted.
fn seconds(stated: Option<&Stated>) -> u64 {
    stated.map_or(FIFTY_YEARS, |stated| stated.seconds)
}

impl dyn Session + '_ {
    pub(crate) async fn retentions(&mut self) -> Result<Retentions, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        let rows = db.only(SQL.statement("retentions")).await?;
        let rows = rows.iter().map(|row| Ok((row.text(0)?, row.text(1)?)));
        rows.collect::<Result<_, _>>().map(Retentions)
    }

    /// Stores a service's retention, unless it is stored already. A new row is named after `relay`.
    pub(crate) async fn state_retention(
        &mut self,
        table: QueuelessTable,
        age: Duration,
        service: &str,
        relay: Uuid,
    ) -> Result<(), sqlx::Error> {
        let seconds = age.as_secs().min(FIFTY_YEARS);
        let owner = Service {
            name: Some(service.to_owned()),
            serves: Vec::new(),
        };
        let value = serde_json::json!(Stated {
            seconds,
            service: owner
        })
        .to_string();
        for name in self
            .retentions()
            .await?
            .outdated(table, service, seconds, relay)
        {
            retry!(self.patience(), "register", async {
                let db = self.executor(Access::Write).await?;
                db.only(SQL.statement("set").bind(&*name).bind(&*value))
                    .await
                    .map(drop)
            })?;
        }
        Ok(())
    }
}

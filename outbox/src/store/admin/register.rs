//! The register of relays: which relays are alive, which routes they serve, and which of their handlers are unavailable.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    Access,
    statement::{File, sql_file},
};
use crate::{
    lane::{is_in_order, topic_of},
    store::{MessageVersion, Route, Session, migrate::LATEST, retry::retry, row::Columns},
};

pub(super) const SQL: &File = sql_file!("register");

impl dyn Session + '_ {
    /// Records that this relay is alive and what it [serves](served). Deletes the relays that were not seen for `forget`.
    pub(crate) async fn heartbeat(
        &mut self,
        relay: Uuid,
        served: &str,
        forget: Duration,
    ) -> Result<(), sqlx::Error> {
        retry!(
            self.patience(),
            "register",
            self.try_heartbeat(relay, served, forget)
        )
    }

    /// Records that this relay has stopped.
    pub(crate) async fn unregister(&mut self, relay: Uuid) -> Result<(), sqlx::Error> {
        let db = self.executor(Access::Write).await?;
        db.only(SQL.statement("unregister").bind(relay))
            .await
            .map(drop)
    }

    /// Needs no transaction. On MySQL, two relays would deadlock in one, because each deletion scans the other relay's locked row.
    async fn try_heartbeat(
        &mut self,
        relay: Uuid,
        served: &str,
        forget: Duration,
    ) -> Result<(), sqlx::Error> {
        let mut db = self.executor(Access::Write).await?;
        let done = async {
            db.change(
                SQL.statement("heartbeat")
                    .bind(relay)
                    .bind(served)
                    .bind(LATEST),
            )
            .await?;
            db.change(SQL.statement("forget").bind(forget)).await
        }
        .await;
        db.end(done).await.map(drop)
    }
}

/// Encodes a relay's routes and outages as the register stores them: `[["topic", version], ...]`.
///
/// Older builds parse this format, so each outage is written as one more entry. Its first element is the topic, followed by [`LACKS`]
/// and the reason. Its second element is the start of the outage, in seconds since 1970.
pub(crate) fn served(routes: &[Route], lacks: &[Unavailable]) -> String {
    let routes = routes
        .iter()
        .map(|route| json!([route.topic, route.version]));
    let lacks = lacks.iter().map(|lack| {
        let since = lack.since.duration_since(SystemTime::UNIX_EPOCH);
        let since = u32::try_from(since.unwrap_or_default().as_secs());
        json!([
            format!("{}{LACKS}{}", lack.topic, lack.why),
            since.unwrap_or(u32::MAX)
        ])
    });
    Value::from_iter(routes.chain(lacks)).to_string()
}

/// Marks an entry as an outage. The name of a lane or of a key's queue never contains this text.
const LACKS: &str = "/lacks ";

/// A topic whose messages wait because a dependency of its handler or sink, such as a mail server or a broker, is unavailable.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unavailable {
    /// The topic.
    pub topic: String,
    /// The latest reason that the handler or sink reported.
    pub why: String,
    /// When the outage began, by the relay's clock, truncated to whole seconds.
    pub since: SystemTime,
    /// The time until which no relay calls the handler, by the database's clock. See
    /// [`HandlerError::until`](crate::HandlerError::until).
    pub until: Option<SystemTime>,
    /// The name of the handler that reported the outage.
    pub handler: Option<String>,
}

impl Unavailable {
    pub(crate) fn new(topic: &str, why: &str, since: SystemTime) -> Self {
        Self {
            topic: topic.to_owned(),
            why: why.to_owned(),
            since,
            until: None,
            handler: None,
        }
    }

    fn read(entry: &str, since: u32) -> Option<Self> {
        let (topic, why) = entry.split_once(LACKS)?;
        let since = SystemTime::UNIX_EPOCH + Duration::from_secs(since.into());
        Some(Self::new(topic, why, since))
    }
}

/// A relay counts as alive for this long after its last heartbeat, which is three heartbeat intervals.
pub(crate) const ALIVE: Duration = Duration::from_secs(30);

/// A relay that has recently sent a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LiveRelay {
    /// Identifies this run of the relay. A relay gets a new id each time it starts.
    pub id: Uuid,
    /// The topics and versions that the relay serves.
    pub routes: Vec<(String, u32)>,
    /// When the relay started, by the database's clock.
    pub started_at: SystemTime,
    /// The time since the relay's last heartbeat. Relays send a heartbeat every 10 seconds.
    pub seen: Duration,
    /// The topics that the relay serves but currently can't deliver, because their handlers are unavailable.
    pub unavailable: Vec<Unavailable>,
    /// The topics that the relay delivers in order.
    pub(crate) ordered: Vec<String>,
    /// The relay's routes, including their version tags.
    pub(crate) claims: Vec<(String, MessageVersion)>,
}

impl LiveRelay {
    /// Reads the id, the routes, the start time, and the time since the last heartbeat.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        // A value in any other format was written by another program, and is ignored.
        let routes: Vec<(String, u32)> = serde_json::from_str(&row.text(1)?).unwrap_or_default();
        let lacks = routes.iter();
        let lacks = lacks.filter_map(|(entry, since)| Unavailable::read(entry, *since));
        let unavailable = lacks.collect();
        let routes = routes
            .into_iter()
            .filter(|(entry, _)| !entry.contains(LACKS));
        let (lanes, routes): (Vec<_>, _) = routes.partition(|(topic, _)| is_in_order(topic));
        let ordered = lanes.iter().map(|(lane, _)| topic_of(lane).to_owned());
        let claims = routes
            .into_iter()
            .map(|(topic, column)| (topic, MessageVersion::of_column(column.cast_signed())));
        let claims: Vec<_> = claims.collect();
        let routes = claims
            .iter()
            .map(|(topic, version)| (topic.clone(), version.number()));
        let mut routes: Vec<_> = routes.collect();
        routes.dedup();
        Ok(Self {
            id: row.id(0)?,
            routes,
            unavailable,
            ordered: ordered.collect(),
            claims,
            started_at: row.time(2)?.into(),
            seen: row.maybe_age(3)?.unwrap_or_default(),
        })
    }
}

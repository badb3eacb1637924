//! The register: which relays live, what they serve, and what they lack.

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

/// What a relay serves, and which topics lack what their handlers need, as the register stores it:
/// `[["topic", version], ...]`. That form is known to released builds. So a lack is written as one more entry: behind the
/// topic and [`LACKS`] stands why, and in the place of a version since when, in seconds since 1970.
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

/// No lane and no line has it in its name.
const LACKS: &str = "/lacks ";

/// A topic whose messages wait, since its handler or sink lacks what it needs: a mail server, a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unavailable {
    /// The topic.
    pub topic: String,
    /// What the handler, or the sink, said last.
    pub why: String,
    /// Since when, by the relay's clock, to the second.
    pub since: SystemTime,
    /// Until when no relay calls the handler, by the database's clock; see
    /// [`HandlerError::until`](crate::HandlerError::until).
    pub until: Option<SystemTime>,
    /// The handler that said so.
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

/// A relay that has not been seen for this long is not counted as alive: three heartbeats.
pub(crate) const ALIVE: Duration = Duration::from_secs(30);

/// A relay that was seen lately.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LiveRelay {
    /// Which run of a relay it is: a new one at each start.
    pub id: Uuid,
    /// The topics and versions that it serves.
    pub routes: Vec<(String, u32)>,
    /// When it started, by the database's clock.
    pub started_at: SystemTime,
    /// How long ago it was seen: relays tell every 10 s that they live.
    pub seen: Duration,
    /// Topics that it serves and can't deliver now, since something that their handlers need is unavailable.
    pub unavailable: Vec<Unavailable>,
    /// The topics whose messages it can deliver in the order of their keys.
    pub(crate) ordered: Vec<String>,
    /// Its routes with their tags.
    pub(crate) claims: Vec<(String, MessageVersion)>,
}

impl LiveRelay {
    /// Reads id, routes, when it started, and how long ago it was seen.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        // What is not in our form was written by another program.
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

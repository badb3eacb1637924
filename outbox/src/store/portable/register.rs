//! The register of relays: which relays are alive, which routes they serve, and which of their handlers are unavailable.

use std::{
    collections::{BTreeSet, HashSet},
    time::{Duration, SystemTime},
};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    Admin, Executor,
    flow::{Endpoint, RecentWork},
    statement::{File, Statement, sql_file},
};
use crate::{
    row::route::{Queue, Route, Variant},
    store::{DbTime, Unavailable, interface::migrate::LATEST, row::Columns},
};

const SQL: &File = sql_file!("register");

/// A relay counts as alive for this long after its last heartbeat, which is three heartbeat intervals.
pub(crate) const ALIVE: Duration = Duration::from_secs(30);

/// A relay that has sent no heartbeat for this long is deleted from the register.
pub(crate) const FORGET_AFTER: Duration = Duration::from_hours(24);

/// What a relay reports about itself in a heartbeat.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Registration<'a> {
    pub(crate) name: &'a str,
    /// The relay's row is at least as new as this, unless the tables were restored.
    pub(crate) since: DbTime,
    pub(crate) host: Option<&'a str>,
    pub(crate) build: &'a str,
    pub(crate) endpoints: &'a [Endpoint],
    pub(crate) activity: &'a [RecentWork],
    /// Every queue and variant that the relay serves, including those of ordered topics. Lanes are ignored.
    pub(crate) routes: &'a [Route],
    /// One for each route.
    pub(crate) reports: &'a [RouteReport],
    /// The queues that the relay serves in order.
    pub(crate) ordered: &'a [Queue],
    /// The queues that the relay forwards without a message type.
    pub(crate) untyped: &'a HashSet<Queue>,
    pub(crate) unavailable: &'a [Unavailable],
    pub(crate) service_file: Option<&'a str>,
}

/// What a relay tells its peers about one of its routes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RouteReport {
    pub(crate) part: Participation,
    pub(crate) failing: FailingMessages,
    /// The time from the first failure of the newest failing message to the heartbeat.
    pub(crate) newest_failed_ms_ago: Option<u64>,
    /// The time from the last success to the heartbeat.
    pub(crate) succeeded_ms_ago: Option<u64>,
}

/// How a relay takes part in the work of a route.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Participation {
    #[default]
    Serving,
    /// It also answers notifications in its shifts.
    #[serde(rename = "taking_turns")]
    TakingShifts,
    SteppedBack,
    Stopping,
}

/// How many different messages have failed since the last success.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FailingMessages {
    #[default]
    None,
    Few,
    Several,
}

impl Registration<'_> {
    fn statement(&self, name: &'static str, relay: Uuid) -> Statement {
        SQL.statement(name)
            .bind(relay)
            .bind(Some(self.routes_json()))
            .bind(LATEST)
            .bind(self.name)
            .bind(self.unavailable_json())
            .bind(self.host)
            .bind(self.build)
            .bind(serde_json::to_string(self.endpoints).ok())
            .bind(serde_json::to_string(self.activity).ok())
    }

    fn upsert(&self, relay: Uuid) -> Statement {
        match self.service_file {
            Some(file) => self
                .statement("register_with_service_file", relay)
                .bind(file),
            None => self.statement("register", relay),
        }
    }

    /// The column `routes`: an object for each route, followed by one for each queue that is served in order.
    fn routes_json(&self) -> String {
        let routes = self.routes.iter().zip(self.reports);
        let routes = routes.map(|(Route { queue, variant, .. }, report)| {
            json!({
                "topic": queue.topic,
                "subscriber": queue.subscriber,
                "version": variant.version,
                "sealed": variant.sealed,
                "share": variant.share,
                "typed": !self.untyped.contains(queue),
                "report": report,
            })
        });
        let ordered = self.ordered.iter().map(
            |queue| json!({ "topic": queue.topic, "subscriber": queue.subscriber, "ordered": true }),
        );
        Value::from_iter(routes.chain(ordered)).to_string()
    }

    /// The column `unavailable`: an object for each outage, whose `since` is in seconds since 1970. It is NULL without outages.
    fn unavailable_json(&self) -> Option<String> {
        let outages = self.unavailable.iter().map(|outage| {
            let queue = Queue::parse(&outage.topic);
            json!({
                "topic": queue.topic,
                "subscriber": queue.subscriber,
                "reason": outage.why,
                "since": outage.since_seconds(),
            })
        });
        (!self.unavailable.is_empty()).then(|| Value::from_iter(outages).to_string())
    }
}

impl Executor<'_> {
    /// Writes the relay's row, and deletes the relays that were not seen for `forget`.
    ///
    /// Needs no transaction. On MySQL, two relays would deadlock in one, because each deletion scans the other relay's locked row.
    pub(in crate::store) async fn register(
        mut self,
        relay: Uuid,
        registration: &Registration<'_>,
        forget: Duration,
    ) -> Result<(), sqlx::Error> {
        let done = async {
            self.change(registration.upsert(relay)).await?;
            self.change(SQL.statement("forget").bind(forget)).await
        }
        .await;
        self.end(done).await.map(drop)
    }

    /// Like [`register`](Self::register), for a relay that has a row. Returns false, and changes nothing, if the row is gone or
    /// has gone back in time.
    pub(in crate::store) async fn heartbeat(
        mut self,
        relay: Uuid,
        registration: &Registration<'_>,
        forget: Duration,
    ) -> Result<bool, sqlx::Error> {
        let found = async {
            let update = registration.statement("heartbeat", relay);
            if self.change(update.bind(registration.since)).await? == 0 {
                return Ok(false);
            }
            // The service file can be large, so it is sent only if the row lacks it.
            let has_file = SQL.statement("has_service_file").bind(relay);
            if registration.service_file.is_some() && self.rows(has_file).await?.is_empty() {
                self.change(registration.upsert(relay)).await?;
            }
            self.change(SQL.statement("forget").bind(forget)).await?;
            Ok(true)
        }
        .await;
        self.end(found).await
    }

    /// Whether the relay has a row that was written at this time or later.
    pub(in crate::store) async fn has_relay(
        self,
        relay: Uuid,
        since: DbTime,
    ) -> Result<bool, sqlx::Error> {
        let rows = self
            .only(SQL.statement("is_registered").bind(relay).bind(since))
            .await?;
        Ok(!rows.is_empty())
    }

    pub(in crate::store) async fn live_relays(self) -> Result<Vec<LiveRelay>, sqlx::Error> {
        let rows = self.only(SQL.statement("relays").bind(ALIVE)).await?;
        rows.iter().map(LiveRelay::read).collect()
    }

    /// Records that this relay has stopped.
    pub(in crate::store) async fn unregister(self, relay: Uuid) -> Result<(), sqlx::Error> {
        self.only(SQL.statement("unregister").bind(relay))
            .await
            .map(drop)
    }
}

impl Admin {
    /// Lists the relays that were seen within `alive`, in the order in which they started.
    pub(crate) async fn relays(&self, alive: Duration) -> Result<Vec<LiveRelay>, sqlx::Error> {
        let rows = self.read(SQL.statement("relays").bind(alive)).await?;
        rows.iter().map(LiveRelay::read).collect()
    }

    /// Lists the live relays with their service files, sorted by id.
    pub(crate) async fn running_builds(&self) -> Result<Vec<RunningBuild>, sqlx::Error> {
        let rows = self.read(SQL.statement("builds").bind(ALIVE)).await?;
        rows.iter().map(RunningBuild::read).collect()
    }
}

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
    /// The name of the machine or container, if the relay could determine it.
    pub host: Option<String>,
    /// The relay's [build](crate::relay::RelayBuilder::build_id).
    pub build: Option<String>,
    /// The relay's sources, handlers and destinations, sorted by topic.
    pub endpoints: Vec<Endpoint>,
    pub(crate) activity: Vec<RecentWork>,
    pub(crate) name: Option<String>,
    /// The queues that the relay serves in order.
    pub(crate) ordered: Vec<Queue<String>>,
    /// The queues and variants that the relay serves. None of these routes has a lane.
    pub(crate) claims: Vec<Route<String>>,
    /// One for each entry of `claims`.
    pub(crate) reports: Vec<RouteReport>,
}

impl LiveRelay {
    /// Returns true if the relay belongs to this [service](crate::docs::services).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let relays = outbox::Outbox::default().stats(pool).await?.relays;
    /// let copies = relays.iter().filter(|relay| relay.is_named("billing")).count();
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_named(&self, name: &str) -> bool {
        self.name.as_deref() == Some(name)
    }

    /// The name of the relay's [service](crate::docs::services). A relay of version 0.2 may have none.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Whether this relay claims the rows of a route, or fans them out.
    pub(crate) fn serves(&self, route: &Route<String>) -> bool {
        self.claims.iter().any(|claim| {
            claim
                .borrowed()
                .covers(route.borrowed(), || self.ordered.contains(&claim.queue))
        })
    }

    /// Reads a row of the statement `relays`.
    fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        // A value or an entry in any other format was written by another program, and is ignored.
        let entries = |json: String| serde_json::from_str::<Vec<Value>>(&json).unwrap_or_default();
        let served = entries(row.text(1)?);
        let outages = entries(row.text(5)?);
        let activity: Vec<_> = serde_json::from_str(&row.text(9)?).unwrap_or_default();
        let with_report = |entry: &Value| {
            let route = route_of(entry)?;
            let report = RouteReport::deserialize(&entry["report"]);
            Some((route, report.unwrap_or_default()))
        };
        let (claims, reports): (Vec<_>, _) = served.iter().filter_map(with_report).unzip();
        let ordered = served.iter().filter(|entry| entry["ordered"] == true);
        let routes = claims
            .iter()
            .map(|route| (route.queue.to_string(), route.variant.number()));
        let mut routes: Vec<_> = routes.collect();
        routes.dedup();
        Ok(Self {
            id: row.id(0)?,
            routes,
            started_at: row.time(2)?.into(),
            seen: row.maybe_age(3)?.unwrap_or_default(),
            unavailable: outages.iter().filter_map(outage_of).collect(),
            name: row.maybe_text(4)?,
            host: row.maybe_text(6)?,
            build: row.maybe_text(7)?,
            endpoints: serde_json::from_str(&row.text(8)?).unwrap_or_default(),
            activity,
            reports,
            ordered: ordered.filter_map(queue_of).collect(),
            claims,
        })
    }
}

/// A live relay, with the versions that its build reads. See [`Outbox::inventory`](crate::Outbox::inventory).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunningBuild {
    /// The same id as [`LiveRelay::id`].
    pub id: Uuid,
    /// The name of the relay's [service](crate::docs::services).
    pub name: Option<String>,
    /// The relay's [service file](crate::relay::RelayBuilder::service_file), exactly as it was given.
    pub service_file: Option<String>,
    /// The versions that the relay serves, sorted by topic, subscriber and version.
    pub routes: Vec<ServedVersion>,
}

/// A version of a topic that one of a relay's handlers or forwards accepts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct ServedVersion {
    /// The topic of the messages.
    pub topic: String,
    /// The subscriber's name. `None` for an unnamed handler or forward, even if the topic has other subscribers.
    pub subscriber: Option<String>,
    /// The version of the payloads.
    pub version: u32,
    /// False for a forward without a message type, which accepts any JSON. Builds before table format 11 don't record this, so their
    /// routes count as typed.
    pub is_typed: bool,
}

impl RunningBuild {
    /// Reads the columns in the order of the fields.
    fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        let entries: Vec<Value> = serde_json::from_str(&row.text(3)?).unwrap_or_default();
        let routes = entries.iter().filter_map(|entry| {
            let Route { queue, variant, .. } = route_of(entry)?;
            Some(ServedVersion {
                subscriber: queue
                    .name()
                    .filter(|name| !name.is_empty())
                    .map(str::to_owned),
                topic: queue.topic,
                version: variant.number(),
                is_typed: entry["typed"].as_bool().unwrap_or(true),
            })
        });
        Ok(Self {
            id: row.id(0)?,
            name: row.maybe_text(1)?,
            service_file: row.maybe_text(2)?,
            routes: BTreeSet::from_iter(routes).into_iter().collect(),
        })
    }
}

fn queue_of(entry: &Value) -> Option<Queue<String>> {
    Some(Queue {
        topic: entry["topic"].as_str()?.to_owned(),
        subscriber: entry["subscriber"].as_str()?.to_owned(),
    })
}

fn route_of(entry: &Value) -> Option<Route<String>> {
    let variant = Variant {
        version: entry["version"].as_i64()?.try_into().ok()?,
        sealed: entry["sealed"].as_bool()?,
        share: entry["share"].as_i64()?.try_into().ok()?,
    };
    Some(Route::unordered(queue_of(entry)?, variant))
}

fn outage_of(entry: &Value) -> Option<Unavailable> {
    let since = DbTime::default().plus(Duration::from_secs(entry["since"].as_u64()?));
    let topic = queue_of(entry)?.to_string();
    let why = entry["reason"].as_str()?;
    Some(Unavailable::new(&topic, why, since.into()))
}
